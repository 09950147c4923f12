package upgradeorigin

import (
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/history"
)

// The evidence of a node's origin, from the strongest to the weakest:
//
//   - The version that the old process of an upgrade reports.
//   - The last start among the events in the data directory. Events are kept for a day.
//   - In a cluster, whether the data directory has fileSince020.

// fileSince020 is in the data directory of every member of a cluster that has run 0.2.0.
const fileSince020 = "membership.json"

// diskTimeout limits how long the start waits for the evidence.
const diskTimeout = 5 * time.Second

// startEventPattern matches the event with which 0.1.0 and 0.2.0 record their start.
var startEventPattern = regexp.MustCompile(`: (?:started|upgraded to) version ([0-9.]+)`)

// findOwnOrigin sets s.local. It must run before this process writes to the data directory what 0.2.0 writes too.
func (s *Service) findOwnOrigin(legacyBoot uint64, oldProcessVersion string) {
	s.local.LegacyBoot = legacyBoot
	if o := originOfVersion(oldProcessVersion); o != "" {
		s.local.Origin = o
		s.local.Unconfirmed = true
		s.hasNewEvidence = true
		return
	}
	if legacyBoot == 0 {
		return
	}
	var saved localState
	var found origin
	err := durable.Run(s.env.Tasks, "finding the previous release", diskTimeout, func() error {
		_ = durable.ReadVersionedJSON(s.env.Host, s.file.Path(), 1, &saved) // without it, the evidence is read again
		if saved.LegacyBoot != legacyBoot {
			found = s.readOriginOfDataDir(saved.Origin)
		}
		return nil
	})
	switch {
	case err != nil:
		s.local.LegacyBoot = 0 // save nothing, so that the next start looks again
		s.lacksEvidence = true
	case saved.LegacyBoot == legacyBoot:
		s.local = saved
	default:
		s.local.Origin = found
		s.local.Unconfirmed = found != ""
		s.lacksEvidence = found == ""
		s.hasNewEvidence = true
	}
}

// readOriginOfDataDir returns the release before 0.3.0 that has used the data directory last, or "". earlier is the origin that an
// upgrade has found before it was undone, or "".
func (s *Service) readOriginOfDataDir(earlier origin) origin {
	statistics := history.File{Host: s.env.Host, Dir: s.env.DataDir()}
	if o := originOfEvents(statistics.ReadEvents(string(s.cluster.SelfID()))); o != "" {
		return o
	}
	if earlier != "" { // that upgrade has created fileSince020
		return earlier
	}
	if _, err := s.env.Host.Stat(filepath.Join(s.env.DataDir(), fileSince020)); err == nil {
		return origin020
	}
	return ""
}

// originOfEvents returns the release that the last start among events names, or "". A later release does not tell which one has run since.
func originOfEvents(events []history.Event) origin {
	for _, e := range slices.Backward(events) {
		if m := startEventPattern.FindStringSubmatch(e.Text); m != nil && e.Kind == history.ReloadEvent {
			return originOfVersion(m[1])
		}
	}
	return ""
}

// recordMembership records whether the node was in a cluster when an earlier release has run last. If so, a data directory without
// fileSince020 is from 0.1.0. That needs the last known state.
func (s *Service) recordMembership() {
	s.mu.Lock()
	defer s.mu.Unlock()
	self, isKnown := s.cluster.State().Node(s.cluster.SelfID())
	wasMember := isKnown && self.Addr != "" && self.Boot <= s.local.LegacyBoot
	if !wasMember || s.cluster.Config() == nil {
		return
	}
	s.local.WasMember = true
	if s.lacksEvidence {
		s.local.Origin = origin010
		s.local.Unconfirmed = true
	}
}

// warnIfEvidenceIsMissing tells the operator of a standalone node that its keys may have moved.
func (s *Service) warnIfEvidenceIsMissing() {
	isUnknown := s.lacksEvidence && s.state().Origin == ""
	if isUnknown && s.cluster.Config() == nil && s.isNeeded() {
		s.env.Log.Logf(errorlog.Warn, 0, `the data directory does not show which release has used it, so "hash ... consistent" `+
			`maps keys by=address; after an upgrade from 0.1.0, add "by=name" to keep the keys on their servers`)
	}
}
