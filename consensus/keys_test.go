package consensus

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

func TestKeyActivationWaitsOnlyForNodesThatWouldBeLockedOut(t *testing.T) {
	for fault, waits := range map[string][state.NumKeyRings]bool{
		"none":      {},
		"impaired":  {state.GossipKeyRing: true, state.ClusterSecretRing: true},
		"dead":      {state.ClusterSecretRing: true},
		"long dead": {},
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
				case "dead", "long dead":
					delete(applied, faulty)
				}
				key := NewKey(nil)
				create := state.Command{Change: &state.CreateKey{Ring: state.ClusterSecretRing, ID: key.ID, Secret: key.Secret}}
				rotating, _ := running.State().Apply(create, running.State().Index()+1, time.Now())
				c := &Consensus{opts: running.opts, appliedState: newAppliedState()}
				c.appliedState.update(rotating)
				c.appliedState.publish(nil)
				if fault == "long dead" {
					c.opts.now = func() time.Time { return time.Now().Add(deadNodeSecretWait) }
				}
				c.opts.AliveNodeAppliedIndexes = func() map[state.NodeID]uint64 { return applied }
				if fault == "impaired" {
					c.opts.NodesNotFollowing = func() []state.NodeID { return []state.NodeID{faulty} }
				}
				for ring, want := range waits {
					if got := c.keyDistributionIndex(state.KeyRingKind(ring)) == 0; got != want {
						t.Errorf("ring %d waits: %v, want %v", ring, got, want)
					}
				}
			})
		})
	}
}
