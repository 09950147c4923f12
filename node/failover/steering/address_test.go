package steering

import (
	"testing"

	"github.com/weir-lb/weir/node/failover/readiness"
)

// A node that wants a share again stops keeping its connections before it has one.
func TestNodeKeepsConnectionsIfItWithdrawsBeforeItHasShare(t *testing.T) {
	t.Parallel()
	s := (&moveSite{}).newService()
	s.peer("silent").isAlive = true
	a := s.addresses[0]
	a.isRouted = true
	a.distributes = true
	a.hasHadClients = true
	f := s.observe()
	s.beginKeeping(a, &f)
	for _, state := range []readiness.State{readiness.Ready, readiness.MissesUpstream} {
		f.decision.State = state
		s.updateRole(a, &f)
		s.updateKept(a, &f)
		if a.serves || !a.isActive() {
			t.Errorf("in state %v, the node has a share: %t, and gets its packets: %t", state, a.serves, a.isActive())
		}
	}
}
