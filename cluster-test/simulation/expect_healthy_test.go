package simulation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// A replica that fails its check by design is no problem, but any other number of primaries is.
func TestExpectHealthy(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		first := c.AddBackend("first")
		second := c.AddBackend("second")
		second.Unhealthy.Store(true)
		servers := "server " + first.Addr + "; server " + second.Addr + ";"
		n := c.AddNode()
		n.MainConf = `stream { match primary { send "GET /health HTTP/1.0\x0d\x0a\x0d\x0a"; expect " 200 "; }
			upstream db { zone db 64k; ` + servers + ` expect_healthy 1; health_check match=primary interval=1s; } }`
		n.HTTP = "upstream spare { zone spare 64k; " + servers + " expect_healthy 1 or_more; health_check uri=/health interval=1s; }"
		n.HTTP += "server { listen 80; location / { metrics; } }"
		n.Start()
		awaitStatus := func(wantCode int, want string) {
			t.Helper()
			c.Await("the status", func() error {
				if code, out := n.Run("status"); code != wantCode || !strings.Contains(out, want) {
					return fmt.Errorf("exit code %d: %s", code, out)
				}
				return nil
			})
		}
		awaitStatus(0, "servers up: 2 of 4")
		if metrics := n.Get("/"); !strings.Contains(metrics, `weir_upstream_expected_healthy_servers{upstream="stream/db"} 1`) {
			t.Errorf("the metrics are %s", metrics)
		}
		second.Unhealthy.Store(false)
		awaitStatus(6, "stream/db: too many servers are healthy: 2 pass their health checks instead of 1: "+first.Addr+", "+second.Addr)
		awaitStatus(6, "servers up: 4 of 4")
		awaitStatus(6, ": 1 problem")
		first.Unhealthy.Store(true)
		awaitStatus(0, "servers up: 2 of 4")
		second.Unhealthy.Store(true)
		awaitStatus(6, "stream/db: no server is up")
		awaitStatus(6, first.Addr+` is unhealthy: the response did not match: "HTTP/1.0 503 Service Unavailable"`)

		first.Unhealthy.Store(false)
		n.HTTP = strings.Replace(n.HTTP, "1 or_more", "2", 1) + "upstream unchecked { " + servers + " expect_healthy 1; }"
		n.WriteConf()
		n.MustRun("-s", "reload")
		awaitStatus(6, "spare: too few servers are healthy: 1 of the expected 2")
		awaitStatus(6, "spare: "+second.Addr+" is unhealthy")
		awaitStatus(6, `unchecked: "expect_healthy" has no effect`)
	})
}
