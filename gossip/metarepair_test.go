package gossip

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// drainingMeta returns the node's metadata with Draining set.
func (n *simNode) drainingMeta() NodeMeta {
	m := *n.localMeta.Load()
	m.Draining = true
	return m
}

// awaitDraining waits until all nodes know that node i drains. memberlist's own exchange of member lists would take up to 30 s.
func (s *simulation) awaitDraining(i int) {
	s.t.Helper()
	s.await("the member drains", 3*time.Second, func(n *simNode) bool {
		return n.seesMeta(i, func(m Member) bool { return m.Draining })
	})
}

// TestLostMetaUpdateIsRepaired loses the broadcast and the TCP exchanges of an update, in an outage too short to cause a suspicion.
func TestLostMetaUpdateIsRepaired(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 3, func(s *simulation) {
			s.sleep(5 * time.Second)
			for round := range 10 {
				n := s.nodes[2]
				heal := s.partition(2)
				n.SetMeta(n.drainingMeta(), 0)
				s.sleep(210 * time.Millisecond)
				heal()
				s.awaitDraining(2)

				m := n.drainingMeta()
				m.Draining = false
				n.SetMeta(m, 0)
				s.sleep(2*time.Second + time.Duration(round)*37*time.Millisecond)
			}
		})
	})
}

// TestDroppedMetaUpdateIsRepeated covers an update that memberlist drops because it is refuting a suspicion at that moment.
func TestDroppedMetaUpdateIsRepeated(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 3, func(s *simulation) {
			s.nodes[2].localMeta.Store(new(s.nodes[2].drainingMeta()))
			s.awaitDraining(2)
		})
	})
}

func TestDeliveredMetaUpdateCausesNoRepair(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 3, func(s *simulation) {
			s.nodes[2].SetMeta(s.nodes[2].drainingMeta(), 0)
			s.sleep(5 * time.Second)
			since := time.Now().UnixNano()
			s.sleep(time.Minute)
			for _, n := range s.nodes {
				if n.lastMemberSyncUnixNanos.Load() > since {
					t.Errorf("node %d has exchanged member lists although nothing was lost", n.i)
				}
			}
		})
	})
}

// TestMetaRepairBesideUpdates is for the race detector, which needs a second thread to see two calls of UpdateNode overlap.
func TestMetaRepairBesideUpdates(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	n := startNode(t, 0, nil)
	meta := *n.localMeta.Load()
	var finished atomic.Bool
	var repairs sync.WaitGroup
	repairs.Go(func() {
		for !finished.Load() {
			n.repairLocalMeta()
		}
	})
	for range 3001 {
		meta.Draining = !meta.Draining
		n.SetMeta(meta, 0)
	}
	finished.Store(true)
	repairs.Wait()
	eventually(t, "the last update is in effect", func() bool { return n.Members()[0].Draining })
}
