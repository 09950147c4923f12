//go:build !race

// Fifty nodes are too many for the race detector; TestBeyondMesh covers the same code with fewer.

package gossip

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestLargeCluster checks report propagation among fifty nodes, where each gets records from a few others.
func TestLargeCluster(t *testing.T) {
	testtier.Slow(t)
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 50, func(s *simulation) {
			// Unchanged reports cause no traffic, and the nodes still confirm that they are in sync.
			before := s.bytesSent()
			s.sleep(20 * time.Second)
			if perSecond := (s.bytesSent() - before) / 20 / int64(len(s.nodes)); perSecond > 2000 {
				t.Errorf("idle traffic is %d bytes per node and second, want at most 2000", perSecond)
			}
			s.measureLatencies(12).checkP99(t, "one health update", 400*time.Millisecond, 1500*time.Millisecond)
			took, perNode := s.publishBurst(1000, 50)
			checkBurstCost(t, "1,000 health updates of all", took, perNode)
			took, perNode = s.publishBurst(1000, 1)
			checkBurstCost(t, "1,000 health updates of one", took, perNode)
			repair := s.losePackets(0.2)
			s.measureLatencies(10).checkP90(t, "one health update, 20 % lost", 600*time.Millisecond, 5*time.Second)
			repair()
			s.nodes[7].Close()
			died := time.Now()
			s.await("the dead node is missed", 8*time.Second, func(n *simNode) bool { return n.i == 7 || n.seesAlive(49) })
			t.Logf("all nodes detected the dead node after %s", time.Since(died))
		})
	})
}

// Fifty nodes that start at once find each other quickly, even with packet loss.
func TestJoinStorm(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		loss  float64
		limit time.Duration
	}{{0, 5 * time.Second}, {0.2, 15 * time.Second}} {
		t.Run(fmt.Sprintf("%.0f %% lost", 100*c.loss), func(t *testing.T) {
			inFakeTime(t, func(t *testing.T) {
				s := newSimulation(t, 50)
				s.losePackets(c.loss)
				for i := range s.nodes {
					s.startNode(i, 1)
				}
				defer s.closeAll()
				begin := time.Now()
				for _, n := range s.nodes {
					go n.JoinLoop(t.Context(), func() []string { // three seeds, as in a typical configuration
						return []string{s.nodes[0].addr, s.nodes[1].addr, s.nodes[2].addr}
					})
				}
				s.await("everyone knows everyone", c.limit, func(n *simNode) bool { return n.seesAlive(50) })
				t.Logf("after %s", time.Since(begin))
			})
		})
	}
}

// A cluster that grows large switches to the slower failure detector without losing a member, and still detects a failure in time.
func TestGrowingClusterReplacesDetector(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		const size = LargeClusterThreshold + 2
		s := newSimulation(t, size)
		s.change = func(o *Options) { o.LargeCluster = false }
		defer s.closeAll()
		for i := range size {
			n := s.startNode(i, 1)
			if i == 0 {
				continue
			}
			if _, err := n.Join(t.Context(), []string{s.nodes[0].addr}); err != nil {
				t.Fatal(err)
			}
		}
		s.await("all use the slower detector", 10*time.Second, func(n *simNode) bool { return n.memberlist().isLarge && n.seesAlive(size) })
		settled := time.Now()
		s.sleep(10 * time.Second)
		for _, n := range s.nodes {
			for _, m := range n.Members() {
				if !m.Alive || m.AliveChangedAt.After(settled) {
					t.Fatalf("node %d lost %s", n.i, m.Name)
				}
			}
		}
		s.nodes[7].Close()
		s.await("the dead node is missed", 8*time.Second, func(n *simNode) bool { return n.i == 7 || n.seesAlive(size-1) })
	})
}

func TestPacerAllowsBurstThenPaces(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		p := &pacer{intervalPerNode: time.Millisecond, burst: 2}
		for i, want := range []time.Duration{0, 0, 100 * time.Millisecond} {
			if got := p.reserve(100); got != want {
				t.Errorf("round %d waits %v, want %v", i, got, want)
			}
		}
		if got := p.reserve(maxFullMeshNodes); got != 0 {
			t.Errorf("a small cluster waits %v", got)
		}
		<-time.After(100 * time.Millisecond)
		if got := p.reserve(100); got != 0 {
			t.Errorf("after the wait, a round waits another %v", got)
		}
	})
}

// During congestion, a node probes less. That must not look like a partition, which would release the virtual IPs.
func TestStormSlowsProbesWithoutIsolation(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 40, func(s *simulation) {
			n := s.nodes[0]
			s.sleep(stormWindow)
			for range 2 * stormChanges {
				n.memberlist().congestion.countChange()
				s.sleep(stormWindow / (2 * stormChanges))
			}
			if !n.memberlist().isCongested() {
				t.Fatal("the changes are no storm")
			}
			for range 60 {
				s.sleep(500 * time.Millisecond)
				if n.Isolated() {
					t.Fatal("the node considers itself isolated")
				}
			}
			if n.memberlist().isCongested() {
				t.Error("the congestion has not ended")
			}
		})
	})
}

func TestPauseAfterProbe(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		var signs congestionSigns
		for range 100 { // as when this node joins
			signs.countChange()
		}
		<-time.After(2 * stormWindow)
		for range 2 * stormChanges { // as in a rolling restart
			signs.countChange()
			<-time.After(time.Second)
		}
		if pause := signs.pauseAfterProbe(congestedRTT - 1); pause != 0 || signs.areRecent() {
			t.Errorf("after slow changes and a quick probe: pause %v, congested %t", pause, signs.areRecent())
		}
		if pause := signs.pauseAfterProbe(250 * time.Millisecond); pause != 4*time.Second || !signs.areRecent() {
			t.Errorf("after a slow probe: pause %v, congested %t", pause, signs.areRecent())
		}
	})
}
