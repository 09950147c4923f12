package clustering

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

// detectionTest is a cluster in front of two backends, one of which fails repeatedly while one node has traffic.
type detectionTest struct {
	*harness.Cluster
	faulty        *harness.FaultyBackend
	checkInterval time.Duration
	requests      atomic.Int64
	lost          atomic.Int64 // non-200 responses
}

// newDetectionTest starts the cluster with the given health check interval. A third backend is dead, so each failure
// leaves fewer than half up and flap damping never applies.
func newDetectionTest(t *testing.T, nodes int, every time.Duration) *detectionTest {
	t.Helper()
	w := &detectionTest{Cluster: harness.NewCluster(t, nodes), faulty: harness.NewFaultyBackend(t), checkInterval: every}
	healthy := harness.NewFaultyBackend(t)
	for _, n := range w.Nodes {
		n.HTTP = fmt.Sprintf("proxy_connect_timeout 1s; proxy_read_timeout 1s; "+
			"upstream app { zone app 1m; server %s; server %s fail_timeout=1s; server 127.0.0.1:1; } "+
			"server { listen %s; location / { proxy_pass http://app; health_check interval=%dms; } }",
			healthy.Addr, w.faulty.Addr, n.Addr, every.Milliseconds())
		n.WriteConf()
	}
	w.Start()
	return w
}

// startTraffic sends sequential requests to a node until stop is called.
func (w *detectionTest) startTraffic(n *harness.Node) (stop func()) {
	over := make(chan struct{})
	client := &http.Client{Timeout: harness.Timeout, Transport: &http.Transport{}}
	var all sync.WaitGroup
	all.Go(func() {
		defer client.CloseIdleConnections()
		for {
			select {
			case <-over:
				return
			case <-time.After(5 * time.Millisecond):
			}
			w.requests.Add(1)
			resp, err := client.Get("http://" + n.Addr + "/")
			if err != nil {
				w.lost.Add(1)
				continue
			}
			resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				w.lost.Add(1)
			}
		}
	})
	return func() { close(over); all.Wait() }
}

// awaitStateOnAll waits until the faulty backend's state satisfies want on every node, and returns when the last node
// got there.
func (w *detectionTest) awaitStateOnAll(want func(state string) bool) (last time.Time) {
	w.T.Helper()
	var mu sync.Mutex
	w.ForEachNode(func(n *harness.Node) {
		at, err := n.AwaitState(w.faulty.Addr, want)
		if err != nil {
			w.T.Errorf("%v%s", err, process.LastLines(n.Path("error.log"), 10))
		}
		mu.Lock()
		defer mu.Unlock()
		if at.After(last) {
			last = at
		}
	})
	return last
}

// awaitInUseOnAll waits until every node uses the faulty backend. After a passive failure only a request retries it.
func (w *detectionTest) awaitInUseOnAll() {
	w.T.Helper()
	w.ForEachNode(func(n *harness.Node) {
		_, err := n.AwaitState(w.faulty.Addr, func(state string) bool {
			if state == "unavail" {
				n.SampleBackends(2)
			}
			return state == "up"
		})
		if err != nil {
			w.T.Error(err)
		}
	})
}

// measureDetection injects a fault at a random time between health checks and returns how long it takes until no node
// uses the backend. It avoids the time just before a check, which would then detect the fault.
func (w *detectionTest) measureDetection(injectFault func()) time.Duration {
	w.T.Helper()
	w.awaitInUseOnAll()
	defer w.startTraffic(w.Nodes[rand.IntN(len(w.Nodes))])()
	<-time.After(w.checkInterval/5 + rand.N(w.checkInterval*2/5))
	startedAt := time.Now()
	injectFault()
	took := w.awaitStateOnAll(func(state string) bool { return state != "up" }).Sub(startedAt)
	w.awaitStateOnAll(func(state string) bool { return state == "unhealthy" })
	w.faulty.Recover()
	return took
}

// repeatDetection runs measureDetection several times.
func (w *detectionTest) repeatDetection(trials int, injectFault func()) (took measured.Durations) {
	for range trials {
		took = append(took, w.measureDetection(injectFault))
	}
	return took
}

// checkNoneLost fails the test if any request failed.
func (w *detectionTest) checkNoneLost() {
	w.T.Helper()
	if n := w.lost.Load(); n > 0 {
		w.T.Errorf("%d of %d requests were lost", n, w.requests.Load())
	}
}

const defaultCheckInterval = 5 * time.Second

// detectionGoals are the times within which all nodes should stop using a failed backend.
var detectionGoals = []struct {
	nodes           int
	refused, silent time.Duration
}{
	{3, 300 * time.Millisecond, 2300 * time.Millisecond},
	{5, 400 * time.Millisecond, 2400 * time.Millisecond},
}

// TestMeasureFailureDetection measures how soon all of three or five nodes stop using a backend that refuses connections or hangs,
// although only one has traffic. No request may fail.
func TestMeasureFailureDetection(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const refusing, hushing = 100, 20
	for _, goal := range detectionGoals {
		w := newDetectionTest(t, goal.nodes, defaultCheckInterval)
		refused := w.repeatDetection(refusing, w.faulty.Refuse)
		silent := w.repeatDetection(hushing, w.faulty.Hang)
		w.checkNoneLost()
		refused.CheckTailLatency(t, "no node uses a server that refuses", goal.refused)
		silent.CheckTailLatency(t, "no node uses a silent server", goal.silent)
		lost := fmt.Sprintf("; %d requests, none lost", w.requests.Load())
		measured.Record(t, fmt.Sprintf("a backend refuses connections: time until none of %d nodes uses it", goal.nodes), refusing, refused.String()+lost)
		measured.Record(t, fmt.Sprintf("a backend hangs: time until none of %d nodes uses it", goal.nodes), hushing, silent.String()+lost)
	}
}
