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

// readinessSite has the upstream "app" with the servers a and b, and passes /plain and the stream port 82 to a third server.
type readinessSite struct {
	*nodetest.Cluster
	a, b, plain *nodetest.Backend
	first       *nodetest.Node // the first holder of the virtual IP, or the standalone node
}

func runReadinessSite(t *testing.T, nodes int, location string, test func(s *readinessSite)) {
	t.Helper()
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		s := &readinessSite{Cluster: c, a: c.AddBackend("a"), b: c.AddBackend("b"), plain: c.AddBackend("plain")}
		http := fmt.Sprintf(`upstream app { zone app 64k; server %s fail_timeout=1h; server %s fail_timeout=1h; }
			server { listen 80; location / { proxy_pass http://app; %s } location /plain { proxy_pass http://%s; } }
			server { listen 81; location / { ready; } }`, s.a.Addr, s.b.Addr, location, s.plain.Addr)
		if nodes == 0 {
			s.first = c.AddNode()
			s.first.HTTP = http
			s.first.Start()
		} else {
			for _, n := range c.Nodes {
				n.MainConf = "stream { server { listen 82; proxy_pass " + s.plain.Addr + "; } }"
			}
			c.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
			c.Start(http)
			time.Sleep(8 * time.Second)
			s.first = c.Holder(nodetest.VirtualIP)
		}
		test(s)
	})
}

// sendRequests starts a request every second, without waiting for the previous one.
func (s *readinessSite) sendRequests(addr, path string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	clients.Go(func() {
		for ok := true; ok; ok = tick.Sleep(ctx, time.Second) {
			clients.Go(func() { s.Get(addr, path) })
		}
	})
	return func() {
		cancel()
		clients.Wait()
	}
}

func (s *readinessSite) readiness(n *nodetest.Node) string { return s.Get(n.Addr.String()+":81", "/") }

func (s *readinessSite) awaitReadiness(limit time.Duration, n *nodetest.Node, want string) {
	s.T.Helper()
	s.AwaitWithin(limit, n.Name+" is "+want, func() error {
		if got := s.readiness(n); !strings.HasSuffix(got, want) {
			return fmt.Errorf("it is %q", got)
		}
		return nil
	})
}

func (s *readinessSite) awaitMove(limit time.Duration, from ...*nodetest.Node) {
	s.T.Helper()
	s.AwaitWithin(limit, "the address moves", func() error {
		if holders := s.Holders(nodetest.VirtualIP); len(holders) != 1 || slices.Contains(from, holders[0]) {
			return fmt.Errorf("the holders are %v", holders)
		}
		return nil
	})
}

func (s *readinessSite) awaitOutput(want string, args ...string) {
	s.T.Helper()
	s.AwaitWithin(5*time.Second, want, func() error {
		if _, out := s.first.Run(args...); !strings.Contains(out, want) {
			return fmt.Errorf("the output is %s", out)
		}
		return nil
	})
}

func (s *readinessSite) checkNoneWithdrew() {
	s.T.Helper()
	for _, n := range s.Nodes {
		if strings.Contains(n.Log(), "leaves its traffic") {
			s.T.Fatalf("%s has given up its traffic", n)
		}
	}
}

var (
	noRouteToBackends   = simhost.Fault{Calls: simhost.Send, Port: 8080, Err: syscall.EHOSTUNREACH}
	blackHoleToBackends = simhost.Fault{Calls: simhost.Send, Port: 8080, Hang: true}
	acceptFailsOnPort80 = simhost.Fault{Calls: simhost.Accept, Port: 80, Err: syscall.EMFILE}
)

func TestReadinessFollowsService(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	const upstream, accept = "unable to reach an upstream", "unable to accept connections"
	for name, c := range map[string]struct {
		fault                      simhost.Fault
		port, path, location, want string
	}{
		"no route":      {fault: noRouteToBackends, path: "/", want: upstream},
		"black hole":    {fault: blackHoleToBackends, path: "/plain", want: upstream},
		"stream":        {fault: blackHoleToBackends, port: ":82", path: "/", want: upstream},
		"health checks": {fault: noRouteToBackends, path: "/", location: "health_check uri=/health;", want: upstream},
		"descriptors":   {fault: acceptFailsOnPort80, path: "/", want: accept},
	} {
		t.Run(name, func(t *testing.T) {
			runReadinessSite(t, 3, c.location, func(s *readinessSite) {
				s.first.Get(c.path) // leaves an idle connection
				repair := s.first.Inject(c.fault)
				defer s.sendRequests(nodetest.VirtualIP+c.port, c.path)()
				s.awaitMove(10*time.Second, s.first)
				s.first.MustRun("-s", "reload")
				time.Sleep(40 * time.Second)
				s.awaitReadiness(time.Second, s.first, c.want)
				s.awaitOutput(c.want, "status")
				s.awaitOutput(c.want, "cluster", "members")
				s.first.AwaitLog(c.want)
				repair()
				s.awaitReadiness(15*time.Second, s.first, "ready")
				s.Must(s.first.CheckBackends("a b"))
			})
		})
	}
}

func TestReadinessIgnoresSharedAndIncomparableFaults(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runReadinessSite(t, 2, "", func(s *readinessSite) {
		defer s.sendRequests(nodetest.VirtualIP, "/plain")()
		for _, outage := range []time.Duration{2 * time.Second, 9 * time.Second} {
			s.plain.Kill()
			time.Sleep(outage)
			s.plain.Start()
			time.Sleep(2 * time.Second)
			repair := s.plain.Machine.Inject(simhost.Fault{Calls: simhost.Traffic, Hang: true})
			time.Sleep(outage)
			repair()
		}
		time.Sleep(15 * time.Second)
		s.checkNoneWithdrew()
		defer s.sendRequests(nodetest.VirtualIP, "/")()
		time.Sleep(time.Minute) // both upstreams have about the same use
		standby := s.Others(s.first)[0]
		s.first.Inject(simhost.Fault{Calls: simhost.Send, Peer: s.plain.Machine, Hang: true})
		standby.Inject(simhost.Fault{Calls: simhost.Send, Peer: s.a.Machine, Hang: true})
		repair := standby.Inject(simhost.Fault{Calls: simhost.Send, Peer: s.b.Machine, Hang: true})
		time.Sleep(45 * time.Second)
		s.checkNoneWithdrew()
		repair()
		s.awaitMove(10*time.Second, s.first)
	})
}

func TestReadinessRanksServiceAboveTheLog(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runReadinessSite(t, 3, "", func(s *readinessSite) {
		outdated := s.Follower()
		outdated.Inject(simhost.Fault{Calls: simhost.Traffic, Protocol: "tcp", Port: nodetest.RaftPort, Hang: true})
		s.awaitReadiness(time.Minute, outdated, "out of sync with the cluster")
		for _, n := range s.Others(outdated) {
			n.Inject(noRouteToBackends)
		}
		defer s.sendRequests(nodetest.VirtualIP, "/")()
		s.awaitMove(15*time.Second, s.Others(outdated)...)
	})
}

func TestReadinessReturnsWhenOverloadSpreads(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runReadinessSite(t, 3, "", func(s *readinessSite) {
		overload := func(n *nodetest.Node) {
			for range 12 {
				conn, err := s.Clients.Dial(s.T.Context(), "tcp", n.Addr.String()+":82")
				s.Must(err)
				s.T.Cleanup(func() { conn.Close() })
			}
			n.Inject(acceptFailsOnPort80)
			n.Get("/") // times out
		}
		overload(s.first)
		s.awaitReadiness(time.Second, s.first, "unable to accept connections")
		overload(s.Others(s.first)[0])
		for _, n := range s.Nodes {
			s.awaitReadiness(time.Second, n, "ready")
		}
	})
}

func TestReadinessOfFlappingNodeIsDelayed(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runReadinessSite(t, 2, "", func(s *readinessSite) {
		defer s.sendRequests(s.first.Addr.String(), "/plain")()
		flap := func() {
			repair := s.first.Inject(noRouteToBackends)
			s.awaitReadiness(10*time.Second, s.first, "unable to reach an upstream")
			repair()
		}
		for _, delay := range []time.Duration{0, 30 * time.Second, time.Minute} {
			flap()
			repairedAt := time.Now()
			s.awaitReadiness(delay+5*time.Second, s.first, "ready")
			if took := time.Since(repairedAt); took < delay {
				s.T.Fatalf("ready after %v, want %v", took, delay)
			}
		}
		flap()
		s.awaitReadiness(5*time.Second, s.first, "waiting after repeated failures")
		s.Others(s.first)[0].Stop()
		s.awaitReadiness(3*time.Second, s.first, "ready")
	})
}

func TestRestartsDuringFaultCountNoFailures(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runReadinessSite(t, 3, "", func(s *readinessSite) {
		defer s.sendRequests(s.first.Addr.String(), "/plain")()
		repair := s.first.Inject(noRouteToBackends)
		s.awaitReadiness(10*time.Second, s.first, "unable to reach an upstream")
		for range 3 {
			s.first.Stop()
			time.Sleep(10 * time.Second)
			s.first.Start()
			s.awaitReadiness(15*time.Second, s.first, "unable to reach an upstream")
		}
		repair()
		s.awaitReadiness(10*time.Second, s.first, "ready")
	})
}

func TestReadinessNoticesRelapseWithoutClients(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runReadinessSite(t, 2, "", func(s *readinessSite) {
		stop := s.sendRequests(s.first.Addr.String(), "/plain")
		repair := s.first.Inject(noRouteToBackends)
		s.awaitReadiness(10*time.Second, s.first, "unable to reach an upstream")
		stop()
		repair()
		s.awaitReadiness(5*time.Second, s.first, "ready")
		time.Sleep(20 * time.Second)
		defer s.first.Inject(blackHoleToBackends)()
		s.awaitReadiness(5*time.Second, s.first, "unable to reach an upstream")
	})
}

func TestReadinessProblemsOfStandaloneNode(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runReadinessSite(t, 0, "", func(s *readinessSite) {
		defer s.sendRequests(s.first.Addr.String(), "/plain")()
		for want, fault := range map[string]simhost.Fault{"no server is reachable": blackHoleToBackends, "Too many open files": acceptFailsOnPort80} {
			repair := s.first.Inject(fault)
			time.Sleep(3 * time.Second)
			s.awaitOutput(want, "status")
			s.awaitReadiness(time.Second, s.first, "ready")
			repair()
			time.Sleep(5 * time.Second)
			s.first.MustRun("status")
		}
	})
}
