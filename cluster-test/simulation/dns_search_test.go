package simulation

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
)

const (
	stagingName   = "app.staging.test"
	searchingSite = "resolver " + nodetest.NameServer + " search=staging.test,test; resolver_timeout 20s; " +
		"upstream app { zone app 64k; server app:8080 resolve; }" + nodetest.ProxyToApp
)

func setAddressesForAll(c *nodetest.Cluster, name string, backend *nodetest.Backend) {
	c.ChangeDNS(func(view *dnstest.Server) { setAddresses(view, name, backend) })
}

func failStagingDomain(c *nodetest.Cluster, rcode int) {
	c.ChangeDNS(func(view *dnstest.Server) { failLookups(view, stagingName, dnstest.Response{Rcode: rcode}) })
}

func reloadWithOtherResolverTimeout(n *nodetest.Node) {
	n.HTTP = strings.Replace(n.HTTP, "resolver_timeout 20s", "resolver_timeout 21s", 1)
	n.WriteConf()
	n.MustRun("-s", "reload")
}

func TestClusterKeepsNameInFailingSearchDomain(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		setAddressesForAll(c, stagingName, c.AddBackend("staging"))
		setAddressesForAll(c, appHostName, c.AddBackend("production"))
		c.Start(searchingSite)
		keepBackends(c, 2*time.Second, "staging")
		failStagingDomain(c, dnstest.ServerFailure)
		keepBackends(c, 3*time.Second, "staging")

		reloadWithOtherResolverTimeout(c.Nodes[0])
		keepBackends(c, 2*time.Second, "staging")
		leader := c.Leader()
		leader.Kill()
		keepBackends(c, 4*time.Second, "staging")
		leader.Start()
		c.AddNode().Start()
		c.AwaitFormed()
		keepBackends(c, 4*time.Second, "staging")
		awaitTextInStatus(c, leader, "fails on n1, n2, n3, n4")

		failStagingDomain(c, dnstest.NameError)
		c.AwaitBackends("production")
	})
}

func TestStandaloneNodeKeepsNameInFailingSearchDomain(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		production := c.AddBackend("production")
		setAddressesForAll(c, stagingName, c.AddBackend("staging"))
		setAddressesForAll(c, appHostName, production)
		n := c.AddNode()
		n.HTTP = searchingSite
		n.Start()
		keepBackends(c, 2*time.Second, "staging")
		failLookups(n.DNS, stagingName, dnstest.Response{Silent: true})
		keepBackends(c, 8*time.Second, "staging")
		failStagingDomain(c, dnstest.ServerFailure)
		reloadWithOtherResolverTimeout(n)
		keepBackends(c, 2*time.Second, "staging")

		n.Kill()
		n.Start()
		time.Sleep(2 * time.Second)
		n.MustRun("-s", "reload")
		if got := n.Get("/"); !strings.HasPrefix(got, "502") {
			c.T.Errorf("after a restart, a client gets %q", got)
		}
		failStagingDomain(c, dnstest.NameError)
		c.AwaitBackends("production")
	})
}

func TestNameIsFollowedBehindBrokenSearchDomain(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		failStagingDomain(c, dnstest.ServerFailure)
		setAddressesForAll(c, appHostName, c.AddBackend("a"))
		c.Start(searchingSite)
		keepBackends(c, 3*time.Second, "a")
		for _, n := range c.Nodes {
			n.Kill()
		}
		setAddressesForAll(c, appHostName, c.AddBackend("b"))
		c.Start(searchingSite)
		c.AwaitBackends("b")
	})
}

// This is how an Ingress reaches an ExternalName Service.
func TestNameInVariableStaysInFailingSearchDomain(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		setAddressesForAll(c, stagingName, c.AddBackend("staging"))
		setAddressesForAll(c, appHostName, c.AddBackend("production"))
		c.Start("resolver " + nodetest.NameServer + " search=staging.test,test; " +
			"server { listen 80; location / { set $name app:8080; proxy_pass http://$name; } }")
		c.Must(c.Nodes[0].CheckBackends("staging"))
		failStagingDomain(c, dnstest.ServerFailure)
		time.Sleep(2 * time.Second)
		check := func(when string) {
			for _, n := range c.Nodes {
				if got := n.Get("/"); !strings.HasPrefix(got, "502") {
					c.T.Errorf("%s, a client of %s gets %q", when, n, got)
				}
			}
		}
		check("after the failure")
		c.Nodes[0].Kill()
		c.Nodes[0].Start()
		check("after a restart")
		failStagingDomain(c, dnstest.NameError)
		c.AwaitBackends("production")
	})
}

// With other search domains, the nodes have servers but do not know their domain.
func TestServersOfUnknownDomainAreReplacedBehindBrokenSearchDomain(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{0, 2} {
		nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
			if nodes == 0 {
				c.AddNode()
			}
			failStagingDomain(c, dnstest.ServerFailure)
			setAddressesForAll(c, appHostName, c.AddBackend("a"))
			site := strings.Replace(searchingSite, "search=", "nxdomain=keep search=", 1)
			start := func(site string) {
				for _, n := range c.Nodes {
					n.HTTP = site
					n.Start()
				}
			}
			start(site)
			c.AwaitBackends("a")
			keepBackends(c, 3*time.Second, "a")
			for _, n := range c.Nodes {
				n.Kill()
			}
			setAddressesForAll(c, appHostName, c.AddBackend("b"))
			start(strings.Replace(site, "test,test;", "test,test,other.test;", 1))
			c.AwaitBackends("a")
			keepBackends(c, 5*time.Second, "a")
			c.AwaitBackends("b")
		})
	}
}
