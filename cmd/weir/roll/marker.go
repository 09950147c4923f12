package roll

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/weir-lb/weir/lb/idle"
)

// marker is the reason of the admin state that a roll sets, such as "roll 5f3a9c01; was drain: disk" (docs/internals/formats.md).
type marker struct {
	rollID string // stoppedRollID if the roll has ended without restoring the server
	former AdminState
}

const stoppedRollID = "stopped"

// maxFormerReasonLen keeps a marker within the limit of a reason, in bytes.
const maxFormerReasonLen = 470

var markerPattern = regexp.MustCompile(`^roll ([0-9a-f]{8}|` + stoppedRollID + `)(?:; was (up|drain|down)(?:: (.+))?)?$`)

// markerOf returns the marker of a server. If it has none, the result has no ID, and the server's admin state as the former one.
func markerOf(s *idle.ServerUsage) marker {
	parts := markerPattern.FindStringSubmatch(s.AdminStateReason)
	if parts == nil {
		return marker{former: AdminState{State: cmp.Or(s.AdminState, "none"), Reason: s.AdminStateReason}}
	}
	return marker{rollID: parts[1], former: AdminState{State: cmp.Or(parts[2], "none"), Reason: parts[3]}}
}

// isMarked reports whether a server, which may be nil, has the admin state of any roll.
func isMarked(s *idle.ServerUsage) bool { return s != nil && markerOf(s).rollID != "" }

// String returns the reason that markerOf parses.
func (m marker) String() string {
	text := "roll " + m.rollID
	if m.former.State == "none" {
		return text
	}
	text += "; was " + m.former.State
	reason := strings.ToValidUTF8(m.former.Reason[:min(len(m.former.Reason), maxFormerReasonLen)], "")
	if reason != "" {
		text += ": " + reason
	}
	return text
}
