package clustering

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testtier"
)

// countAdmitted floods all nodes for a while and returns how many requests the cluster admits.
func countAdmitted(c *harness.Cluster, lasting time.Duration) int64 {
	c.T.Helper()
	client := &http.Client{Timeout: harness.Timeout, Transport: &http.Transport{MaxIdleConnsPerHost: 1}}
	defer client.CloseIdleConnections()
	var passed atomic.Int64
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
				if r.StatusCode == http.StatusOK {
					passed.Add(1)
				}
			}
		})
	}
	clients.Wait()
	return passed.Load()
}

// TestClusterWideRateLimit checks that with sync three nodes admit as many requests as one would, within 15%. Requests
// that reach several nodes within a few hundredths of a second are all admitted, and the nodes compensate afterwards.
func TestClusterWideRateLimit(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const rate, burst, lasting = 100, 10, 3 * time.Second
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.HTTP = fmt.Sprintf("limit_req_zone $request_method zone=all:32k rate=%dr/s sync; "+
			"server { listen %s; location / { limit_req zone=all burst=%d nodelay; limit_req_log_level info; stub_status; } }", rate, n.Addr, burst)
		n.WriteConf()
	}
	c.Start()
	const want = burst + 1 + rate*int64(lasting/time.Second)
	// A node or client that waits for a CPU distorts a period, whereas without sync every period admits three times as many.
	var counts []int64
	for range 5 {
		got := countAdmitted(c, lasting)
		if got >= want*85/100 && got <= want*115/100 {
			return
		}
		counts = append(counts, got)
	}
	t.Errorf("requests admitted per period: got %v, want about %d", counts, want)
}
