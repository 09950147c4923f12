package poolsync

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/simnode"
)

// awaitDNSProblem waits until the status of a node has a DNS problem with a text; for "", until it has none.
func awaitDNSProblem(t *testing.T, n *testNode, text string) {
	t.Helper()
	simnode.Eventually(t, "DNS problem "+text, func() bool {
		problems := n.pools.DNSProblems()
		return (text == "" && len(problems) == 0) || (text != "" && strings.Contains(strings.Join(problems, "\n"), text))
	})
}

// TestDNSFailover checks that the third node takes over when both resolving nodes lose DNS, and that every node's status
// reports the failure until it ends.
func TestDNSFailover(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		s.StartBackends(t, "one", "two")
		nodes, servers := startWithSeparateDNS(t, s, simnode.Subnet+"11")
		var failing []string
		for i, ns := range servers[:2] {
			ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.ServerFailure})
			failing = append(failing, nodes[i].Cluster.Config().Node)
		}
		slices.Sort(failing)
		servers[2].SetHost("app.example", 1, simnode.Subnet+"12")
		for _, n := range nodes {
			simnode.Eventually(t, "the new address on "+n.URL, func() bool { return n.Get(t) == "200 OK two" })
			awaitDNSProblem(t, n, "app: DNS lookup of app.example fails on "+strings.Join(failing, ", ")+": 2: Server failure")
		}
		for _, ns := range servers[:2] {
			ns.SetHost("app.example", 1, simnode.Subnet+"12")
		}
		for _, n := range nodes {
			awaitDNSProblem(t, n, "")
		}
		c := nodes[2].pools.coordinator
		simnode.Eventually(t, "the third node stops resolving", func() bool { return c.role(c.view(), appQuery(), queryHash(appQuery())) == roleNone })
	})
}

// TestPartialDNSAnswerIsFollowed checks that changes are followed while AAAA queries fail, and that a node without a
// cluster reports such a failure too.
func TestPartialDNSAnswerIsFollowed(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		s.StartBackends(t, "one", "two")
		ns := s.startNameServer(t)
		serve := func(addr string) {
			ns.SetHost("app.example", 1, addr)
			ns.On("app.example", "AAAA", dnstest.Response{Rcode: dnstest.ServerFailure})
		}
		ns.SetHost("app.example", 1, simnode.Subnet+"11")
		http := strings.Replace(resolvingUpstream(ns), " ipv6=off", "", 1)
		n := s.startNode(t, 1, s.Conf(1, 1, http))
		simnode.Eventually(t, "a committed answer", func() bool { _, ok := n.pools.coordinator.committedRecords(appQuery()); return ok })
		serve(simnode.Subnet + "11")
		awaitDNSProblem(t, n, "fails on n1")
		serve(simnode.Subnet + "12")
		simnode.Eventually(t, "the new address", func() bool { return n.Get(t) == "200 OK two" })

		single := s.startNode(t, 2, "pid "+s.Dir+"/pid2; error_log stderr; events {} http { "+http+" }")
		awaitDNSProblem(t, single, "app: DNS lookup of app.example fails: 2: Server failure")
	})
}
