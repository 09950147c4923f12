package statesync

import (
	"errors"
	"testing"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/cluster"
)

// delayedGossip is an observer whose node never learns of other nodes from gossip.
type delayedGossip struct{ cluster.Observer }

func (d delayedGossip) Subscribe(o *gossip.Options) {
	d.Observer.Subscribe(o)
	self := o.ID
	o.AdmitMember = func(m gossip.Member) error {
		if m.ID != self {
			return errors.New("not announced yet")
		}
		return nil
	}
}

func withDelayedGossip(o *cluster.Options) { o.Observer = delayedGossip{o.Observer} }

// checkSessionQueries checks that each node finds a session that only the other has.
func checkSessionQueries(t *testing.T, a, b *testNode) {
	t.Helper()
	for _, pair := range [][2]*testNode{{a, b}, {b, a}} {
		owner, other := pair[0], pair[1]
		session := oneSession(owner.URL)
		owner.Balancer.MergeSessions("sessions", session)
		if _, ok := other.syncer.QuerySession(t.Context(), "sessions", session[0].Key); !ok {
			t.Errorf("node %d does not find a session of node %d", other.Index, owner.Index)
		}
	}
}

// Nodes that restart together serve before gossip has announced them to each other.
func TestQuerySessionBeforeGossipAnnounces(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		for _, n := range s.startThreeNodes(t, stickyLearnUpstream) {
			n.Stop()
		}
		a := s.startNode(t, 1, s.Conf(1, 3, stickyLearnUpstream), withDelayedGossip)
		a.syncer.clientPortsOpen.Store(false) // as if it were still starting, so that node 2 does not wait for it
		b := s.startNode(t, 2, s.Conf(2, 3, stickyLearnUpstream), withDelayedGossip)
		checkSessionQueries(t, a, b)
	})
}

// Nodes serve before they are in the node table. Here the cluster still waits for its third node.
func TestQuerySessionBeforeRegistration(t *testing.T) {
	t.Parallel()
	for name, options := range map[string][]func(*cluster.Options){"announced": nil, "not announced": {withDelayedGossip}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T, s *testCluster) {
				a := s.startNode(t, 1, s.Conf(1, 3, stickyLearnUpstream), options...)
				b := s.startNode(t, 2, s.Conf(2, 3, stickyLearnUpstream), options...)
				checkSessionQueries(t, a, b)
			})
		})
	}
}
