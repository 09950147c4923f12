package consensus

import (
	"testing"

	"github.com/weir-lb/weir/consensus/state"
)

func TestKeyActivationWaitsOnlyForNodesThatWouldBeLockedOut(t *testing.T) {
	for fault, waits := range map[string][state.NumKeyRings]bool{
		"none":     {},
		"impaired": {state.GossipKeyRing: true, state.ClusterSecretRing: true},
		"dead":     {state.ClusterSecretRing: true},
	} {
		t.Run(fault, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T) {
				w := newNetwork(t)
				for range 3 {
					w.add("", 3)
				}
				for _, node := range w.all() {
					node.start()
				}
				w.waitStable()
				running := w.all()[0].up()
				faulty := w.all()[2].o.ID
				applied := map[state.NodeID]uint64{}
				for _, node := range w.all() {
					applied[node.o.ID] = running.State().Index()
				}
				switch fault {
				case "impaired":
					applied[faulty] = 0
				case "dead":
					delete(applied, faulty)
				}
				c := &Consensus{opts: running.opts, appliedState: running.appliedState}
				c.opts.AliveNodeAppliedIndexes = func() map[state.NodeID]uint64 { return applied }
				c.opts.FollowsLog = func(id state.NodeID) bool { return applied[id] > 0 }
				for ring, want := range waits {
					if got := c.keyDistributionIndex(state.KeyRingKind(ring)) == 0; got != want {
						t.Errorf("ring %d waits: %v, want %v", ring, got, want)
					}
				}
			})
		})
	}
}
