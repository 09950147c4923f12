package clustering

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testtier"
)

// floodNodes floods all nodes for a while. It returns how many requests the cluster admits, and when each of all was answered, in order.
func floodNodes(c *harness.Cluster, lasting time.Duration) (admitted int, times []time.Time) {
	c.T.Helper()
	client := &http.Client{Timeout: harness.Timeout, Transport: &http.Transport{MaxIdleConnsPerHost: 1}}
	defer client.CloseIdleConnections()
	var mu sync.Mutex
	var clients sync.WaitGroup
	for _, n := range c.Running() {
		clients.Go(func() {
			tick := time.NewTicker(3 * time.Millisecond)
			defer tick.Stop()
			for until := time.Now().Add(lasting); time.Now().Before(until); <-tick.C {
				r, err := client.Get("http://" + n.Addr + "/")
				if err != nil {
					c.T.Error(err)
					return
				}
				r.Body.Close()
				mu.Lock()
				times = append(times, time.Now())
				if r.StatusCode == http.StatusOK {
					admitted++
				}
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	return admitted, times
}

// admittedByOneNode returns how many requests at the given times a single leaky bucket admits.
func admittedByOneNode(times []time.Time, rate, burst float64) (admitted int) {
	var level float64
	var last time.Time
	for _, at := range times {
		level = max(level-rate*at.Sub(last).Seconds(), 0)
		last = at
		if level <= burst {
			level++
			admitted++
		}
	}
	return admitted
}

// TestClusterWideRateLimit checks that with sync three nodes admit as many requests as one would, within 15%. Requests
// that reach several nodes within a few hundredths of a second are all admitted, and the nodes compensate afterwards.
func TestClusterWideRateLimit(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	// The burst holds a second's requests, so that none is lost while a client or node waits for a CPU.
	const rate, burst, lasting = 100, 100, 3 * time.Second
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.HTTP = fmt.Sprintf("limit_req_zone $request_method zone=all:32k rate=%dr/s sync; "+
			"server { listen %s; location / { limit_req zone=all burst=%d nodelay; limit_req_log_level info; stub_status; } }", rate, n.Addr, burst)
		n.WriteConf()
	}
	c.Start()
	// The expectation follows the requests that were sent, because a busy machine delays them. Further periods make up for counts
	// that arrive late, whereas without sync the total stays three times too high.
	var got, want int
	var allTimes []time.Time
	for range 5 {
		admitted, times := floodNodes(c, lasting)
		got += admitted
		allTimes = append(allTimes, times...)
		want = admittedByOneNode(allTimes, rate, burst)
		if got >= want*85/100 && got <= want*115/100 {
			return
		}
	}
	t.Errorf("got %d admitted requests of %d, want about %d", got, len(allTimes), want)
}
