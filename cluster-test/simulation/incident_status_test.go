package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

// startWithFaultyServer starts nodes with two servers. One passes every tenth request to fault.
func startWithFaultyServer(c *nodetest.Cluster, fault func(http.ResponseWriter)) (addr string) {
	machine := c.Network.AddMachine()
	addr = machine.Addr.String() + ":8080"
	l, err := machine.NewProcess().Listen("tcp", addr)
	c.Must(err)
	var requests atomic.Int64
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { //nolint:errcheck // it ends with the machine
		if requests.Add(1)%10 == 0 {
			fault(w)
		}
	}))
	c.Start("upstream app { server " + addr + " max_fails=0; " + addServerLines(c, "good") + " keepalive 4; }" + nodetest.ProxyToApp)
	return addr
}

func checkMatch(c *nodetest.Cluster, text, pattern string) {
	c.T.Helper()
	if !regexp.MustCompile(pattern).MatchString(text) {
		c.T.Errorf("no match for %s in:\n%s", pattern, text)
	}
}

func awaitErrorLevelLog(c *nodetest.Cluster, n *nodetest.Node, pattern string) {
	c.T.Helper()
	line := regexp.MustCompile(`\[error\] .*` + pattern)
	c.Await(n.Name+" to log "+pattern, func() error {
		if !line.MatchString(n.Log()) {
			return errors.New("no such line")
		}
		return nil
	})
}

// No node has enough errors alone, and only the oversized header gives clients a 5xx response.
func TestStatusNamesServerThatFailsMoreThanItsPeer(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(http.ResponseWriter){
		"closed connection": func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		"oversized header":  func(w http.ResponseWriter) { w.Header().Set("Set-Cookie", strings.Repeat("x", 20<<10)) },
		"truncated body":    func(w http.ResponseWriter) { w.Header().Set("Content-Length", "10") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 3, func(c *nodetest.Cluster) {
				var faults atomic.Uint64
				addr := startWithFaultyServer(c, func(w http.ResponseWriter) {
					faults.Add(1)
					fault(w)
				})
				user := c.NewUser()
				defer user.Close()
				for i, n := range c.Nodes[:2] {
					for sent := 0; faults.Load() < uint64(8*(i+1)) && sent < 1000; sent++ {
						user.Get(n.Addr.String(), "/")
					}
				}
				for _, n := range c.Nodes[:2] {
					awaitErrorLevelLog(c, n, `health problem began \(server_errors, warning\): app: `+addr)
				}
				idle := c.Nodes[2]
				_, status := idle.Run("status")
				checkMatch(c, status, `(?s)`+addr+` fails far more often than its peers: \S+ \(16 of 16\d\).*weir requests --upstream app`)

				awaitTextInStatus(c, idle, ": healthy")
				awaitErrorLevelLog(c, c.Nodes[1], `health problem ended \(server_errors`)
				checkMatch(c, idle.MustRun("status"), "notice: app: "+addr+" recently failed")
				checkMatch(c, idle.MustRun("events", "--upstream", "app"), `^TIME.*\n.*resolved: app: .*\n.* server +warning .*\n$`)
				got, err := monitor.ServerErrorsEndpoint.Call(c.T.Context(), idle.Client(), admin.Params{"range": "1h", "upstream": "app"})
				if err != nil || len(got.Servers) != 1 || fmt.Sprint(got.Servers[0].Server, " ", got.Servers[0].Total) != addr+" 16" {
					c.T.Errorf("got the history %+v, %v", got, err)
				}
			})
		})
	}
}

func TestStatusNoticesServerWithSlowPath(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		addr := startWithFaultyServer(c, func(http.ResponseWriter) { time.Sleep(1500 * time.Millisecond) })
		for range 160 {
			c.Nodes[0].Get("/")
		}
		checkMatch(c, c.Nodes[0].MustRun("status"), "notice: app: "+addr+` is far slower .* took over 1s.*\n.*weir requests --upstream app`)
	})
}

func TestStatusReportsUpstreamAtItsLimits(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]string{
		"":                       "app: requests are rejected: all working servers are at max_conns",
		"zone app 64k sync;":     "app: requests are rejected: all working servers are at max_conns",
		"queue 1;":               "app: requests are rejected: its queue is full",
		"queue 5 timeout=100ms;": "app: requests are rejected: they time out in its queue",
		"queue 5;":               "notice: app: no server is free",
	} {
		nodetest.Run(t, 2, func(c *nodetest.Cluster) {
			c.Start("upstream app { server " + c.AddBackend("a").Addr + " max_conns=1; " + settings + " }" + nodetest.ProxyToApp)
			var clients sync.WaitGroup
			for range 3 {
				clients.Go(func() { c.Nodes[0].Get("/slow?600ms") })
			}
			clients.Wait()
			awaitTextInStatus(c, c.Nodes[1], want)
			awaitTextInStatus(c, c.Nodes[1], ": healthy\nnodes: ")
		})
	}
}

func TestProblemsAreLoggedWithoutQuery(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start("upstream app { " + addServerLines(c, "a") + " }" + nodetest.ProxyToApp)
		leader := c.Leader()
		follower := c.Follower()
		time.Sleep(10 * time.Second) // the problems of a start are not logged
		repair := follower.Inject(simhost.Fault{Calls: simhost.Traffic, Protocol: "tcp", Port: nodetest.GossipPort + 1, Hang: true})
		awaitErrorLevelLog(c, follower, `health problem began \(node_impaired`)
		awaitErrorLevelLog(c, leader, `health problem began \(out_of_sync`)
		repair()
		awaitErrorLevelLog(c, follower, `health problem ended \(node_impaired`)
		awaitErrorLevelLog(c, leader, `health problem ended \(out_of_sync`)

		leader = c.Leader()
		leader.Unplug()
		for _, n := range c.Others(leader) {
			awaitErrorLevelLog(c, n, "health problem began .* node "+leader.Name+" is unreachable")
			awaitErrorLevelLog(c, n, "is the leader, in place of node "+leader.Name)
		}
	})
}

func TestEventsShowEachDiscoveryChangeOnce(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		a := c.AddBackend("a")
		b := c.AddBackend("b")
		startWithSRVTargets(c, a)
		c.AwaitBackends("a")
		followed := make(chan string, 1)
		go func() {
			code, out := c.Nodes[0].Run("events", "-f", "--kind", "discovery")
			followed <- fmt.Sprint(out, "exit ", code)
		}()
		c.SetSRV(appSRVName, a, b)
		c.AwaitBackends("a b")
		c.SetSRV(appSRVName, b)
		c.AwaitBackends("b")
		added := "app: " + b.Addr + " was added by the lookup of app.test\n"
		removed := "app: " + a.Addr + " was removed by the lookup of app.test\n"
		n := c.Nodes[1]
		checkMatch(c, n.MustRun("events", "--kind", "discovery"), "^TIME.*\n.* n1,n2,n3 +"+removed+".* n1,n2,n3 +"+added+"$")
		checkMatch(c, n.MustRun("events", "--search", "ADDED", "--since", "7d"), "^TIME.*\n.*"+added+"$")
		checkMatch(c, n.MustRun("events", "--upstream", "ap"), "^no matching events")
		checkMatch(c, n.MustRun("events", "--limit", "1"), "^TIME.*\n.*\nweir: older events match too")
		for _, option := range []string{"--kind", "--since", "--limit"} {
			if code, out := n.Run("events", option, "x"); code != 2 {
				c.T.Errorf("%s x: exit code %d: %s", option, code, out)
			}
		}
		time.Sleep(2 * time.Second) // for the next poll
		for _, n := range c.Nodes {
			n.Stop()
		}
		checkMatch(c, <-followed, "^.*"+added+".*"+removed+"(weir: .*\n)+exit 3$")
	})
}

func TestMembersShowTheirBuilds(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		c.Start("")
		checkMatch(c, c.Nodes[0].MustRun("cluster", "members"), `VERSION +BUILD\n(.* test +\w\S+\n){2}$`)
	})
}

func TestSurvivorsLogThatVirtualIPHasMoved(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
		startStickyApp(c, stickyByCookie)
		time.Sleep(15 * time.Second)
		first := c.Holder(nodetest.VirtualIP)
		first.Unplug()
		others := c.Others(first)
		for _, n := range others {
			awaitErrorLevelLog(c, n, "virtual IP "+nodetest.VirtualIP+".* to node ("+others[0].Name+"|"+others[1].Name+")")
		}
	})
}

func TestGracefulShutdownLogsNoError(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MainConf = "shutdown_delay 3s;"
		startStickyApp(c, stickyByCookie)
		time.Sleep(10 * time.Second)
		n.Quit()
		if strings.Contains(n.Log(), "[error]") {
			c.T.Error("the log has an error")
		}
	})
}

// An election gets a few seconds before it is a problem, but a node that hears nobody need not wait for one.
func TestCutOffNodeReportsLostQuorumAtOnce(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start("")
		time.Sleep(time.Minute)
		n := c.Others(c.Leader())[0]
		silence(n)
		time.Sleep(3900 * time.Millisecond)
		if !strings.Contains(n.Log(), "health problem began (no_quorum") {
			c.T.Error("the node has not reported it")
		}
	})
}
