package gossip

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
)

// propagationTracker measures how long a report takes to reach the last node.
type propagationTracker struct {
	mu   sync.Mutex
	key  uint64
	left map[int]bool
	done chan time.Time
}

// observe records the reports that a node has received.
func (w *propagationTracker) observe(node int, list []HealthReport) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range list {
		if r.PeerKey == w.key && w.left[node] {
			delete(w.left, node)
			if len(w.left) == 0 {
				w.done <- time.Now()
			}
		}
	}
}

// measurePropagation publishes a report on a random node and returns the time until all nodes have it.
func (s *simulation) measurePropagation() time.Duration {
	s.key++
	w := &propagationTracker{key: s.key, left: map[int]bool{}, done: make(chan time.Time, 1)}
	writer := rand.IntN(len(s.nodes))
	for i := range s.nodes {
		if i != writer {
			w.left[i] = true
		}
	}
	s.tracker.Store(w)
	begin := time.Now()
	s.nodes[writer].PublishReport(HealthReport{PeerKey: w.key, Status: 3, StatusSince: begin})
	select {
	case end := <-w.done:
		return end.Sub(begin)
	case <-time.After(10 * time.Second):
		w.mu.Lock()
		defer w.mu.Unlock()
		s.t.Fatalf("report %d did not reach %v", w.key, w.left)
		return 0
	}
}

// latencies holds the propagation times of consecutive reports, in ascending order.
type latencies []time.Duration

func (s *simulation) measureLatencies(trials int) (took latencies) {
	for range trials {
		took = append(took, s.measurePropagation())
		s.sleep(time.Duration(rand.IntN(400)) * time.Millisecond)
	}
	slices.Sort(took)
	return took
}

// p99 returns the 99th percentile.
func (v latencies) p99() time.Duration { return v[(len(v)*99-1)/100] }

func (v latencies) worst() time.Duration { return v[len(v)-1] }

// checkP99 fails the test if the p99 or the maximum is too high. With few trials the p99 would be the maximum, so the
// second highest is used.
func (v latencies) checkP99(t *testing.T, what string, p99, worst time.Duration) {
	t.Helper()
	near := v.p99()
	if len(v) < 100 {
		near = v[len(v)-2]
	}
	if near > p99 || v.worst() > worst {
		t.Errorf("%s: p99 %s, worst %s; want at most %s and %s", what, near, v.worst(), p99, worst)
	}
}

// checkP90 is like checkP99, for tests with packet loss. With few trials, consecutive losses make the p99 noisy, so it
// uses the p90. TestMeasurePropagation covers the p99.
func (v latencies) checkP90(t *testing.T, what string, limit, worst time.Duration) {
	t.Helper()
	if near := v[(len(v)*9-1)/10]; near > limit || v.worst() > worst {
		t.Errorf("%s: p90 %s, worst %s; want at most %s and %s", what, near, v.worst(), limit, worst)
	}
}

// publishBurst publishes many reports at once on the first writers nodes. It returns the time until all nodes have
// them, and the bytes sent per node.
func (s *simulation) publishBurst(reports, writers int) (took time.Duration, perNode int64) {
	for _, n := range s.nodes {
		n.want = n.reportCount() + reports
		if n.i < writers {
			n.want -= reports / writers // exclude its own; reports is a multiple of writers
		}
	}
	sent := s.bytesSent()
	begin := time.Now()
	for range reports {
		s.key++
		s.nodes[s.key%uint64(writers)].PublishReport(HealthReport{PeerKey: s.key, Status: 3, StatusSince: begin})
	}
	s.await("everyone has all", 20*time.Second, func(n *simNode) bool { return n.reportCount() == n.want })
	took = time.Since(begin)
	s.sleep(time.Second) // include traffic still in flight
	return took, (s.bytesSent() - sent) / int64(len(s.nodes))
}

// checkBurstCost fails the test if a burst took too much time or traffic.
func checkBurstCost(t *testing.T, what string, took time.Duration, perNode int64) {
	t.Helper()
	if took > 2*time.Second || perNode > 150_000 {
		t.Errorf("%s: %s and %d bytes per node; want at most 2 s and 150,000", what, took, perNode)
	}
}

// Reports reach all nodes quickly, even with packet loss, and bursts are cheap.
func TestSmallClusters(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			inFakeTime(t, func(t *testing.T) {
				simulate(t, nodes, func(s *simulation) {
					s.measureLatencies(100).checkP99(t, "one health update", 100*time.Millisecond, 200*time.Millisecond)
					took, perNode := s.publishBurst(1000, 1)
					checkBurstCost(t, "1,000 health updates of one", took, perNode)
					took, perNode = s.publishBurst(1000/nodes*nodes, nodes)
					checkBurstCost(t, "1,000 health updates of all", took, perNode)
					repair := s.losePackets(0.2)
					s.measureLatencies(100).checkP90(t, "one health update, 20 % lost", 600*time.Millisecond, 5*time.Second)
					repair()
					s.sleep(10 * time.Second)
					s.nodes[1].Close()
					died := time.Now()
					s.await("the dead node is missed", 4*time.Second, func(n *simNode) bool { return n.i == 1 || n.seesAlive(nodes-1) })
					t.Logf("all nodes detected the dead node after %s", time.Since(died))
				})
			})
		})
	}
}

// TestBeyondMesh repeats the checks with more nodes than maxFullMeshNodes.
func TestBeyondMesh(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, maxFullMeshNodes+2, func(s *simulation) {
			s.measureLatencies(5).checkP99(t, "one health update", 400*time.Millisecond, 1500*time.Millisecond)
			took, perNode := s.publishBurst(900, maxFullMeshNodes+2)
			checkBurstCost(t, "900 health updates of all", took, perNode)
		})
	})
}

// TestMeasurePropagation is TestLargeCluster in real time, with enough trials for a p99.
func TestMeasurePropagation(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const trials, storms = 200, 10
	simulate(t, 50, func(s *simulation) {
		v := s.measureLatencies(trials)
		v.checkP99(t, "one health update", 400*time.Millisecond, 1500*time.Millisecond)
		var took time.Duration
		var perNode int64
		for range storms {
			d, bytes := s.publishBurst(1000, 50)
			took = max(took, d)
			perNode = max(perNode, bytes)
		}
		checkBurstCost(t, "1,000 health updates of all", took, perNode)
		s.losePackets(0.2)
		lossy := s.measureLatencies(trials)
		lossy.checkP99(t, "one health update, 20 % lost", 600*time.Millisecond, 2500*time.Millisecond)
		record := func(what string, v latencies) {
			measured.Record(t, what, trials, fmt.Sprintf("p99 %d ms, worst %d ms", v.p99().Milliseconds(), v.worst().Milliseconds()))
		}
		record("one report at the last of 50 nodes in one process", v)
		record("one report at the last of 50 nodes in one process, 20 % of packets lost", lossy)
		measured.Record(t, "1,000 reports at once at all of 50 nodes in one process", storms,
			fmt.Sprintf("worst %d ms, %d kB sent by a node", took.Milliseconds(), perNode/1000))
	})
}
