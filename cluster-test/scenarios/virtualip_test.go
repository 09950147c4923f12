package scenarios

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// The longest allowed outage of a virtual IP when its node releases it, and when the node dies.
const (
	maxPlannedOutage  = time.Second
	maxFailoverOutage = 3 * time.Second
)

// maxCPUWaitAllowance limits how much of a delay is attributed to a busy machine. CPU wait times add up over all
// threads, so without a limit any delay would pass.
const maxCPUWaitAllowance = 8 * time.Second

// shortRequestTime is the longest that a request may take and still survive a move of the address.
const shortRequestTime = 100 * time.Millisecond

// vipCluster is a cluster with a virtual IP and a client that continuously sends requests to it.
type vipCluster struct {
	t           *testing.T
	net         *network.Network
	dir         string
	mainConf    string // directives for the main context
	clusterConf string // directives for the cluster block
	serverConf  string // directives for the server block
	vip         string
	listen      string // 80 by default
	nodes       []*vipNode
	client      *network.Host
	router      *network.Host    // the gateway
	noRoute     bool             // the nodes have no gateway
	prepare     func(n *vipNode) // runs before a node's first start; may be nil
	summary     *summaryCheck

	mu              sync.Mutex
	lastResponse    time.Time
	lastResponder   string
	longestOutage   time.Duration
	longestConflict time.Duration // longest time with two holders on one network
	interrupted     []error       // requests that failed after connecting
}

type vipNode struct {
	*network.Host
	cmd       *exec.Cmd
	done      chan struct{}
	unplugged atomic.Bool // or behind a firewall
	down      atomic.Bool // stopped, killed or frozen

	binary      string // empty for the current build
	clusterConf string // overrides the cluster's clusterConf if set
}

// startVIPCluster starts nodes that share a virtual IP.
func startVIPCluster(t *testing.T, nodes int, virtual, main, http string, options ...func(*vipCluster)) *vipCluster {
	t.Helper()
	f := &vipCluster{t: t, dir: t.TempDir(), mainConf: main, serverConf: http, net: network.New(t, "10.77.0.0/24"), vip: virtual}
	length := map[bool]int{true: 64, false: 24}[strings.Contains(virtual, ":")]
	f.clusterConf = fmt.Sprintf("address %s/%d;", virtual, length)
	f.listen = net.JoinHostPort(virtual, "80")
	for _, option := range options {
		option(f)
	}
	f.startAll(nodes)
	f.watchSummary()
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { f.runClient(ctx) })
	watching.Go(func() { f.watchHolders(ctx) })
	t.Cleanup(func() {
		cancel()
		watching.Wait()
	})
	f.awaitStable()
	return f
}

// startAll creates the hosts and starts weir on the nodes.
func (f *vipCluster) startAll(nodes int) {
	f.t.Helper()
	t := f.t
	if err := errors.Join(os.Chmod(f.dir, 0o755), os.Chmod(filepath.Dir(f.dir), 0o755)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(f.dir, "secret"), []byte(strings.Repeat("5a", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	f.router = f.addHost("router", 254)
	f.client = f.addHost("client", 100)
	for i := range nodes {
		h := f.addHost(fmt.Sprint("lb", i+1), i+1)
		if !f.noRoute {
			f.run(h, "ip", "route", "add", "default", "via", "10.77.0.254")
			f.run(h, "ip", "route", "add", "default", "via", "fd77::254")
		}
		f.nodes = append(f.nodes, &vipNode{Host: h})
		if f.prepare != nil {
			f.prepare(f.nodes[i])
		}
	}
	for _, n := range f.nodes {
		f.start(n)
	}
	for _, n := range f.nodes {
		f.awaitServing(n)
	}
}

// addHost adds a host with an IPv4 and an IPv6 address.
func (f *vipCluster) addHost(name string, i int) *network.Host {
	f.t.Helper()
	h := f.net.Host(name, fmt.Sprint("10.77.0.", i))
	f.run(h, "ip", "addr", "add", fmt.Sprintf("fd77::%d/64", i), "dev", "eth0", "nodad")
	return h
}

func (f *vipCluster) run(h *network.Host, program string, args ...string) string {
	f.t.Helper()
	out, err := h.Command(program, args...).CombinedOutput()
	if err != nil {
		f.t.Fatalf("%s: %s %v: %v: %s", h.Name, program, args, err, out)
	}
	return string(out)
}

// start starts weir on a node, keeping its existing data.
func (f *vipCluster) start(n *vipNode) {
	f.t.Helper()
	file := filepath.Join(f.dir, n.Name+".conf")
	text := fmt.Sprintf(`%s
		pid %s/%s.pid;
		error_log %[2]s/%[3]s.log info;
		cluster {
			name shop; node %[3]s; listen %s; join 10.77.0.1 10.77.0.2; expect %d; secret secret; data %[3]s;
			%[6]s
		}
		http { access_log off; client_body_temp_path body; proxy_temp_path proxy; server { listen %[7]s; %[8]s location / { return 200 %[3]s; } } server { listen 81; location / { ready; } } }
	`, harness.WithRootUnlessUser(f.mainConf), f.dir, n.Name, n.Addr, len(f.nodes),
		cmp.Or(n.clusterConf, f.clusterConf), cmp.Or(f.listen, "80"), f.serverConf)
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		f.t.Fatal(err)
	}
	said, err := os.OpenFile(filepath.Join(f.dir, n.Name+".said"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		f.t.Fatal(err)
	}
	defer said.Close()
	n.cmd = n.Command(cmp.Or(n.binary, testbuild.Weir(f.t)), "-c", file)
	n.cmd.Stdout = said
	n.cmd.Stderr = said
	if err := n.cmd.Start(); err != nil {
		f.t.Fatal(err)
	}
	done := make(chan struct{})
	cmd := n.cmd
	n.done = done
	go func() {
		cmd.Wait()
		close(done)
	}()
	f.t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGCONT)
		cmd.Process.Kill()
		<-done
		if f.t.Failed() {
			log, _ := os.ReadFile(filepath.Join(f.dir, n.Name+".log"))
			f.t.Logf("%s:\n%s", n.Name, log)
		}
	})
}

// awaitServing waits until a node accepts clients.
func (f *vipCluster) awaitServing(n *vipNode) {
	f.t.Helper()
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: f.client.Dial}}
	for deadline := time.Now().Add(harness.Timeout); ; sleepCtx(f.t.Context(), 20*time.Millisecond) {
		resp, err := client.Get("http://" + n.Addr.String() + ":81/")
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return
			}
		}
		select {
		case <-n.done:
			f.t.Fatalf("%s has ended", n.Name)
		default:
		}
		if time.Now().After(deadline) {
			f.t.Fatalf("%s takes no clients: %v", n.Name, err)
		}
	}
}

// restart starts a node again and waits until it has rejoined.
func (f *vipCluster) restart(n *vipNode) {
	f.t.Helper()
	f.repair(n, func() {
		<-n.done
		f.start(n)
		f.awaitServing(n)
	})
	f.awaitStable()
}

// runClient sends requests continuously and records the longest outage.
func (f *vipCluster) runClient(ctx context.Context) {
	client := &http.Client{Timeout: 200 * time.Millisecond, Transport: &http.Transport{
		DisableKeepAlives: true, DialContext: f.client.Dial,
	}}
	for ctx.Err() == nil {
		resp, err := client.Get("http://" + f.listen + "/")
		if err == nil {
			by, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			now := time.Now()
			f.mu.Lock()
			if !f.lastResponse.IsZero() {
				f.longestOutage = max(f.longestOutage, now.Sub(f.lastResponse))
			}
			f.lastResponse = now
			f.lastResponder = string(by)
			f.mu.Unlock()
		} else if errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF) {
			f.mu.Lock()
			f.interrupted = append(f.interrupted, err)
			f.mu.Unlock()
		}
		sleepCtx(ctx, 10*time.Millisecond)
	}
}

func sleepCtx(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// watchHolders polls which nodes hold the address, and records how long two that can reach each other both do.
func (f *vipCluster) watchHolders(ctx context.Context) {
	var since time.Time
	for ctx.Err() == nil {
		holders := 0
		for _, n := range f.nodes {
			if !n.unplugged.Load() && n.hasAddr(f.vip) {
				holders++
			}
		}
		now := time.Now()
		switch {
		case holders < 2:
			since = time.Time{}
		case since.IsZero():
			since = now
		default:
			f.mu.Lock()
			f.longestConflict = max(f.longestConflict, now.Sub(since))
			f.mu.Unlock()
		}
		sleepCtx(ctx, 20*time.Millisecond)
	}
}

// hasAddr reports whether the node's interface has the address.
func (n *vipNode) hasAddr(addr string) bool { return hasAddress(n.Host, addr) }

// hasAddress reports whether the interface of a host has an address.
func hasAddress(h *network.Host, addr string) (found bool) {
	_ = h.InNamespace(func() error {
		eth0, err := net.InterfaceByName("eth0")
		if err != nil {
			return err
		}
		addrs, err := eth0.Addrs()
		for _, a := range addrs {
			found = found || strings.HasPrefix(a.String(), addr+"/")
		}
		return err
	})
	return found
}

// awaitStable waits until the client has had responses for a full second, and resets the statistics.
func (f *vipCluster) awaitStable() {
	f.t.Helper()
	begin := time.Now()
	good := time.Now()
	for time.Since(good) < time.Second {
		if time.Since(begin) > harness.Timeout {
			f.t.Fatal("the address is not served")
		}
		f.mu.Lock()
		if time.Since(f.lastResponse) > 500*time.Millisecond {
			good = time.Now()
		}
		f.mu.Unlock()
		sleepCtx(f.t.Context(), 20*time.Millisecond)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.longestOutage = 0
	f.longestConflict = 0
	f.interrupted = nil
}

// holder returns the node that responded last.
func (f *vipCluster) holder() *vipNode {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.nodes {
		if n.Name == f.lastResponder {
			return n
		}
	}
	f.t.Fatalf("%q has answered", f.lastResponder)
	return nil
}

// descendants returns the PIDs of all descendants of a process.
func descendants(pid int) (ids []int) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, thread := range threads {
		children, _ := os.ReadFile(thread)
		for child := range strings.FieldsSeq(string(children)) {
			if id, err := strconv.Atoi(child); err == nil {
				ids = append(append(ids, id), descendants(id)...)
			}
		}
	}
	return ids
}

// killAll kills the process, its privileged process, and the processes of an upgrade.
func (n *vipNode) killAll() {
	n.down.Store(true)
	n.killProcesses()
}

// killProcesses is like killAll, but the health summaries need not name the node.
func (n *vipNode) killProcesses() {
	others := descendants(n.cmd.Process.Pid)
	n.cmd.Process.Signal(syscall.SIGSTOP) // or it would notice the end of its privileged process, and announce a shutdown
	for _, id := range others {
		syscall.Kill(id, syscall.SIGKILL)
	}
	n.cmd.Process.Kill()
}

// upgrade upgrades the node that holds the address; the address must stay on it.
func (f *vipCluster) upgrade(n *vipNode) {
	f.t.Helper()
	f.run(n.Host, testbuild.Weir(f.t), "upgrade", "--watch", "1s", "-c", filepath.Join(f.dir, n.Name+".conf"))
	text, err := os.ReadFile(filepath.Join(f.dir, n.Name+".pid"))
	if err != nil {
		f.t.Fatal(err)
	}
	id, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || id == n.cmd.Process.Pid {
		f.t.Fatalf("process %d has not handed over: %s", n.cmd.Process.Pid, text)
	}
	f.t.Cleanup(func() { syscall.Kill(id, syscall.SIGKILL) })
	<-n.done // the old process
	f.awaitLog(n, fmt.Sprintf(`%d#.* virtual IP .* acquired`, id))
	f.mu.Lock()
	gap := f.longestOutage
	cut := f.interrupted
	f.mu.Unlock()
	if f.holder() != n || gap > maxPlannedOutage || len(cut) > 0 {
		f.t.Errorf("upgraded: the address went from %s to %s, %v without an answer, broken off: %v", n.Name, f.holder().Name, gap, cut)
	}
	f.t.Logf("%d nodes, upgraded: outage of %v", len(f.nodes), gap.Round(time.Millisecond))
}

// checkOutage runs do on the node that holds the address and checks how long clients got no response.
func (f *vipCluster) checkOutage(what string, most time.Duration, do func(n *vipNode), moves bool) *vipNode {
	f.t.Helper()
	n := f.holder()
	pids := []int{os.Getpid()}
	for _, other := range f.nodes {
		if other != n {
			pids = append(pids, other.cmd.Process.Pid)
		}
	}
	before := measured.ReadRunqueueWaits(pids...)
	do(n)
	deadline := time.Now().Add(harness.Timeout)
	for f.holder() == n == moves {
		if time.Now().After(deadline) {
			f.t.Fatalf("%s: the address stays on %s", what, n.Name)
		}
		sleepCtx(f.t.Context(), 10*time.Millisecond)
	}
	f.mu.Lock()
	gap := f.longestOutage
	cut := f.interrupted
	f.mu.Unlock()
	waited := measured.ReadRunqueueWaits(pids...).Since(before)
	f.awaitStable()
	f.mu.Lock()
	double := f.longestConflict
	f.mu.Unlock()
	f.t.Logf("%d nodes, %s: outage of %v", len(f.nodes), what, gap.Round(time.Millisecond))
	if gap-min(waited, maxCPUWaitAllowance) > most {
		f.t.Errorf("%s: outage of %v, want at most %v; the nodes and the client waited %v for a CPU", what, gap, most, waited)
	}
	if most == maxPlannedOutage && len(cut) > 0 && waited < shortRequestTime {
		f.t.Errorf("%s: requests broke off: %v", what, cut)
	}
	if double > 0 {
		f.t.Errorf("%s: two nodes had the address for %v", what, double)
	}
	f.summary.awaitDetection()
	return n
}

// TestFailoverOfVirtualIP checks that, whatever happens to the holder, another node soon takes over and no two nodes
// hold the address. The three-node variant runs as a non-root user, so the privileged process holds the address.
func TestFailoverOfVirtualIP(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	t.Run("two nodes, IPv6", func(t *testing.T) {
		t.Parallel()
		f := startVIPCluster(t, 2, "fd77::200", "", "")
		f.awaitHealthy()
		n := f.checkOutage("killed", maxFailoverOutage, sendSignal(syscall.SIGKILL), true)
		f.restart(n)
		n = f.checkOutage("cut off", maxFailoverOutage, func(n *vipNode) { n.unplugged.Store(true); n.Unplug() }, true)
		f.repair(n, n.Replug)
	})
	t.Run("three nodes, IPv4", func(t *testing.T) {
		t.Parallel()
		f := startVIPCluster(t, 3, "10.77.0.200", "user nobody; shutdown_delay 3s;", "")
		f.awaitHealthy()
		n := f.checkOutage("drained", maxPlannedOutage, sendSignal(syscall.SIGQUIT), true)
		f.restart(n)
		n = f.checkOutage("frozen", maxFailoverOutage, sendSignal(syscall.SIGSTOP), true)
		f.repair(n, func() { n.cmd.Process.Signal(syscall.SIGCONT) })
		f.awaitStable()
		n = f.checkOutage("killed with its privileged process", maxFailoverOutage, (*vipNode).killAll, true)
		f.upgrade(f.holder())
		f.restart(n)
	})
}

// TestClusterDNSZone checks that the zone's name resolves to exactly the nodes that accept clients.
func TestClusterDNSZone(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	f := &vipCluster{t: t, dir: t.TempDir(), net: network.New(t, "10.77.0.0/24"), clusterConf: "dns 0.0.0.0:53 zone=lb.example.com;"}
	f.startAll(2)
	lookup := func(network string) string {
		resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return f.client.Dial(ctx, network, "10.77.0.2:53")
		}}
		list, err := resolver.LookupHost(t.Context(), "lb.example.com.")
		if err != nil {
			return err.Error()
		}
		slices.Sort(list)
		return strings.Join(list, " ")
	}
	await := func(want string) {
		t.Helper()
		for deadline := time.Now().Add(harness.Timeout); lookup("udp") != want; sleepCtx(t.Context(), 20*time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("lb.example.com is %s, not %s", lookup("udp"), want)
			}
		}
	}
	await("10.77.0.1 10.77.0.2")
	if got := lookup("tcp"); got != "10.77.0.1 10.77.0.2" {
		t.Errorf("by TCP: %s", got)
	}
	f.nodes[0].cmd.Process.Kill()
	await("10.77.0.2")
	f.start(f.nodes[0])
	await("10.77.0.1 10.77.0.2")
}
