package clustering

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// awaitDrainDeadline waits until all running nodes keep their last peer until the same time, and returns the reason that they show.
func awaitDrainDeadline(c *harness.Cluster) (reason string) {
	c.T.Helper()
	c.Await("the same deadline on all nodes", func() error {
		reasons := map[string]bool{}
		for _, n := range c.Running() {
			peers, err := discoveredPeers(n)
			if err != nil {
				return err
			}
			reason = peers[len(peers)-1].Reason
			reasons[reason] = true
		}
		if len(reasons) > 1 || !strings.HasPrefix(reason, "removed by discovery") {
			return fmt.Errorf("the reasons are %v", reasons)
		}
		return nil
	})
	return reason
}

// A session stays on the former address of an SRV target, also on a node that has missed the change, and while the nodes are
// upgraded and restarted and the name does not exist.
func TestRemovedServerKeepsSessionsInCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const name = "_http._tcp.app.example."
	c := harness.NewCluster(t, 3)
	port, _ := harness.StartBackendsOnOnePort(t, "127.0.0.2", "127.0.0.3")
	ns := dnstest.Start(t)
	record := dnstest.Response{Records: []string{name + " 1 IN SRV 0 1 " + port + " web.example."}}
	ns.On(name, "SRV", record)
	ns.SetHost("web.example", 1, "127.0.0.2")
	c.LocationConf = "health_check interval=1s;"
	c.WriteConf("resolver " + ns.Addr + " ipv6=off nxdomain=keep; " +
		"upstream app { zone app 64k; server app.example service=http resolve; sticky cookie srv; drain_removed 1h; }")
	c.Start()
	awaitPeers(c, "127.0.0.2")
	jar, _ := cookiejar.New(nil)
	transport := c.Transport()
	transport.DisableKeepAlives = true
	anonymous := &http.Client{Transport: transport}
	session := &http.Client{Transport: transport, Jar: jar}
	fetchBody(c.Nodes[0], session)

	c.Nodes[2].Quit()
	ns.SetHost("web.example", 1, "127.0.0.3")
	awaitPeers(c, "127.0.0.3 127.0.0.2=draining")
	deadline := awaitDrainDeadline(c)
	check := func(step string) {
		t.Helper()
		c.AwaitFormed()
		awaitPeers(c, "127.0.0.3 127.0.0.2=draining")
		for _, n := range c.Nodes {
			if got, bound := fetchBody(n, anonymous), fetchBody(n, session); got != "127.0.0.3" || bound != "127.0.0.2" {
				t.Fatalf("after %s, %s sends a new client to %s and the session to %s", step, n.Name, got, bound)
			}
		}
		if got := awaitDrainDeadline(c); got != deadline {
			t.Fatalf("after %s: %q, want %q", step, got, deadline)
		}
	}
	c.Nodes[2].Start()
	check("a start with stale state")
	ns.On(name, "SRV", dnstest.Response{Rcode: dnstest.NameError})
	c.Nodes[0].Upgrade()
	check("an upgrade")
	c.ForEachNode((*harness.Node).Quit)
	c.Start()
	awaitDiscoveryProblem(c.Nodes[0], "Host not found")
	check("a restart")

	// A removed server that has stopped is no problem, and one that is listed again is an ordinary server.
	ns.SetHost("web.example", 1, "127.0.0.3", "127.0.0.4")
	ns.On(name, "SRV", record)
	awaitPeers(c, "127.0.0.3 127.0.0.4=unhealthy 127.0.0.2=draining")
	ns.SetHost("web.example", 1, "127.0.0.2", "127.0.0.3")
	awaitPeers(c, "127.0.0.2 127.0.0.3 127.0.0.4=down")
	c.AwaitHealthy()
}
