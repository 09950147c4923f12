package simulation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// longTTLResolver caches answers for longer than a test lasts.
const longTTLResolver = "resolver " + nodetest.NameServer + " valid=600s; "

// longTTLSites are the ways to reach the name "app.test" on port 80.
var longTTLSites = map[string]struct{ http, main string }{
	"address": {http: longTTLResolver + "upstream app { zone app; server app.test:8080 resolve; }" + nodetest.ProxyToApp},
	"SRV":     {http: longTTLResolver + "upstream app { zone app; server app.test service=http resolve; }" + nodetest.ProxyToApp},
	"health checks": {http: longTTLResolver + "upstream app { zone app; server app.test:8080 resolve; }" +
		"server { listen 80; location / { proxy_pass http://app; health_check interval=1s uri=/health; } }"},
	"variable": {http: longTTLResolver + "server { listen 80; set $app app.test; location / { proxy_pass http://$app:8080; } }"},
	"stream": {main: "stream { " + longTTLResolver +
		"upstream app { zone app; server app.test:8080 resolve; } server { listen 80; proxy_pass app; } }"},
	"stream variable": {main: "stream { " + longTTLResolver + "server { listen 80; set $app app.test; proxy_pass $app:8080; } }"},
}

func publishBackends(c *nodetest.Cluster, backends ...*nodetest.Backend) {
	c.SetSRV(appSRVName, backends...)
	c.ChangeDNS(func(view *dnstest.Server) { setAddresses(view, "app.test", backends...) })
}

// runLongTTLSite runs test on a cluster, or with 0 nodes on a standalone node, whose only server is old.
func runLongTTLSite(t *testing.T, nodes int, site string, test func(c *nodetest.Cluster, old *nodetest.Backend)) {
	t.Run(fmt.Sprint(site, " ", nodes), func(t *testing.T) {
		t.Parallel()
		nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
			old := c.AddBackend("old")
			publishBackends(c, old)
			if nodes == 0 {
				c.AddNode().HTTP = longTTLSites[site].http
				c.Nodes[0].MainConf = longTTLSites[site].main
				c.Nodes[0].Start()
			} else {
				for _, n := range c.Nodes {
					n.MainConf = longTTLSites[site].main
				}
				c.Start(longTTLSites[site].http)
			}
			c.AwaitBackends("old")
			time.Sleep(20 * time.Second) // only two nodes look the name up now
			test(c, old)
		})
	})
}

func TestRefusedConnectionFindsReplacement(t *testing.T) {
	t.Parallel()
	test := func(c *nodetest.Cluster, old *nodetest.Backend) {
		for i, n := range c.Nodes { // each has another role in the lookups
			next := c.AddBackend(fmt.Sprint("new", i))
			publishBackends(c, next)
			old.Kill()
			began := time.Now()
			if strings.Contains(c.T.Name(), "variable") { // such a request does not wait
				n.Get("/")
				time.Sleep(100 * time.Millisecond) // simulated
			}
			if got := n.Get("/"); got != next.Name || time.Since(began) > time.Second {
				c.T.Fatalf("%s responds with %q after %v", n, got, time.Since(began))
			}
			old = next
			time.Sleep(20 * time.Second) // simulated
		}
	}
	for site := range longTTLSites {
		runLongTTLSite(t, 0, site, test)
	}
	runLongTTLSite(t, 3, "SRV", test)
}

func TestFailedHealthCheckFindsReplacement(t *testing.T) {
	t.Parallel()
	runLongTTLSite(t, 0, "health checks", func(c *nodetest.Cluster, old *nodetest.Backend) {
		old.Kill()
		time.Sleep(10 * time.Second)
		publishBackends(c, c.AddBackend("new"))
		time.Sleep(6 * time.Second)
		c.Must(c.Nodes[0].CheckBackends("new"))
	})
}

func TestRequestAwaitsReplacementAfterFailedHealthCheck(t *testing.T) {
	t.Parallel()
	runLongTTLSite(t, 0, "health checks", func(c *nodetest.Cluster, old *nodetest.Backend) {
		n := c.Nodes[0]
		old.Kill()
		for deadline := time.Now().Add(5 * time.Second); !strings.Contains(n.Log(), "peer is unhealthy"); {
			if time.Now().After(deadline) {
				c.T.Fatal("the health check has not failed")
			}
			time.Sleep(10 * time.Millisecond) // simulated
		}
		publishBackends(c, c.AddBackend("new"))
		if got := n.Get("/"); got != "new" {
			c.T.Fatalf("%s responds with %q", n, got)
		}
	})
}

func TestOnlyTheStartOfAnOutageDelaysErrors(t *testing.T) {
	t.Parallel()
	runLongTTLSite(t, 0, "address", func(c *nodetest.Cluster, old *nodetest.Backend) {
		n := c.Nodes[0]
		old.Kill()
		queries := len(n.DNS.Queries())
		for i := range 200 {
			began := time.Now()
			limit := 100 * time.Millisecond
			if i == 0 {
				limit += time.Second
			}
			if got := n.Get("/"); !strings.HasPrefix(got, "502") || time.Since(began) > limit {
				c.T.Fatalf("request %d gets %q after %v", i, got, time.Since(began))
			}
			time.Sleep(500 * time.Millisecond)
		}
		if got := len(n.DNS.Queries()) - queries; got > 2*110 {
			c.T.Errorf("%d queries in 100 seconds", got)
		}
		publishBackends(c, c.AddBackend("new"))
		c.AwaitWithin(2*time.Second, "the late replacement", func() error { return n.CheckBackends("new") })
	})
}

func TestReloadLooksNamesUpAgain(t *testing.T) {
	t.Parallel()
	test := func(c *nodetest.Cluster, _ *nodetest.Backend) {
		for i, n := range c.Nodes {
			next := c.AddBackend(fmt.Sprint("new", i))
			publishBackends(c, next)
			n.MustRun("-s", "reload")
			time.Sleep(time.Second) // simulated
			c.Must(n.CheckBackends(next.Name))
			time.Sleep(70 * time.Second) // simulated; until the rechecks have ended
		}
	}
	runLongTTLSite(t, 0, "address", test)
	runLongTTLSite(t, 0, "variable", test)
	runLongTTLSite(t, 3, "SRV", test)
}

func TestRecheckWithOneWrongAnswerEmptiesNoPool(t *testing.T) {
	t.Parallel()
	runLongTTLSite(t, 3, "SRV", func(c *nodetest.Cluster, old *nodetest.Backend) {
		for _, n := range c.Nodes {
			n.SetSRV(appSRVName)
			n.MustRun("-s", "reload")
			keepBackends(c, 5*time.Second, "old")
			n.SetSRV(appSRVName, old)
			time.Sleep(6 * time.Second)
		}
	})
}
