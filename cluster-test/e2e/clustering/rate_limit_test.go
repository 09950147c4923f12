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
	// The burst holds a second's requests, so that none is lost while a client or node waits for a CPU.
	const rate, burst, lasting = 100, 100, 3 * time.Second
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.HTTP = fmt.Sprintf("limit_req_zone $request_method zone=all:32k rate=%dr/s sync; "+
			"server { listen %s; location / { limit_req zone=all burst=%d nodelay; limit_req_log_level info; stub_status; } }", rate, n.Addr, burst)
		n.WriteConf()
	}
	c.Start()
	// Further periods make up for a longer wait, whereas without sync the total stays three times too high.
	started := time.Now()
	var got, want int64
	for range 5 {
		got += countAdmitted(c, lasting)
		want = burst + 1 + int64(rate*time.Since(started).Seconds())
		if got >= want*85/100 && got <= want*115/100 {
			return
		}
	}
	t.Errorf("got %d admitted requests, want about %d", got, want)
}
