package scenarios

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/monitor"
)

const (
	nodeAS         = 4200000001
	maxWithdrawal  = time.Second
	routerHoldTime = 3 * time.Second
)

func startBGPCluster(t *testing.T, holdTime time.Duration) *routedCluster {
	return newRoutedCluster(t).startWithBGP(holdTime)
}

func (c *routedCluster) startWithBGP(holdTime time.Duration) *routedCluster {
	for i, n := range c.Nodes {
		n.MainConf += fmt.Sprintf("bgp { local_as %d; hold_time %v; announce %s; neighbor %s as=%d; }\n",
			uint32(nodeAS), holdTime, routedAddr, gatewayOf(i+1), harness.RouterAS)
	}
	c.router.StartBIRD(harness.PeerWith(nodeAS, c.Nodes...))
	c.start()
	c.awaitRoute(c.Nodes...)
	c.AwaitHealthy()
	c.startVisitors()
	c.awaitTraffic(c.Nodes...)
	return c
}

func (c *routedCluster) routeLeadsTo(nodes ...*harness.Node) func() error {
	return func() error { return c.router.CheckRoute(routedAddr, nodes...) }
}

func (c *routedCluster) awaitRoute(nodes ...*harness.Node) {
	c.T.Helper()
	c.Await("the route", c.routeLeadsTo(nodes...))
}

// routeLoss matches the lines of BIRD's log about a withdrawn route or a lost session.
var routeLoss = regexp.MustCompile(`.*(> removed|State changed to (stop|down)).*`)

// checkRouteStays checks that the router loses no route while do runs.
func (c *routedCluster) checkRouteStays(what string, do func()) {
	c.T.Helper()
	before := len(c.router.BIRDLog())
	do()
	if lost := routeLoss.FindAllString(c.router.BIRDLog()[before:], -1); lost != nil {
		c.DumpLogs()
		c.T.Errorf("%s: %q", what, lost)
	}
}

// TestBGPFailover checks how soon the router stops sending clients to a node that cannot serve them.
func TestBGPFailover(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	c := startBGPCluster(t, routerHoldTime)
	n := c.Nodes[0]
	isGone := c.routeLeadsTo(c.others(n)...)
	restore := func(do func()) {
		t.Helper()
		c.awaitTraffic(c.others(n)...)
		do()
		c.awaitRoute(c.Nodes...)
		c.awaitTraffic(c.Nodes...)
	}

	c.checkTime("withdrawal after a drain", maxWithdrawal, func() { n.CLI("node", "drain", "--timeout", "0") }, isGone)
	n.AwaitOutput("announcing nothing; the node is draining", "cluster", "status")
	if routeLoss.FindString(c.router.BIRDLog()) == "" {
		t.Errorf("routeLoss does not match BIRD's log:\n%s", c.router.BIRDLog())
	}
	restore(func() { n.CLI("node", "up") })

	c.checkTime("withdrawal after a crash", maxWithdrawal, n.Kill, isGone)
	restore(n.Start)

	c.checkTime("withdrawal at a shutdown", maxWithdrawal, func() { n.Signal(syscall.SIGQUIT) }, isGone)
	n.Quit()
	restore(n.Start)

	// BIRD's hold timer runs from the last KEEPALIVE, and the route must then reach the kernel.
	const slack = 300 * time.Millisecond
	c.checkTime("withdrawal after a cut link", routerHoldTime+slack, n.Host.Unplug, isGone)
	restore(n.Host.Replug)
	c.awaitText(n, "/metrics", `weir_bgp_session_last_error_timestamp_seconds{neighbor="`+gatewayOf(1)+`",reason=`)

	c.checkTime("withdrawal after a freeze", routerHoldTime+slack, n.Freeze, isGone)
	restore(n.Thaw)
	c.AwaitHealthy()
}

// TestBGPRouteStays checks the events that must not withdraw a route.
func TestBGPRouteStays(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	c := startBGPCluster(t, 9*time.Second)
	n := c.Nodes[0]
	c.checkRouteStays("20 upgrades and a reload", func() {
		for i := range 20 {
			c.Nodes[i%len(c.Nodes)].Upgrade()
		}
		n.CLI("-s", "reload")
		c.awaitTraffic(c.Nodes...)
	})
	if failed := c.takeBrokenRequests(); len(failed) > 0 {
		t.Errorf("requests broke off: %v", failed)
	}

	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGQUIT, syscall.SIGTERM} {
		c.checkRouteStays("a rollback after the new process got "+signal.String(), func() {
			count := func(text string) int { return strings.Count(n.Log(), text) }
			standbys := count("stands by")
			rollbacks := count("keeps serving")
			awaitMore := func(text string, before int) {
				c.Await(text, func() error { return map[bool]error{false: errors.New("it is not logged")}[count(text) > before] })
			}
			n.Signal(syscall.SIGUSR2)
			awaitMore("stands by", standbys)
			syscall.Kill(n.CurrentPID(), signal)
			awaitMore("keeps serving", rollbacks)
			c.AwaitHealthy()
		})
	}

	c.checkRouteStays("a lost quorum", func() {
		defer c.isolate(n)()
		c.AwaitProblem(monitor.KindNoQuorum, "", n)
		c.awaitTraffic(c.Nodes...)
	})

	// After all this, no other process may have kept the socket open.
	c.AwaitHealthy()
	c.awaitRoute(c.Nodes...)
	c.checkTime("withdrawal after a crash", maxWithdrawal, c.Nodes[1].Kill, c.routeLeadsTo(c.others(c.Nodes[1])...))
	c.Nodes[2].Quit()
	c.Await("the drain of the last node to be refused", func() error {
		return n.CheckOutput(`"no_other_announcer": true`, "cluster", "status", "-o", "json")
	})
	out, err := n.Host.Command(c.Binary, "node", "drain", "-p", n.Path(""), "-c", "weir.conf").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--force") {
		t.Errorf("drain of the last node: %v: %s", err, out)
	}
}

// TestBGPPairKeepsRouteOfSurvivor checks the row of BGP in docs/guides/two-nodes.md, and the return of a voter that was frozen.
func TestBGPPairKeepsRouteOfSurvivor(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	c := newRoutedCluster(t)
	c.Nodes = c.Nodes[:2]
	c.startWithBGP(routerHoldTime)
	recoverWithout := func(voter *harness.Node) (survivor *harness.Node) {
		t.Helper()
		survivor = c.others(voter)[0]
		c.awaitRoute(survivor)
		c.awaitTraffic(survivor)
		c.AwaitProblem(monitor.KindNoQuorum, "", survivor)
		status, err := survivor.Client().Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		survivor.CLI("cluster", "recover", "--cluster-id", status.Cluster.ID)
		return survivor
	}
	first := c.Leader()
	first.Kill()
	second := recoverWithout(first)
	first.Start()
	c.AwaitHealthy()

	first.Kill() // it has no vote now
	c.awaitRoute(second)
	first.Start()
	c.AwaitHealthy()

	second.Freeze()
	recoverWithout(second)
	second.Thaw()
	c.AwaitHealthy()
	c.awaitRoute(c.Nodes...)
	c.awaitTraffic(c.Nodes...)
}

// TestBGPSessionOptions checks every kind of session with BIRD, on a standalone node.
func TestBGPSessionOptions(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	c := newRoutedCluster(t)
	n := c.Nodes[0]
	const onLink, v6 = "10.77.1.200", "2001:db8:99::10"
	c.router.IP("addr add 2001:db8:1::254/64 dev eth1 nodad", "addr add 10.77.1.253/24 dev eth1")
	n.Host.IP("addr add 2001:db8:1::1/64 dev eth0 nodad", "addr add 10.77.1.2/24 dev eth0")
	c.router.StartBIRD(`
		protocol bgp signed from weir { neighbor 10.77.1.1 as 65001; password "s3cret"; ipv4 { import all; export all; }; }
		protocol bgp signed6 from weir { neighbor 2001:db8:1::1 as 65001; password "s3cret"; ipv6 { import all; export none; }; }
		protocol bgp inside from weir { local as 65001; neighbor 10.77.1.2 as 65001; direct; ipv4 { import all; export none; }; }
		protocol static { ipv4; route 192.0.2.0/24 unreachable; }`)

	// This neighbor is behind the first router.
	far := c.NewRouterOn(c.Nodes[1].Host)
	far.StartBIRD(`protocol bgp far from weir { neighbor 10.77.1.1 as 65001; multihop; enable as4 off; ipv4 { import all; export none; }; }`)

	password := filepath.Join(c.Dir, "password")
	writeConf := func(addrs string) {
		harness.WriteTree(t, n.Path(""), map[string]string{"weir.conf": fmt.Sprintf(`user nobody; data data; pid weir.pid; error_log error.log notice;
			bgp {
				local_as 65001; router_id 192.0.2.21; hold_time 30s; announce %s; community 65001:7 no-export 4200000000:1:2;
				neighbor 10.77.1.254 as=65000 password_file=%s;
				neighbor 2001:db8:1::254 as=65000 password_file=%[2]s;
				neighbor 10.77.1.253 as=65001 source=10.77.1.2;
				neighbor 10.77.2.1 as=65000 multihop=2;
			}
			http { access_log off; server { listen %s; listen 81; listen [%s]:81; location /api { api; } location / { return 200 $server_addr; } } }`,
			addrs, password, n.Addr, v6)})
	}
	writeConf(routedAddr + " " + v6)
	if err := os.WriteFile(password, []byte("wrong\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Start()
	c.AwaitProblem(failover.KindBGPSessionDown+"/weir/10.77.1.254", "password_file", n)
	c.awaitText(n, "/api/weir/2/bgp/sessions", `"reason":"connect"`)
	if err := os.WriteFile(password, []byte("\ufeffs3cret\r\n"), 0o600); err != nil { // only root can read it
		t.Fatal(err)
	}
	c.AwaitHealthy()

	awaitBIRD := func(r *harness.Router, command string, parts ...string) {
		t.Helper()
		c.Await(command, func() error {
			out, err := r.Birdc(command)
			return errors.Join(err, harness.ContainsAll(out, parts...))
		})
	}
	const communities = "BGP.community: (65001,7) (65535,65281)"
	awaitBIRD(c.router, "show protocols all signed", "Neighbor ID:      192.0.2.21", "/30\n", "1 imported, 1 exported")
	awaitBIRD(c.router, "show route all protocol signed", routedAddr, "BGP.as_path: 65001\n", communities, "(4200000000, 1, 2)")
	awaitBIRD(c.router, "show route all protocol signed6", v6, "BGP.next_hop: 2001:db8:1::1\n", communities)
	awaitBIRD(c.router, "show route all protocol inside", "BGP.as_path: \n", "BGP.next_hop: 10.77.1.2\n", "BGP.local_pref: 100")
	awaitBIRD(far, "show route all protocol far", routedAddr, "BGP.as_path: 65001\n")
	fromRouter := &http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: c.router.Dial, DisableKeepAlives: true}}
	for _, addr := range []string{routedAddr, "[" + v6 + "]"} {
		c.Await("a response from "+addr, func() error {
			_, err := harness.GetBody(t.Context(), fromRouter, "http://"+addr+":81/")
			return err
		})
	}

	writeConf(onLink + " " + routedAddr + " " + v6)
	if out := n.CLI("-s", "reload"); !strings.Contains(out, `a change to "bgp" requires a restart`) {
		t.Errorf("the reload printed %q", out)
	}
	c.checkRouteStays("an upgrade that adds an address", n.Upgrade)
	awaitBIRD(c.router, "show route protocol signed", onLink)

	// The route must not be what hides the address from a host in its subnet.
	c.router.IP("route add " + onLink + " dev eth1 metric 1")
	if body, err := harness.GetBody(t.Context(), fromRouter, "http://"+onLink+":81/"); err == nil {
		t.Errorf("the node answers ARP for %s", body)
	}

	privileged := descendants(n.PID())[0]
	t.Cleanup(func() { syscall.Kill(privileged, syscall.SIGCONT) })
	syscall.Kill(privileged, syscall.SIGSTOP)
	c.awaitRoute()
	c.AwaitProblem(failover.KindBGPAddressUnavailable+"/weir", "does not respond", n)
	syscall.Kill(privileged, syscall.SIGCONT)
	c.AwaitHealthy()
	awaitBIRD(c.router, "show route protocol signed", routedAddr)
}

func TestBGPGuideConfiguresBIRD(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	dir := t.TempDir()
	harness.WriteTree(t, dir, map[string]string{"bird.conf": harness.CodeBlocks(t, "docs/guides/bgp.md", "## The router")[0].Text})
	if out, err := exec.Command(program.Require(t, "bird"), "-p", "-c", filepath.Join(dir, "bird.conf")).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
