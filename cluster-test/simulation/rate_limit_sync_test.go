package simulation

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// Requests that reach several nodes within a few hundredths of a second are all admitted, and the nodes compensate afterwards.
func TestThreeNodesAdmitAsManyRequestsAsOne(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start("limit_req_zone $request_method zone=all:32k rate=100r/s sync; " +
			"server { listen 80; location / { limit_req zone=all burst=100 nodelay; limit_req_log_level info; stub_status; } }")
		var admitted atomic.Int64
		for _, n := range c.Nodes {
			user := c.NewUser()
			defer repeatInBackground(8*time.Millisecond, func() {
				if got := user.Get(n.Addr.String(), "/"); strings.HasPrefix(got, "Active connections") {
					admitted.Add(1)
				} else if !strings.HasPrefix(got, "503") {
					c.T.Errorf("a client of %s gets %q", n, got)
				}
			})()
		}
		time.Sleep(3 * time.Second)
		const want = 400 // with the burst
		if got := admitted.Load(); got < want*85/100 || got > want*115/100 {
			c.T.Errorf("got %d admitted requests, want about %d", got, want)
		}
	})
}
