package poolsync

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// setTargets sets the SRV records of app.example to the targets with some host numbers.
func setTargets(ns *dnstest.Server, hosts ...int) {
	var response dnstest.Response
	for _, host := range hosts {
		response.Records = append(response.Records, fmt.Sprintf("app.example. 1 IN SRV 0 1 9000 t%d.example.", host))
	}
	ns.On("app.example", "SRV", response)
}

func setTargetAddrs(ns *dnstest.Server, hosts ...int) {
	for _, host := range hosts {
		ns.SetHost(fmt.Sprintf("t%d.example", host), 1, fmt.Sprint(simnode.Subnet, host))
	}
}

func failTargets(ns *dnstest.Server, rcode int, hosts ...int) {
	for _, host := range hosts {
		ns.On(fmt.Sprintf("t%d.example", host), "A", dnstest.Response{Rcode: rcode})
	}
}

// keepPeers checks that the upstream "app" has some peers after the lookups have been repeated.
func (l *testNode) keepPeers(t *testing.T, want int) {
	t.Helper()
	for range 30 {
		time.Sleep(100 * time.Millisecond) // simulated
		if got := len(l.Balancer.PeersOf("app")); got != want {
			t.Fatalf("%d peers, want %d", got, want)
		}
	}
}

// upgrade replaces a node by one that gets its lookup results.
func (s *testCluster) upgrade(t *testing.T, old *testNode) *testNode {
	t.Helper()
	var saved bytes.Buffer
	if err := old.pools.SaveLookupResults(&saved); err != nil {
		t.Fatal(err)
	}
	old.Stop()
	s.savedLookups = saved.Bytes()
	return s.startNode(t, old.Index, old.Conf)
}

func (s *testCluster) standaloneConf(ns *dnstest.Server, resolverParams, server string) string {
	return fmt.Sprintf(`pid %[1]s/pid; data %[1]s/data; error_log stderr; events {} http { access_log off; resolver %s %s;
		upstream app { zone app 64k; server %s; } }`, s.Dir, ns.Addr, resolverParams, server)
}

func TestNewLookupsKeepServersOfFailingTargets(t *testing.T) {
	t.Parallel()
	for _, event := range []string{"upgrade", "restart", "reload"} {
		simulate(t, func(t *testing.T, s *testCluster) {
			ns := s.startNameServer(t)
			setTargets(ns, 11, 12, 13, 14)
			setTargetAddrs(ns, 11, 12, 13, 14)
			params := map[string]string{"restart": "nxdomain=keep"}[event] // which stores the answer
			n := s.startNode(t, 1, s.standaloneConf(ns, "ipv6=off "+params, "app.example service=. resolve"))
			n.keepPeers(t, 4)
			failTargets(ns, dnstest.ServerFailure, 12, 13, 14)
			switch event {
			case "upgrade":
				n = s.upgrade(t, s.upgrade(t, n))
			case "restart":
				n.Stop()
				n = s.startNode(t, 1, n.Conf)
			case "reload":
				queries := n.Balancer.DNSQueries()
				queries[0].Timeout++ // other resolver settings start the lookups afresh
				n.pools.SetDNSWatches(queries)
			}
			n.keepPeers(t, 4)

			setTargets(ns, 12, 13, 14) // no target resolves now
			n.awaitPeers(t, "12 13 14")
			setTargets(ns, 11, 12, 13)
			n.awaitPeers(t, "11 12 13")
			failTargets(ns, dnstest.NameError, 12)
			n.awaitPeers(t, "11 13")
			failTargets(ns, dnstest.ServerFailure, 12)
			n.keepPeers(t, 2)
		})
	}
}

func TestUpgradeKeepsServersOfFailingFamily(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		ns := s.startNameServer(t)
		ns.SetHost("app.example", 1, simnode.Subnet+"11", "2001:db8::1")
		n := s.startNode(t, 1, s.standaloneConf(ns, "", "app.example resolve"))
		n.keepPeers(t, 2)
		ns.On("app.example", "AAAA", dnstest.Response{Rcode: dnstest.ServerFailure})
		n = s.upgrade(t, n)
		n.keepPeers(t, 2)
		ns.On("app.example", "AAAA", dnstest.Response{})
		simnode.Eventually(t, "one peer", func() bool { return len(n.Balancer.PeersOf("app")) == 1 })
	})
}

// The nodes start without a memory of the failing targets. The last one has no leader, and relies on its own lookups.
func TestClusterKeepsServersOfFailingTargets(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	simulate(t, func(t *testing.T, s *testCluster) {
		ns := s.startNameServer(t)
		setTargets(ns, 11, 12, 13)
		setTargetAddrs(ns, 11, 12, 13)
		http := "resolver " + ns.Addr + " ipv6=off; upstream app { zone app 64k; server app.example service=. resolve; }"
		nodes := s.startThreeNodes(t, http)
		nodes[1].keepPeers(t, 3)
		failTargets(ns, dnstest.ServerFailure, 12, 13)
		for i := 1; i <= 3; i++ {
			nodes[i] = s.upgrade(t, nodes[i])
			nodes[i].keepPeers(t, 3)
		}
		s.savedLookups = nil
		late := s.startNode(t, 4, s.Conf(4, 3, http))
		late.awaitPeers(t, "11 12 13")
		setTargets(ns, 11, 12)
		late.awaitPeers(t, "11 12")

		for _, n := range nodes {
			n.Stop()
		}
		setTargetAddrs(ns, 14)
		setTargets(ns, 11, 12, 14)
		late.awaitPeers(t, "11 12 14")
	})
}

// A node whose answers are only slow has not abstained, so the wrong answer of another is not the only vote.
func TestSlowTargetsLeaveNoNodeTheOnlyVote(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		var nodes []*testNode
		var servers []*dnstest.Server
		for i := 1; i <= 3; i++ {
			ns := s.startNameServer(t)
			setTargets(ns, 11, 12)
			setTargetAddrs(ns, 11, 12)
			http := "resolver " + ns.Addr + " ipv6=off; upstream app { zone app 64k; server app.example service=. resolve; }"
			servers = append(servers, ns)
			nodes = append(nodes, s.startNode(t, i, s.Conf(i, 3, http)))
		}
		nodes[0].AwaitThreeMembers(t)
		for wrong := range servers {
			for _, ns := range servers {
				ns.On("t12.example", "A", dnstest.Response{Silent: true})
			}
			setTargetAddrs(servers[wrong], 12)
			time.Sleep(5 * time.Second) // simulated
			setTargets(servers[wrong], 11)
			for range 3 {
				nodes[0].keepPeers(t, 2)
			}
			for _, ns := range servers {
				setTargets(ns, 11, 12)
				setTargetAddrs(ns, 12)
			}
			time.Sleep(10 * time.Second)
		}
	})
}
