package reach

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/failover/placement"
)

// entryState follows a node that enters service, after a start or a drain. Its network may have changed meanwhile, so it probes the
// upstreams before an address leaves a working holder for it.
type entryState struct {
	isComplete bool
	beganAt    time.Time // when the node became ready, while the probes are outstanding
}

// followEntry returns readiness.ServiceFacts.IsUntested.
func (t *Tracker) followEntry() (isUntested bool) {
	facts := t.failover.Readiness().Facts()
	switch {
	case !facts.PortsListen: // it may not know the other nodes yet
		t.entry = entryState{}
		return true
	case facts.Drained:
		t.entry = entryState{}
		return t.needsEntryTest()
	case t.entry.isComplete:
	case !t.needsEntryTest(), !t.entry.beganAt.IsZero() && !t.sweep.startedAt.Before(t.entry.beganAt):
		t.entry = entryState{isComplete: true}
	case t.entry.beganAt.IsZero():
		t.entry.beganAt = time.Now()
	}
	return !t.entry.isComplete
}

// needsEntryTest reports whether an address may bring this node clients of an upstream, and probes can tell if it would serve them.
func (t *Tracker) needsEntryTest() bool {
	holdsAddress := func(m gossip.Member) bool {
		return m.Alive && m.ID != string(t.cluster.SelfID()) && len(placement.HeldVIPs(m.Addresses)) > 0
	}
	if len(t.cluster.Config().Addresses) == 0 || t.mayNeedHook() || !slices.ContainsFunc(t.cluster.Members(), holdsAddress) {
		return false
	}
	if t.lacksUsage() {
		return true
	}
	for _, key := range t.index().keysByHash {
		if !t.isOff(key) && !t.usage().of(key).isNegligible() {
			return true
		}
	}
	return false
}
