package migration

import (
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/history"
)

// evidence is what a data directory shows of the release that has used it last.
type evidence struct {
	lastStarted   string // the version in the last start event, or ""; events are kept for a day
	hasLogs       bool   // it has statistics or an audit log, which only the last build of 0.1.0 and later releases write
	hasMembership bool   // it has the file that every member of a cluster has written since 0.2.0
}

// startEventPattern matches the event with which 0.1.0 and 0.2.0 record their start.
var startEventPattern = regexp.MustCompile(`: (?:started|upgraded to) version ([0-9.]+)`)

// readEvidence must run before this process writes those files itself.
func readEvidence(h host.Host, dir, nodeID string) *evidence {
	mayExist := func(name string) bool {
		_, err := h.Stat(filepath.Join(dir, name))
		return !errors.Is(err, fs.ErrNotExist)
	}
	statistics := history.File{Host: h, Dir: dir}
	return &evidence{
		lastStarted:   lastStartedVersion(statistics.ReadEvents(nodeID)),
		hasLogs:       mayExist(history.FileName) || mayExist("audit.journal"),
		hasMembership: mayExist("membership.json"),
	}
}

// lastStartedVersion returns the version that the last start among events names, or "".
func lastStartedVersion(events []history.Event) string {
	for _, e := range slices.Backward(events) {
		if m := startEventPattern.FindStringSubmatch(e.Text); m != nil && e.Kind == history.ReloadEvent {
			return m[1]
		}
	}
	return ""
}

// shows010 reports whether 0.1.0 has certainly run last. It can miss a standalone node of that version's last build.
func (e *evidence) shows010(wasMember bool) bool {
	switch {
	case e.lastStarted != "":
		return e.lastStarted == "0.1.0"
	case wasMember:
		return !e.hasMembership
	}
	return !e.hasLogs
}
