package simulation

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/servers"
)

// The server list shows why and since when a server gets no requests: failed health checks or failed requests.
func TestUnhealthyServerShowsReason(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		began := time.Now()
		n := startAddedNode(c, `upstream named { zone named 64k; resolver 127.0.0.1:1; server app.invalid resolve; }
			upstream checked { zone checked 64k; server 127.0.0.1:1; }
			upstream app { zone app 64k; server 127.0.0.1:1 fail_timeout=1h; server `+c.AddBackend("one").Addr+` backup; }
			server { listen 80; location / { proxy_pass http://app; } location /checked { proxy_pass http://checked; health_check; } }`)
		if got := n.Get("/"); got != "one" {
			c.T.Fatal(got)
		}
		for upstream, want := range map[string]string{
			"checked": "unhealthy connect() failed (111: Connection refused)",
			"app":     "unavail too many failed requests (max_fails)",
		} {
			var p servers.Peer
			awaitCondition(c, "the status reports "+upstream, func() bool {
				u, err := n.Client().Upstream(c.T.Context(), upstream)
				c.Must(err)
				p = u.Servers[0].Peers[0]
				return strings.HasPrefix(p.State+" "+p.Reason, want)
			})
			if p.Since.Before(began.Add(-time.Second)) || p.Since.After(time.Now()) {
				c.T.Errorf("%s: since %v", upstream, p.Since)
			}
		}
		if u, err := n.Client().Upstream(c.T.Context(), "named"); err != nil || u.Servers[0].Peers == nil || len(u.Servers[0].Peers) > 0 {
			c.T.Errorf("a name without an address has no list of peers: %+v, %v", u, err)
		}
		u, err := n.Client().Upstream(c.T.Context(), "app")
		if err != nil || u.Servers[1].Peers[0].Reason != "" || !u.Servers[1].Peers[0].Since.IsZero() {
			c.T.Errorf("healthy server: %+v, %v", u, err)
		}
	})
}

// All nodes damp a flapping server and report it. They use it again when the damping expires, without any further event.
func TestFlapDamping(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		flapping := c.AddBackend("flapping")
		c.Start("upstream app { zone app 64k; server " + flapping.Addr + "; server " + c.AddBackend("steady").Addr + "; }" +
			"server { listen 80; location / { proxy_pass http://app; health_check uri=/health interval=100ms; } }")
		hasReported := map[string]bool{}
		awaitState := func(want string) {
			awaitCondition(c, "all nodes to report "+want, func() bool {
				allAgree := true
				for _, n := range c.Nodes {
					u, err := n.Client().Upstream(c.T.Context(), "app")
					c.Must(err)
					peer := u.Servers[0].Peers[0]
					allAgree = allAgree && peer.State == want
					if peer.State != "up" && peer.HoldDownSeconds > 0 {
						hasReported[n.Name] = true
					}
				}
				return allAgree
			})
		}
		awaitState("up")
		for start := time.Now(); len(hasReported) < len(c.Nodes); {
			if time.Since(start) > time.Minute {
				c.T.Fatalf("only %v report the damping", hasReported)
			}
			flapping.Unhealthy.Store(true)
			awaitState("unhealthy")
			flapping.Unhealthy.Store(false)
			awaitState("up")
		}
	})
}
