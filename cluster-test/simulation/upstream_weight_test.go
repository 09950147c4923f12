package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/internal/tick"
)

// toolSite passes / to the upstream "app", and /tool to "tool". Its virtual IP prefers the first node.
type toolSite struct {
	readinessSite
	app, tool *nodetest.Backend
	stops     []func() // of the clients
}

func runToolSite(t *testing.T, nodes int, toolLines string, test func(s *toolSite)) {
	t.Helper()
	t.Parallel()
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		s := &toolSite{readinessSite: readinessSite{Cluster: c, first: c.Nodes[0]}, app: c.AddBackend("app"), tool: c.AddBackend("tool")}
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24 prefer=" + s.first.Name + ";"
		c.Start(fmt.Sprintf(`upstream app { server %s; } upstream tool { server %s; %s }
			server { listen 80; location / { proxy_pass http://app; } location /tool { proxy_pass http://tool; } }
			server { listen 81; location / { ready; } }`, s.app.Addr, s.tool.Addr, toolLines))
		time.Sleep(8 * time.Second)
		defer func() {
			for _, stop := range s.stops {
				stop()
			}
		}()
		test(s)
	})
}

// block makes a backend unreachable for some nodes.
func block(b *nodetest.Backend, nodes ...*nodetest.Node) (repair func()) {
	var repairs []func()
	for _, n := range nodes {
		repairs = append(repairs, n.Inject(simhost.Fault{Calls: simhost.Send, Peer: b.Machine, Err: syscall.EHOSTUNREACH}))
	}
	return func() {
		for _, repair := range repairs {
			repair()
		}
	}
}

// load sends requests at an interval until the test ends.
func (s *toolSite) load(addr, path string, interval time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	clients.Go(func() {
		for tick.Sleep(ctx, interval) {
			clients.Go(func() { s.Get(addr, path) })
		}
	})
	s.stops = append(s.stops, func() {
		cancel()
		clients.Wait()
	})
}

func (s *toolSite) checkNothingMoves(period time.Duration) {
	s.T.Helper()
	checkVIPStaysOn(s.Cluster, s.first, period)
	s.checkNoneWithdrew()
}

func (s *toolSite) awaitHolder(limit time.Duration, want *nodetest.Node) {
	s.T.Helper()
	s.awaitMove(limit, s.Others(want)...)
}

func TestUpstreamThatWasNeverReachedMovesNothing(t *testing.T) {
	testtier.Slow(t)
	for _, nodes := range []int{2, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			runToolSite(t, nodes, "", func(s *toolSite) {
				last := s.Nodes[nodes-1]
				block(s.tool, s.Others(last)...)
				for _, n := range s.Nodes {
					n.Get("/tool")
				}
				s.checkNothingMoves(50 * time.Second)
				if _, out := last.Run("status"); !strings.Contains(out, "notice: tool: node "+s.first.Name+" reaches no server") {
					t.Errorf("the status is:\n%s", out)
				}
				s.load(nodetest.VirtualIP, "/tool", 300*time.Millisecond) // a scanner
				s.checkNothingMoves(20 * time.Second)
			})
		})
	}
}

func TestFewRequestsBesideMuchUseMoveNothing(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 2, "", func(s *toolSite) {
		s.load(nodetest.VirtualIP, "/", 200*time.Millisecond)
		s.first.Get("/tool")
		time.Sleep(10 * time.Second)
		block(s.tool, s.first)
		for range 3 {
			s.first.Get("/tool")
		}
		s.checkNothingMoves(15 * time.Second)
		s.load(nodetest.VirtualIP, "/tool", 500*time.Millisecond)
		s.awaitMove(20*time.Second, s.first)
	})
}

func TestOneRequestCountsOnQuietSite(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 3, "", func(s *toolSite) {
		s.first.Get("/")
		time.Sleep(2 * time.Second)
		s.first.Quit() // it must remember what it has reached
		s.first.Start()
		s.awaitHolder(5*time.Second, s.first)
		block(s.app, s.first)
		s.first.Get("/")
		s.awaitMove(7*time.Second, s.first)
		checkVIPStaysOn(s.Cluster, s.Holder(nodetest.VirtualIP), 2*time.Minute)
	})
}

func TestNodeThatNeverReachedWhatOthersServeYields(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 2, "", func(s *toolSite) {
		block(s.app, s.first)
		for range 30 {
			s.Nodes[1].Get("/")
		}
		s.load(nodetest.VirtualIP, "/", time.Second)
		s.awaitMove(10*time.Second, s.first)
	})
}

func TestNodeThatReachesNothingYields(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 3, "", func(s *toolSite) {
		for _, n := range s.Nodes[:2] {
			n.Inject(blackHoleToBackends)
		}
		s.load(nodetest.VirtualIP, "/", time.Second)
		s.awaitHolder(20*time.Second, s.Nodes[2])
	})
}

func TestUnusedUpstreamPreventsNoFailover(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 2, "", func(s *toolSite) {
		block(s.tool, s.Nodes[1])
		s.first.Get("/tool")
		s.load(nodetest.VirtualIP, "/", time.Second)
		time.Sleep(3 * time.Second)
		block(s.app, s.first)
		s.awaitMove(10*time.Second, s.first)
		checkVIPStaysOn(s.Cluster, s.Nodes[1], 40*time.Second)
	})
}

func TestMinorUpstreamTakesNoMajorityOut(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 3, "", func(s *toolSite) {
		for _, n := range s.Nodes {
			s.load(n.Addr.String(), "/", 200*time.Millisecond)
			s.load(n.Addr.String(), "/tool", 2*time.Second)
		}
		time.Sleep(25 * time.Second)
		block(s.tool, s.first)
		repair := block(s.tool, s.Nodes[1])
		s.checkNothingMoves(20 * time.Second)
		repair()
		s.awaitMove(10*time.Second, s.first)
	})
}

func TestFailoverRequired(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 3, "failover required;", func(s *toolSite) {
		s.load(nodetest.VirtualIP, "/", 200*time.Millisecond)
		block(s.tool, s.Nodes[:2]...)
		s.first.Get("/tool")
		s.awaitHolder(10*time.Second, s.Nodes[2])
	})
}

func TestFailoverRequiredInStream(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 2, "", func(s *toolSite) {
		for _, n := range s.Nodes {
			n.MainConf = "stream { upstream db { server " + s.tool.Addr + "; failover required; } server { listen 82; proxy_pass db; } }"
			n.WriteConf()
			n.MustRun("-s", "reload")
		}
		time.Sleep(time.Second)
		block(s.tool, s.first)
		s.Get(nodetest.VirtualIP+":82", "/")
		s.awaitMove(10*time.Second, s.first)
	})
}

func TestFailoverOff(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 2, "failover off;", func(s *toolSite) {
		s.load(nodetest.VirtualIP, "/tool", time.Second)
		time.Sleep(5 * time.Second)
		block(s.tool, s.first)
		s.checkNothingMoves(20 * time.Second)
		block(s.app, s.first)
		s.load(nodetest.VirtualIP, "/", time.Second)
		s.awaitMove(15*time.Second, s.first)
		if probes := s.tool.Machine.ProbesReceived(); probes != 0 {
			t.Errorf("the upstream has received %d probes", probes)
		}
	})
}

func TestSuccessfulProbeIsNotRepeated(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 3, "", func(s *toolSite) {
		s.load(nodetest.VirtualIP, "/", time.Second)
		time.Sleep(3 * time.Second)
		block(s.app, s.first)
		s.awaitMove(10*time.Second, s.first)
		time.Sleep(140 * time.Second)
		s.awaitReadiness(time.Second, s.first, "unable to reach an upstream")
		if probes := s.app.Machine.ProbesReceived(); probes < 2 || probes > 16 {
			t.Errorf("two nodes have sent %d probes, want up to 8 each", probes)
		}
	})
}

func TestEarlierSuccessIsNoEvidenceInSharedOutage(t *testing.T) {
	testtier.Slow(t)
	outages := map[string]func(*toolSite){
		"refused": func(s *toolSite) { s.app.Kill() },
		"silent":  func(s *toolSite) { s.app.Machine.Inject(simhost.Fault{Calls: simhost.Send, Hang: true}) },
	}
	for name, begin := range outages {
		t.Run(name, func(t *testing.T) {
			runToolSite(t, 3, "", func(s *toolSite) {
				s.load(nodetest.VirtualIP, "/", time.Second)
				time.Sleep(3 * time.Second)
				block(s.app, s.first)
				s.awaitMove(10*time.Second, s.first)
				time.Sleep(15 * time.Second)
				begin(s)
				checkVIPStaysOn(s.Cluster, s.Holder(nodetest.VirtualIP), 20*time.Second)
			})
		})
	}
}

func TestAddressReturnsOnlyToNodeThatHasTestedItsUpstreams(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, absence := range map[string]struct{ begin, end func(*nodetest.Node) }{
		"restart": {(*nodetest.Node).Quit, (*nodetest.Node).Start},
		"drain":   {func(n *nodetest.Node) { n.MustRun("node", "drain") }, func(n *nodetest.Node) { n.MustRun("node", "up") }},
	} {
		t.Run(name, func(t *testing.T) {
			runToolSite(t, 3, "", func(s *toolSite) {
				s.load(nodetest.VirtualIP, "/", time.Second)
				time.Sleep(3 * time.Second)
				absence.begin(s.first)
				time.Sleep(20 * time.Second)
				holder := s.Holder(nodetest.VirtualIP)
				repair := block(s.app, s.first)
				absence.end(s.first)
				checkVIPStaysOn(s.Cluster, holder, 20*time.Second)
				repair()
				s.awaitMove(20*time.Second, holder)
			})
		})
	}
}

func TestImpairedHolderYieldsOnlyToNodeThatServes(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 3, "", func(s *toolSite) {
		s.load(nodetest.VirtualIP, "/", time.Second)
		repair := block(s.app, s.Others(s.first)...)
		time.Sleep(5 * time.Second)
		s.first.Inject(simhost.Fault{Calls: simhost.Traffic, Protocol: "tcp", Port: nodetest.RaftPort, Hang: true})
		checkVIPStaysOn(s.Cluster, s.first, time.Minute)
		repair()
		s.awaitMove(15*time.Second, s.first)
	})
}

func TestRepeatedFailureHasOneDelay(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runToolSite(t, 3, "", func(s *toolSite) {
		s.load(nodetest.VirtualIP, "/", time.Second)
		for range 2 {
			time.Sleep(10 * time.Second)
			repair := block(s.app, s.first)
			s.awaitMove(10*time.Second, s.first)
			repair()
			time.Sleep(2 * time.Second)
		}
		s.first.AwaitLog("it takes traffic in 30s")
		checkVIPStaysOn(s.Cluster, s.Holder(nodetest.VirtualIP), 27*time.Second)
		s.awaitHolder(4*time.Second, s.first)
		if strings.Contains(s.first.Log(), "waits 30s") {
			t.Error("the log announces a second wait")
		}
	})
}

// cutInnerNetwork separates a node of a pair from the other one, except for ARP.
func (s *toolSite) cutInnerNetwork() {
	for _, protocol := range []string{"tcp", "udp"} {
		s.first.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: s.Nodes[1].Machine, Protocol: protocol, Hang: true})
	}
}

func TestPairWithoutLinkFollowsTheServers(t *testing.T) {
	testtier.Slow(t)
	runToolSite(t, 2, "", func(s *toolSite) {
		standby := s.Nodes[1]
		block(s.tool, standby)
		s.load(nodetest.VirtualIP, "/", time.Second)
		time.Sleep(5 * time.Second)
		s.cutInnerNetwork()
		checkVIPStaysOn(s.Cluster, s.first, 15*time.Second)

		repair := block(s.app, s.Nodes...)
		checkVIPStaysOn(s.Cluster, s.first, 15*time.Second)
		repair()
		checkVIPStaysOn(s.Cluster, s.first, 15*time.Second)

		repair = s.first.Inject(blackHoleToBackends)
		s.awaitHolder(10*time.Second, standby)
		checkVIPStaysOn(s.Cluster, standby, time.Minute)
		repair()
		checkVIPStaysOn(s.Cluster, standby, 10*time.Second)
		block(s.app, standby)
		s.awaitHolder(10*time.Second, s.first)
	})
}

func TestHolderWithoutInnerNetworkYields(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runToolSite(t, 2, "", func(s *toolSite) {
		s.load(nodetest.VirtualIP, "/", time.Second)
		time.Sleep(3 * time.Second)
		s.cutInnerNetwork()
		s.first.Inject(blackHoleToBackends)
		s.awaitHolder(10*time.Second, s.Nodes[1])
		if got := s.Get(nodetest.VirtualIP, "/"); got != "app" {
			t.Errorf("clients get %q", got)
		}
	})
}

func TestOneServiceTakesNoMajorityOfReplicasOut(t *testing.T) {
	testtier.Slow(t)
	addService := func(s *statefulSet) { s.small = s.AddBackend("small") }
	runStatefulSet(t, func(s *statefulSet) {
		cut := []*nodetest.Node{s.pods[0], s.pods[1]}
		for _, n := range s.pods {
			if got := n.Get("/small"); got != "small" {
				t.Fatalf("%s responds with %q", n, got)
			}
		}
		block(s.small, cut...)
		for _, n := range slices.Repeat(cut, 10) {
			n.Get("/small")
		}
		s.expectReadyFor(40 * time.Second)

		block(s.backend, cut[0])
		cut[0].Get("/")
		s.AwaitWithin(10*time.Second, "the replica without any backend leaves", func() error {
			if isReplicaReady(cut[0]) || !isReplicaReady(cut[1]) {
				return fmt.Errorf("they are %q and %q", cut[0].Get("/healthz"), cut[1].Get("/healthz"))
			}
			return nil
		})
	}, addService)
}
