package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/feature/servers"
)

// The server list shows why and since when a server gets no requests: failed health checks or failed requests.
func TestUnhealthyServerShowsReason(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	began := time.Now()
	n := s.startNode(t, 1, fmt.Sprintf(`data %[1]s/data1; pid %[1]s/pid; error_log stderr notice; events {} http { access_log off;
		upstream named { zone named 64k; resolver 127.0.0.1:1; server app.invalid resolve; }
		upstream checked { zone checked 64k; server 127.0.0.1:1; }
		upstream app { zone app 64k; server 127.0.0.1:1 fail_timeout=1h; server %[3]s backup; }
		server { listen %[2]s1:8080; location / { proxy_pass http://app; } location /checked { proxy_pass http://checked; health_check; } } }`, s.dir, s.net, startBackend(t, "one")))
	if got := n.get(t); got != "200 OK one" {
		t.Fatal(got)
	}
	for upstream, want := range map[string]string{
		"checked": "unhealthy connect() failed (111: Connection refused)",
		"app":     "unavail too many failed requests (max_fails)",
	} {
		var p servers.Peer
		eventually(t, "the status reports "+upstream, func() bool {
			u, err := s.client(1).Upstream(t.Context(), upstream)
			if err != nil {
				t.Fatal(err)
			}
			p = u.Servers[0].Peers[0]
			return strings.HasPrefix(p.State+" "+p.Reason, want)
		})
		if p.Since.Before(began.Add(-time.Second)) || p.Since.After(time.Now()) {
			t.Errorf("%s: since %v", upstream, p.Since)
		}
	}
	if u, err := s.client(1).Upstream(t.Context(), "named"); err != nil || u.Servers[0].Peers == nil || len(u.Servers[0].Peers) > 0 {
		t.Errorf("a name without an address has no list of peers: %+v, %v", u, err)
	}
	u, err := s.client(1).Upstream(t.Context(), "app")
	if err != nil || u.Servers[1].Peers[0].Reason != "" || !u.Servers[1].Peers[0].Since.IsZero() {
		t.Errorf("healthy server: %+v, %v", u, err)
	}
}
