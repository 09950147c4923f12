package poolsync

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/simnode"
)

// startNameServer starts a name server on a new machine.
func (s *testCluster) startNameServer(t *testing.T) *dnstest.Server {
	t.Helper()
	m := s.Network.AddMachine()
	tcp := simnode.ListenTCP(t, m, 53)
	udp, err := m.NewProcess().ListenPacket("udp", tcp.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return dnstest.Serve(t, udp, tcp)
}

// resolvingUpstream returns an upstream that resolves app.example through ns.
func resolvingUpstream(ns *dnstest.Server) string {
	return "resolver " + ns.Addr + " valid=1s ipv6=off; upstream app { zone app 64k; server app.example:9000 resolve; }"
}

func appQuery() state.DNSQuery {
	return state.DNSQuery{Upstream: "app", Question: config.Question{Host: "app.example"}}
}

// All nodes get the same servers for a name that only two resolve, even after the primary resolver stops.
func TestClusterSharesDNSAnswers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		ns := s.startNameServer(t)
		s.StartBackends(t, "one", "two")
		ns.SetHost("app.example", 1, simnode.Subnet+"11")
		var nodes []*testNode
		for i := range 3 {
			nodes = append(nodes, s.startNode(t, i+1, s.Conf(i+1, 3, resolvingUpstream(ns))))
		}
		all := func(want string, nodes []*testNode) {
			t.Helper()
			for _, l := range nodes {
				simnode.Eventually(t, want+" on "+l.URL, func() bool { return l.Get(t) == want })
			}
		}
		all("200 OK one", nodes)
		name := appQuery()
		for _, l := range nodes {
			simnode.Eventually(t, "a committed answer", func() bool { _, ok := l.pools.coordinator.committedRecords(name); return ok })
		}
		querying := func() (list []int) {
			for i, l := range nodes {
				if c := l.pools.coordinator; c.role(c.view(), name, queryHash(name))&rolePerformLookup != 0 {
					list = append(list, i)
				}
			}
			return list
		}
		simnode.Eventually(t, "two nodes that query DNS", func() bool { return len(querying()) == 2 })
		ns.SetHost("app.example", 1, simnode.Subnet+"12")
		all("200 OK two", nodes)

		first, _ := chooseResolverNodes(queryHash(name), nodes[0].pools.coordinator.aliveNodeIDs())
		i := slices.IndexFunc(nodes, func(l *testNode) bool { return string(l.Cluster.SelfID()) == first })
		nodes[i].Stop()
		rest := slices.Delete(slices.Clone(nodes), i, i+1)
		ns.SetHost("app.example", 1, simnode.Subnet+"11")
		all("200 OK one", rest)
	})
}

// startWithSeparateDNS starts three nodes, each with its own name server. It returns them by role: primary resolver,
// secondary, neither.
func startWithSeparateDNS(t *testing.T, s *testCluster, addrs ...string) (nodes []*testNode, servers []*dnstest.Server) {
	t.Helper()
	for i := range 3 {
		ns := s.startNameServer(t)
		ns.SetHost("app.example", 1, addrs...)
		servers = append(servers, ns)
		nodes = append(nodes, s.startNode(t, i+1, s.Conf(i+1, 3, resolvingUpstream(ns))))
	}
	for _, l := range nodes {
		simnode.Eventually(t, "a committed answer", func() bool {
			_, ok := l.pools.coordinator.committedRecords(appQuery())
			return ok && l.NumAlive() == 3 && l.Cluster.NumKnownNodes() == 3 // until then, no confirmation is needed
		})
	}
	first, second := chooseResolverNodes(queryHash(appQuery()), nodes[0].pools.coordinator.aliveNodeIDs())
	at := func(id string) int {
		return slices.IndexFunc(nodes, func(l *testNode) bool { return string(l.Cluster.SelfID()) == id })
	}
	order := []int{at(first), at(second), 3 - at(first) - at(second)}
	var sorted []*testNode
	var sortedServers []*dnstest.Server
	for _, i := range order {
		sorted = append(sorted, nodes[i])
		sortedServers = append(sortedServers, servers[i])
	}
	return sorted, sortedServers
}

// A node without a leader eventually resolves names by itself, and returns to the committed answer when there is one.
func TestDNSWithoutLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		s.StartBackends(t, "one", "two")
		nodes, servers := startWithSeparateDNS(t, s, simnode.Subnet+"11")
		idle := nodes[2]
		ns := servers[2]
		ns.SetHost("app.example", 1, simnode.Subnet+"12")
		if got := idle.Get(t); got != "200 OK one" {
			t.Errorf("with a leader: %s", got)
		}
		c := idle.pools.coordinator
		c.mu.Lock()
		c.leaderlessTimeout = 500 * time.Millisecond
		c.mu.Unlock()
		for _, l := range nodes[:2] {
			l.Stop()
		}
		simnode.Eventually(t, "its own answer", func() bool { return idle.Get(t) == "200 OK two" })
		for _, l := range nodes[:2] {
			s.startNode(t, l.Index, l.Conf)
		}
		simnode.Eventually(t, "the committed answer", func() bool {
			return idle.Get(t) == "200 OK one" && c.role(c.view(), appQuery(), queryHash(appQuery()))&roleUseLocalResult == 0
		})
	})
}

// The secondary resolver and the third node outvote a primary resolver with an outdated answer.
func TestStalePrimaryResolverIsOutvoted(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		nodes, servers := startWithSeparateDNS(t, s, simnode.Subnet+"11", simnode.Subnet+"12", simnode.Subnet+"13")
		for _, ns := range servers[1:] {
			ns.SetHost("app.example", 1, simnode.Subnet+"14")
		}
		for _, n := range nodes {
			n.awaitPeers(t, "14")
		}
	})
}

// awaitPeers waits until the peers of the upstream "app" have the given host numbers.
func (l *testNode) awaitPeers(t *testing.T, want string) {
	t.Helper()
	simnode.Eventually(t, "the peers "+want, func() bool {
		var hosts []string
		for _, p := range l.Balancer.PeersOf("app") {
			hosts = append(hosts, fmt.Sprint(p.Addr.AddrPort.Addr().As4()[3]))
		}
		return strings.Join(hosts, " ") == want
	})
}

func TestStandaloneRestartKeepsDiscoveredServers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		ns := s.startNameServer(t)
		conf := fmt.Sprintf(`pid %[1]s/pid; data %[1]s/data; error_log stderr; events {} http { access_log off; resolver %[2]s ipv6=off nxdomain=keep;
		upstream app { zone app 64k; server app.example resolve; sticky cookie srv; drain_removed 1h; } }`, s.Dir, ns.Addr)
		ns.SetHost("app.example", 1, simnode.Subnet+"11")
		n := s.startNode(t, 1, conf)
		n.awaitPeers(t, "11")
		ns.SetHost("app.example", 1, simnode.Subnet+"12")
		n.awaitPeers(t, "12 11")
		removed := n.Balancer.RemovedServers("app", appQuery().Question)
		simnode.Eventually(t, "the stored servers", func() bool {
			stored, _ := n.pools.endpoints.get(appQuery())
			return len(stored) == 1 && stored[0].Addrs[0].String() == simnode.Subnet+"12" && len(n.pools.removedServerWrites()) == 0
		})
		n.Stop()

		ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.NameError})
		n = s.startNode(t, 1, conf)
		awaitDNSProblem(t, n, "Host not found")
		n.awaitPeers(t, "12 11")
		n.Stop()

		ns.SetHost("app.example", 1, simnode.Subnet+"13")
		n = s.startNode(t, 1, conf)
		n.awaitPeers(t, "13 11") // the node cannot know when 12 was removed
		if got := n.Balancer.RemovedServers("app", appQuery().Question); !slices.Equal(got, removed) {
			t.Errorf("removed servers: %v, want %v", got, removed)
		}
	})
}

func TestStandaloneNodeWithDrainRemovedStartsWithItsLastAnswer(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		ns := s.startNameServer(t)
		conf := fmt.Sprintf(`pid %[1]s/pid; data %[1]s/data; error_log stderr; events {} http { access_log off; resolver %[2]s ipv6=off;
		upstream app { zone app 64k; server app.example resolve; sticky cookie srv; drain_removed 1h; } }`, s.Dir, ns.Addr)
		ns.SetHost("app.example", 1, simnode.Subnet+"11")
		n := s.startNode(t, 1, conf)
		simnode.Eventually(t, "the stored servers", func() bool {
			stored, _ := n.pools.endpoints.get(appQuery())
			return len(stored) == 1
		})
		n.Stop()

		ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.ServerFailure})
		s.startNode(t, 1, conf).awaitPeers(t, "11")
	})
}

func TestStandaloneNodeReportsFlapping(t *testing.T) {
	t.Parallel()
	pools := New(Options{Resolver: discovery.New()})
	watch := &queryWatch{}
	pools.watches = map[state.DNSQuery]*queryWatch{appQuery(): watch}
	for i := range 8 {
		pools.onLookupUpdate(watch, discovery.WatchUpdate{Records: numberedRecords(1 + i%2)})
	}
	if got := fmt.Sprint(pools.DNSProblems()); !strings.Contains(got, "app.example keeps changing: ") {
		t.Errorf("problems: %s", got)
	}
	watch.query.DrainsRemoved = true
	if got := pools.DNSProblems(); got != nil {
		t.Errorf("with drain_removed: %s", got)
	}
}

func TestImpairedNodeDoesNotResolveForTheCluster(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		setMissing := s.SimulateMissingVersion()
		s.StartBackends(t, "one", "two")
		nodes, servers := startWithSeparateDNS(t, s, simnode.Subnet+"11")
		setMissing(nodes[0].Node, true)
		for _, ns := range servers[1:] {
			ns.SetHost("app.example", 1, simnode.Subnet+"12")
		}
		for _, n := range nodes {
			simnode.Eventually(t, "the answer of the other nodes", func() bool { return n.Get(t) == "200 OK two" })
		}
	})
}
