package simulation

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	secondVirtualIP = "10.77.0.251"
	addressLine     = "address " + nodetest.VirtualIP + "/24"
	missesApp       = "cannot reach upstream app (connect() to "
)

// successorSite has the upstreams "app" and "tool", with one server each.
type successorSite struct {
	*nodetest.Cluster
	app, tool *nodetest.Backend
}

// successorOptions configures a successorSite.
type successorOptions struct {
	nodes        int
	clusterLines string
	location     string // further directives for "app"
}

func runSuccessorSite(t *testing.T, o successorOptions, test func(s *successorSite)) {
	t.Helper()
	t.Parallel()
	nodetest.Run(t, o.nodes, func(c *nodetest.Cluster) {
		s := &successorSite{Cluster: c, app: c.AddBackend("app"), tool: c.AddBackend("tool")}
		for _, n := range c.Nodes {
			n.CloudHook()
			n.InstallHook("/usr/local/bin/notify", func(context.Context, []string) (string, error) { return "", nil })
		}
		c.ClusterLines = o.clusterLines
		c.Start(fmt.Sprintf(`upstream app { zone app 64k; server %s; } upstream tool { server %s; }
			server {
				listen 80;
				location / { proxy_pass http://app; %s }
				location /tool/ { proxy_pass http://tool; }
				location /ready { ready; }
			}`, s.app.Addr, s.tool.Addr, o.location))
		time.Sleep(8 * time.Second)
		test(s)
	})
}

// serve sends count requests for "app" to an address.
func (s *successorSite) serve(addr string, count int) {
	s.T.Helper()
	for range count {
		if got := s.Get(addr, "/"); got != "app" {
			s.T.Fatalf("%s responds with %q", addr, got)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// keepServing sends 20 requests a second to the virtual IP.
func (s *successorSite) keepServing() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var client sync.WaitGroup
	client.Go(func() {
		for tick.Sleep(ctx, 50*time.Millisecond) {
			s.Get(nodetest.VirtualIP, "/")
		}
	})
	return func() {
		cancel()
		client.Wait()
	}
}

func (s *successorSite) holderAndStandbys() (*nodetest.Node, []*nodetest.Node) {
	holder := s.Holder(nodetest.VirtualIP)
	return holder, s.Others(holder)
}

func dropPacketsTo(n *nodetest.Node, b *nodetest.Backend) (repair func()) {
	return n.Inject(simhost.Fault{Calls: simhost.Send, Peer: b.Machine, Hang: true})
}

func (s *successorSite) checkOutput(output string, want ...string) {
	s.T.Helper()
	for _, text := range want {
		if !strings.Contains(output, text) {
			s.T.Fatalf("the output lacks %q:\n%s", text, output)
		}
	}
}

func (s *successorSite) drainWithoutWarning(n *nodetest.Node) {
	s.T.Helper()
	if out := n.MustRun("node", "drain"); strings.Contains(out, "warning") {
		s.T.Fatalf("the drain of %s warns:\n%s", n, out)
	}
}

func TestNodeDrainFailsIfStandbyMissesUpstream(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, traffic := range map[string]func(s *successorSite) (stop func()){
		"busy": (*successorSite).keepServing,
		"quiet": func(s *successorSite) func() {
			s.serve(nodetest.VirtualIP, 6)
			return func() {}
		},
		"one request, and no upstream in reach": func(s *successorSite) func() {
			_, standbys := s.holderAndStandbys()
			s.serve(nodetest.VirtualIP, 1)
			return dropPacketsTo(standbys[0], s.tool)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSuccessorSite(t, successorOptions{nodes: 2, clusterLines: addressLine + ";"}, func(s *successorSite) {
				holder, standbys := s.holderAndStandbys()
				standby := standbys[0]
				repair := dropPacketsTo(standby, s.app)
				defer traffic(s)()
				time.Sleep(20 * time.Second)
				checkDrainFails(s.Cluster, holder, 5*time.Second, standby.Name+" "+missesApp+s.app.Addr+" timed out)")
				checkVIPStaysOn(s.Cluster, holder, 5*time.Second)

				start := time.Now()
				standby.MustRun("node", "drain", "--timeout", "0")
				if took := time.Since(start); took > time.Second {
					t.Errorf("the drain of a standby has taken %v", took)
				}
				checkDrainFails(s.Cluster, holder, 5*time.Second, "no other node is ready ("+standby.Name+" is draining)")
				standby.MustRun("node", "up")

				repair()
				time.Sleep(2 * time.Second)
				s.drainWithoutWarning(holder)
				s.serve(nodetest.VirtualIP, 1)
			})
		})
	}
}

func TestNodeDrainDoesNotRelyOnEarlierReport(t *testing.T) {
	testtier.Slow(t)
	runSuccessorSite(t, successorOptions{nodes: 2, clusterLines: addressLine + ";"}, func(s *successorSite) {
		holder, standbys := s.holderAndStandbys()
		s.serve(nodetest.VirtualIP, 100)
		holder.MustRun("cluster", "failover")
		dropPacketsTo(standbys[0], s.app)
		checkDrainFails(s.Cluster, holder, 5*time.Second, standbys[0].Name+" "+missesApp)
	})
}

func TestForcedDrainAndShutdownCheckNoUpstream(t *testing.T) {
	testtier.Slow(t)
	runSuccessorSite(t, successorOptions{nodes: 2, clusterLines: addressLine + " prefer=n1;"}, func(s *successorSite) {
		holder, standbys := s.holderAndStandbys()
		dropPacketsTo(standbys[0], s.app)
		s.serve(nodetest.VirtualIP, 100)
		holder.MustRun("node", "drain", "--force")
		checkVIPStaysOn(s.Cluster, standbys[0], time.Second)
		holder.MustRun("node", "up")
		time.Sleep(3 * time.Second)
		checkVIPStaysOn(s.Cluster, holder, time.Second)
		holder.Quit()
		time.Sleep(time.Second)
		checkVIPStaysOn(s.Cluster, standbys[0], time.Second)
	})
}

func TestNodeDrainAvoidsStandbyThatMissesUpstream(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runSuccessorSite(t, successorOptions{nodes: 3, clusterLines: addressLine + ";"}, func(s *successorSite) {
		holder, _ := s.holderAndStandbys()
		s.serve(nodetest.VirtualIP, 100)
		bad := s.nodeNamed(s.report(holder).Addresses[0].Next)
		dropPacketsTo(bad, s.app)
		time.Sleep(2 * time.Second)
		s.checkOutput(holder.MustRun("node", "drain"), "warning: node "+bad.Name+" "+missesApp, safeToStop)
		if strings.Contains(bad.Log(), " acquired: the virtual IP's previous holder, node \""+holder.Name+"\", is draining") {
			t.Fatalf("%s has taken the address", bad)
		}
		successor, _ := s.holderAndStandbys()
		checkDrainFails(s.Cluster, successor, 5*time.Second, bad.Name+" "+missesApp) // although it has served nobody yet
		s.serve(nodetest.VirtualIP, 1)
	})
}

func TestStandbyThatMissesUpstreamGetsNoShareDuringDrain(t *testing.T) {
	testtier.Slow(t)
	lines := addressLine + "; address " + secondVirtualIP + "/24;"
	runSuccessorSite(t, successorOptions{nodes: 3, clusterLines: lines}, func(s *successorSite) {
		holder, standbys := s.holderAndStandbys()
		good, bad := standbys[0], standbys[1]
		if s.Holder(secondVirtualIP) == bad {
			good, bad = bad, good
		}
		repair := dropPacketsTo(bad, s.app)
		s.serve(nodetest.VirtualIP, 100)
		holder.MustRun("node", "drain")
		holder.Quit()
		checkVIPStaysOn(s.Cluster, good, 90*time.Second)
		repair()
		time.Sleep(time.Minute)
		checkVIPStaysOn(s.Cluster, bad, time.Second)
	})
}

func TestNodeDrainAvoidsUnfitStandbyWhileTheOtherWaits(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for i, name := range []string{"second waits", "third waits"} {
		t.Run(name, func(t *testing.T) {
			runSuccessorSite(t, successorOptions{nodes: 3, clusterLines: addressLine + " prefer=n1;"}, func(s *successorSite) {
				holder := s.Nodes[0]
				waiting, bad := s.Nodes[1+i], s.Nodes[2-i]
				for range 3 {
					waiting.Kill()
					time.Sleep(4 * time.Second)
					waiting.Start()
					time.Sleep(3 * time.Second)
				}
				dropPacketsTo(bad, s.app)
				s.serve(nodetest.VirtualIP, 30)
				s.checkRow(holder, waiting, "standby", "yes", "waits until")
				if code, out := holder.Run("node", "drain"); code != 0 { // a hash of the node IDs decides between two that wait
					s.checkOutput(out, bad.Name+" would get it, but "+missesApp, waiting.Name+" waits until")
				}
				s.serve(nodetest.VirtualIP, 1)
			})
		})
	}
}

func TestParallelDrainsLeaveNodeThatReachesUpstream(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runSuccessorSite(t, successorOptions{nodes: 3, clusterLines: addressLine + ";"}, func(s *successorSite) {
		holder, standbys := s.holderAndStandbys()
		dropPacketsTo(standbys[1], s.app)
		s.serve(nodetest.VirtualIP, 100)
		var drains sync.WaitGroup
		drains.Go(func() { holder.Run("node", "drain") })
		time.Sleep(500 * time.Millisecond)
		standbys[0].Run("node", "drain")
		drains.Wait()
		s.serve(nodetest.VirtualIP, 1)
	})
}

func TestNodeDrainWarnsOfStandbyThatCannotTell(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, c := range map[string]struct{ addr, lines, location, want string }{
		"hook":       {addr: nodetest.VirtualIP, lines: addressLine + " prefer=n1 run=/usr/local/bin/notify;", want: "has yet to run the hook"},
		"cloud":      {addr: drainCloudIP, lines: "address " + drainCloudIP + " prefer=n1 mode=cloud run=/usr/local/bin/move-address;", want: "hook"},
		"proxy_bind": {addr: nodetest.VirtualIP, lines: addressLine + " prefer=n1;", location: "proxy_bind " + nodetest.VirtualIP + ";", want: "cannot tell"},
	} {
		t.Run(name, func(t *testing.T) {
			runSuccessorSite(t, successorOptions{nodes: 2, clusterLines: c.lines, location: c.location}, func(s *successorSite) {
				holder, standby := s.Nodes[0], s.Nodes[1]
				if c.location == "" {
					dropPacketsTo(standby, s.app)
				}
				s.serve(c.addr, 100)
				s.checkRow(holder, standby, "next", "unknown", c.want)
				s.checkOutput(holder.MustRun("node", "drain"), "warning: node "+standby.Name, "upstream app", c.want)
			})
		})
	}
}

func TestNodeDrainIgnoresSharedOutage(t *testing.T) {
	testtier.Slow(t)
	runSuccessorSite(t, successorOptions{nodes: 2, clusterLines: addressLine + ";"}, func(s *successorSite) {
		holder, standbys := s.holderAndStandbys()
		s.serve(nodetest.VirtualIP, 100)
		s.app.Machine.Inject(simhost.Fault{Calls: simhost.Traffic, Hang: true})
		s.checkRow(holder, standbys[0], "next", "yes", "")
		s.drainWithoutWarning(holder)
	})
}

func TestNodeDrainIgnoresToolOfOneNode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, requests := range map[string]int{"quiet": 0, "busy": 300} {
		t.Run(name, func(t *testing.T) {
			runSuccessorSite(t, successorOptions{nodes: 3, clusterLines: addressLine + " prefer=n1;"}, func(s *successorSite) {
				holder, standbys := s.holderAndStandbys()
				s.serve(nodetest.VirtualIP, requests)
				for _, n := range standbys {
					n.Inject(simhost.Fault{Calls: simhost.Send, Peer: s.tool.Machine, Err: noRouteToBackends.Err})
					n.Get("/tool/")
				}
				if requests > 0 {
					holder.Get("/tool/")
				}
				time.Sleep(15 * time.Second)
				out := holder.MustRun("node", "drain")
				if requests > 0 {
					s.checkOutput(out, "cannot reach the rarely used upstream tool")
				}
				s.serve(nodetest.VirtualIP, 1)
			})
		})
	}
}

func TestNodeDrainChecksUpstreamsWithoutVirtualIP(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for kind, lines := range map[string]string{"dns": "dns 0.0.0.0:5353 zone=lb.example.com;", "readiness": ""} {
		t.Run(kind, func(t *testing.T) {
			runSuccessorSite(t, successorOptions{nodes: 2, clusterLines: lines}, func(s *successorSite) {
				good, bad := s.Nodes[0], s.Nodes[1]
				dropPacketsTo(bad, s.app)
				s.serve(good.Addr.String(), 100)
				s.checkOutput(good.MustRun("cluster", "failover"), "\n"+kind+" ")
				s.checkRow(bad, bad, "holder", "no", missesApp)
				s.checkRow(bad, good, "holder", "yes", "is ready")
				checkDrainFails(s.Cluster, good, 5*time.Second, bad.Name+" "+missesApp)
				s.drainWithoutWarning(bad)
			})
		})
	}
}

func TestNodeThatWaitsAfterFailuresIsSuccessor(t *testing.T) {
	testtier.Slow(t)
	runSuccessorSite(t, successorOptions{nodes: 2, clusterLines: addressLine + ";", location: "health_check uri=/health interval=1s;"}, func(s *successorSite) {
		holder, standbys := s.holderAndStandbys()
		standby := standbys[0]
		defer s.keepServing()()
		awaitResponse := func(want string) {
			awaitCondition(s.Cluster, want, func() bool {
				standby.Get("/")
				return strings.HasSuffix(strings.TrimSpace(standby.Get("/ready")), want)
			})
		}
		for _, afterRepair := range []string{"ready", "waiting after repeated failures"} {
			repair := standby.Inject(noRouteToBackends)
			awaitResponse("unable to reach an upstream")
			repair()
			awaitResponse(afterRepair)
			time.Sleep(time.Second)
		}
		s.checkRow(holder, standby, "next", "yes", "waits until")
		s.checkOutput(standby.MustRun("node", "up"), "still takes no traffic", "addresses move back to it in")
		s.drainWithoutWarning(holder)
		checkVIPStaysOn(s.Cluster, standby, time.Second)
	})
}

func TestNodeUpReportsThatNodeTakesNoTraffic(t *testing.T) {
	testtier.Slow(t)
	runSuccessorSite(t, successorOptions{nodes: 3, clusterLines: addressLine + ";", location: "health_check uri=/health;"}, func(s *successorSite) {
		const returned = "node returned to service\n"
		n, _ := s.holderAndStandbys()
		defer s.keepServing()()
		time.Sleep(3 * time.Second)
		n.MustRun("node", "drain")
		if out := n.MustRun("node", "up"); out != returned {
			t.Errorf("a healthy node prints %q", out)
		}
		n.MustRun("node", "drain")
		n.Inject(noRouteToBackends)
		time.Sleep(40 * time.Second)
		out := n.MustRun("node", "up")
		if strings.Contains(out, returned) {
			t.Errorf("the node is %q, but the command prints %q", n.Get("/ready"), out)
		}
		s.checkOutput(out, "still takes no traffic: it is unable to reach an upstream", s.app.Addr)
		s.checkOutput(n.MustRun("node", "up", "-o", "json"), `"not_ready_reason": "is unable to reach an upstream`)
	})
}
