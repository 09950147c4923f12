package clustertest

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

	"github.com/weir-lb/weir/cluster-test/measured"
	"github.com/weir-lb/weir/cluster-test/network"
)

// The longest times in which nobody answers at a virtual address: when its node goes, and when it dies.
const (
	gapMoved = time.Second
	gapDead  = 3 * time.Second
)

// maxExcused bounds how much of a delay is blamed on a busy machine. Waiting times add up over all threads, and would
// otherwise excuse any delay.
const maxExcused = 8 * time.Second

// brief is what a request may take so that it does not break off when the address moves.
const brief = 100 * time.Millisecond

// floating is a cluster with a virtual address, and a client that asks it all the time.
type floating struct {
	t       *testing.T
	net     *network.Network
	dir     string
	main    string // lines of the main context
	cluster string // the same of the cluster block
	http    string // and of its server
	virtual string // the address
	listen  string // 80 unless written
	nodes   []*floatingNode
	client  *network.Host
	router  *network.Host         // the gateway
	noRoute bool                  // the nodes know no gateway
	prepare func(n *floatingNode) // runs before a node's first start; may be nil

	mu      sync.Mutex
	last    time.Time // when the client got an answer last
	by      string    // from which node
	longest time.Duration
	double  time.Duration // the longest time with two holders at one network
	cut     []error       // what broke after the client had connected
}

type floatingNode struct {
	*network.Host
	cmd  *exec.Cmd
	done chan struct{}
	cut  atomic.Bool

	program string // the binary; "": the current one
	cluster string // replaces the lines of floating.cluster; "": none do
}

// startFloating starts so many nodes behind an address.
func startFloating(t *testing.T, nodes int, virtual, main, http string, options ...func(*floating)) *floating {
	t.Helper()
	f := &floating{t: t, dir: t.TempDir(), main: main, http: http, net: network.New(t, "10.77.0.0/24"), virtual: virtual}
	length := map[bool]int{true: 64, false: 24}[strings.Contains(virtual, ":")]
	f.cluster, f.listen = fmt.Sprintf("address %s/%d;", virtual, length), net.JoinHostPort(virtual, "80")
	for _, option := range options {
		option(f)
	}
	f.begin(nodes)
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { f.ask(ctx) })
	watching.Go(func() { f.count(ctx) })
	t.Cleanup(func() {
		cancel()
		watching.Wait()
	})
	f.settle()
	return f
}

// begin starts the hosts, and weir on the nodes.
func (f *floating) begin(nodes int) {
	f.t.Helper()
	t := f.t
	if err := errors.Join(os.Chmod(f.dir, 0o755), os.Chmod(filepath.Dir(f.dir), 0o755)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(f.dir, "secret"), []byte(strings.Repeat("5a", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	f.router = f.host("router", 254)
	f.client = f.host("client", 100)
	for i := range nodes {
		h := f.host(fmt.Sprint("lb", i+1), i+1)
		if !f.noRoute {
			f.run(h, "ip", "route", "add", "default", "via", "10.77.0.254")
			f.run(h, "ip", "route", "add", "default", "via", "fd77::254")
		}
		f.nodes = append(f.nodes, &floatingNode{Host: h})
		if f.prepare != nil {
			f.prepare(f.nodes[i])
		}
	}
	for _, n := range f.nodes {
		f.start(n)
	}
	for _, n := range f.nodes {
		f.await(n)
	}
}

// host adds a host with an address of either kind.
func (f *floating) host(name string, i int) *network.Host {
	f.t.Helper()
	h := f.net.Host(name, fmt.Sprint("10.77.0.", i))
	f.run(h, "ip", "addr", "add", fmt.Sprintf("fd77::%d/64", i), "dev", "eth0", "nodad")
	return h
}

func (f *floating) run(h *network.Host, program string, args ...string) string {
	f.t.Helper()
	out, err := h.Command(program, args...).CombinedOutput()
	if err != nil {
		f.t.Fatalf("%s: %s %v: %v: %s", h.Name, program, args, err, out)
	}
	return string(out)
}

// start starts weir on a node, with the data of before.
func (f *floating) start(n *floatingNode) {
	f.t.Helper()
	file := filepath.Join(f.dir, n.Name+".conf")
	text := fmt.Sprintf(`%s
		pid %s/%s.pid;
		error_log %[2]s/%[3]s.log info;
		cluster {
			name shop; node %[3]s; listen %s; join 10.77.0.1 10.77.0.2; expect %d; secret secret; data %[3]s;
			%[6]s
		}
		http { access_log off; server { listen %[7]s; %[8]s location / { return 200 %[3]s; } } server { listen 81; location / { ready; } } }
	`, f.main, f.dir, n.Name, n.Addr, len(f.nodes), cmp.Or(n.cluster, f.cluster), cmp.Or(f.listen, "80"), f.http)
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		f.t.Fatal(err)
	}
	said, err := os.OpenFile(filepath.Join(f.dir, n.Name+".said"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		f.t.Fatal(err)
	}
	defer said.Close()
	n.cmd = n.Command(cmp.Or(n.program, buildWeir(f.t)), "-c", file)
	n.cmd.Stdout, n.cmd.Stderr = said, said
	if err := n.cmd.Start(); err != nil {
		f.t.Fatal(err)
	}
	done, cmd := make(chan struct{}), n.cmd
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

// await waits until a node takes clients.
func (f *floating) await(n *floatingNode) {
	f.t.Helper()
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: f.client.Dial}}
	for deadline := time.Now().Add(limit); ; wait(f.t.Context(), 20*time.Millisecond) {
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

// restart starts a node again, and waits until it takes part.
func (f *floating) restart(n *floatingNode) {
	f.t.Helper()
	<-n.done
	f.start(n)
	f.await(n)
	f.settle()
}

// ask has the client ask all the time, and notes how long it got no answer.
func (f *floating) ask(ctx context.Context) {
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
			if !f.last.IsZero() {
				f.longest = max(f.longest, now.Sub(f.last))
			}
			f.last, f.by = now, string(by)
			f.mu.Unlock()
		} else if errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF) {
			f.mu.Lock()
			f.cut = append(f.cut, err)
			f.mu.Unlock()
		}
		wait(ctx, 10*time.Millisecond)
	}
}

func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// count looks which nodes have the address, and notes how long two have that see each other.
func (f *floating) count(ctx context.Context) {
	var since time.Time
	for ctx.Err() == nil {
		holders := 0
		for _, n := range f.nodes {
			if !n.cut.Load() && n.has(f.virtual) {
				holders++
			}
		}
		switch now := time.Now(); {
		case holders < 2:
			since = time.Time{}
		case since.IsZero():
			since = now
		default:
			f.mu.Lock()
			f.double = max(f.double, now.Sub(since))
			f.mu.Unlock()
		}
		wait(ctx, 20*time.Millisecond)
	}
}

// has tells whether the kernel of a node has the address.
func (n *floatingNode) has(addr string) bool { return hasAddress(n.Host, addr) }

// hasAddress reports whether the interface of a host has an address.
func hasAddress(h *network.Host, addr string) (found bool) {
	_ = h.Within(func() error {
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

// settle waits until the client has been answered for a second without a break, and forgets what was before.
func (f *floating) settle() {
	f.t.Helper()
	begin, good := time.Now(), time.Now()
	for time.Since(good) < time.Second {
		if time.Since(begin) > limit {
			f.t.Fatal("the address is not served")
		}
		f.mu.Lock()
		if time.Since(f.last) > 500*time.Millisecond {
			good = time.Now()
		}
		f.mu.Unlock()
		wait(f.t.Context(), 20*time.Millisecond)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.longest, f.double, f.cut = 0, 0, nil
}

// holder is the node that answered last.
func (f *floating) holder() *floatingNode {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.nodes {
		if n.Name == f.by {
			return n
		}
	}
	f.t.Fatalf("%q has answered", f.by)
	return nil
}

// descendants returns the ids of all processes below one.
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

// killAll kills the process, its keeper, and the processes of an upgrade.
func (n *floatingNode) killAll() {
	for _, id := range descendants(n.cmd.Process.Pid) {
		syscall.Kill(id, syscall.SIGKILL)
	}
	n.cmd.Process.Kill()
}

// upgrade has a new process take over on the node that has the address, which stays there.
func (f *floating) upgrade(n *floatingNode) {
	f.t.Helper()
	f.run(n.Host, buildWeir(f.t), "upgrade", "--watch", "1s", "-c", filepath.Join(f.dir, n.Name+".conf"))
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
	f.awaitLog(n, fmt.Sprintf(`%d#.* is on this node now`, id))
	f.mu.Lock()
	gap, cut := f.longest, f.cut
	f.mu.Unlock()
	if f.holder() != n || gap > gapMoved || len(cut) > 0 {
		f.t.Errorf("upgraded: the address went from %s to %s, %v without an answer, broken off: %v", n.Name, f.holder().Name, gap, cut)
	}
	f.t.Logf("%d nodes, upgraded: %v without an answer", len(f.nodes), gap.Round(time.Millisecond))
}

// story does something to the node that has the address, and checks how long clients were without an answer.
func (f *floating) story(what string, most time.Duration, do func(n *floatingNode), moves bool) *floatingNode {
	f.t.Helper()
	n := f.holder()
	pids := []int{os.Getpid()}
	for _, other := range f.nodes {
		if other != n {
			pids = append(pids, other.cmd.Process.Pid)
		}
	}
	before := measured.Waited(pids...)
	do(n)
	deadline := time.Now().Add(limit)
	for f.holder() == n == moves {
		if time.Now().After(deadline) {
			f.t.Fatalf("%s: the address stays on %s", what, n.Name)
		}
		wait(f.t.Context(), 10*time.Millisecond)
	}
	f.mu.Lock()
	gap, cut := f.longest, f.cut
	f.mu.Unlock()
	waited := max(0, measured.Waited(pids...)-before) // threads that have ended take theirs along
	f.settle()
	f.mu.Lock()
	double := f.double
	f.mu.Unlock()
	f.t.Logf("%d nodes, %s: %v without an answer", len(f.nodes), what, gap.Round(time.Millisecond))
	if gap-min(waited, maxExcused) > most {
		f.t.Errorf("%s: %v without an answer, more than %v, of which the nodes and the client waited %v for a processor", what, gap, most, waited)
	}
	if most == gapMoved && len(cut) > 0 && waited < brief {
		f.t.Errorf("%s: requests broke off: %v", what, cut)
	}
	if double > 0 {
		f.t.Errorf("%s: two nodes had the address for %v", what, double)
	}
	return n
}

// TestVirtualAddress: whatever happens to the node that has the address, another one takes it soon, and no two have it. Of
// three nodes each serves as another user, so that its keeper holds the address.
func TestVirtualAddress(t *testing.T) {
	t.Parallel()
	t.Run("two nodes, IPv6", func(t *testing.T) {
		t.Parallel()
		f := startFloating(t, 2, "fd77::200", "", "")
		n := f.story("killed", gapDead, func(n *floatingNode) { n.cmd.Process.Kill() }, true)
		f.restart(n)
		f.story("cut off", gapDead, func(n *floatingNode) { n.cut.Store(true); n.Cut() }, true)
	})
	t.Run("three nodes, IPv4", func(t *testing.T) {
		t.Parallel()
		f := startFloating(t, 3, "10.77.0.200", "user nobody; shutdown_delay 3s;", "")
		n := f.story("drained", gapMoved, func(n *floatingNode) { n.cmd.Process.Signal(syscall.SIGQUIT) }, true)
		f.restart(n)
		n = f.story("frozen", gapDead, func(n *floatingNode) { n.cmd.Process.Signal(syscall.SIGSTOP) }, true)
		n.cmd.Process.Signal(syscall.SIGCONT)
		f.settle()
		f.story("killed with its keeper", gapDead, (*floatingNode).killAll, true)
		f.upgrade(f.holder())
	})
}

// TestClusterZone: the name of the zone leads to the nodes that take clients, and to no others.
func TestClusterZone(t *testing.T) {
	t.Parallel()
	f := &floating{t: t, dir: t.TempDir(), net: network.New(t, "10.77.0.0/24"), cluster: "dns 0.0.0.0:53 zone=lb.example.com;"}
	f.begin(2)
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
		for deadline := time.Now().Add(limit); lookup("udp") != want; wait(t.Context(), 20*time.Millisecond) {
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
