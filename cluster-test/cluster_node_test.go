package clustertest

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/cluster-test/process"
	"github.com/weir-lb/weir/node/control"
)

// clusterNode is one node of a cluster.
type clusterNode struct {
	*process.Process
	cluster *cluster
	name    string
	host    *network.Host // nil on loopback
	addr    string        // for clients
	listen  string        // of gossip; peer TCP has the next port
	secret  string        // the file
	of      string        // name of its cluster
	as      string        // its name in the configuration, where that is another
	http    string        // what stands in http
	servers string        // further server blocks, for cluster.write
	runs    atomic.Bool
	ends    atomic.Int64          // how often it was ended, or fell silent
	reach   atomic.Pointer[reach] // of this run
}

// reach lasts as long as a node can answer: a client does not wait for one that has fallen silent.
type reach struct {
	context.Context
	end context.CancelFunc
}

// arrive tells clients that the node is there.
func (n *clusterNode) arrive() {
	ctx, end := context.WithCancel(context.Background())
	n.reach.Store(&reach{ctx, end})
	n.runs.Store(true)
}

// leave tells clients that the node goes; what they have asked for may yet be answered.
func (n *clusterNode) leave() {
	n.runs.Store(false)
	n.ends.Add(1)
}

// path is that of a file of the node.
func (n *clusterNode) path(name string) string { return filepath.Join(n.cluster.dir, n.name, name) }

// write writes the configuration.
func (n *clusterNode) write() {
	n.cluster.t.Helper()
	text := fmt.Sprintf(`worker_processes 1; worker_shutdown_timeout 2s; error_log error.log notice; pid weir.pid; events {}
cluster { name %s; node %s; listen %s; join %s; expect %d; data data; secret %s; %s }
http { access_log off; %s }
`, n.of, cmp.Or(n.as, n.name), n.listen, n.cluster.join(), len(n.cluster.nodes), n.secret, n.cluster.clusterLines, n.http)
	if err := os.WriteFile(n.path("weir.conf"), []byte(text), 0o644); err != nil {
		n.cluster.t.Fatal(err)
	}
}

// start starts the node, and waits until it takes clients.
func (n *clusterNode) start() {
	t := n.cluster.t
	t.Helper()
	started := n.cluster.model.starting(n)
	n.launch()
	n.open()
	started()
}

// open waits until the node takes clients.
func (n *clusterNode) open() {
	t := n.cluster.t
	t.Helper()
	if err := n.Await(t.Context(), limit, func() error { return n.cluster.answers(n.addr) }); err != nil {
		t.Fatalf("%v%s", err, process.LastLines(n.path("error.log"), 20))
	}
	n.arrive()
}

// launch starts the node, which may take clients later or never.
func (n *clusterNode) launch() {
	t := n.cluster.t
	t.Helper()
	var err error
	n.Process, err = process.Start(process.Options{
		Name: n.name, Program: n.cluster.program, Args: []string{"-p", n.path(""), "-c", "weir.conf"}, Log: n.path("output"), Command: n.host.Command,
	})
	if err != nil {
		t.Fatal(err)
	}
	p := n.Process
	t.Cleanup(func() { p.Stop(syscall.SIGTERM, limit) })
}

// shut waits until the node says, by its status and its log, that it takes no clients since the cluster refuses it, and
// checks that it takes none.
func (n *clusterNode) shut(why string) {
	c := n.cluster
	c.t.Helper()
	c.await("the refusal of "+n.name+": "+why, func() error {
		s, err := n.client().Status(c.t.Context())
		if err == nil && !strings.Contains(s.Closed, why) {
			err = fmt.Errorf("closed: %q", s.Closed)
		}
		return err
	})
	if c.answers(n.addr) == nil {
		c.t.Errorf("%s takes clients", n.name)
	}
	c.await("its line", func() error { return logged("the ports for clients stay closed: ", n) })
}

// kill ends the node as a power failure does.
func (n *clusterNode) kill() {
	n.leave()
	n.cluster.model.stopping(n)
	n.Stop(syscall.SIGKILL, limit)
}

// quit ends the node when its last request is done.
func (n *clusterNode) quit() {
	n.leave()
	stopped := n.cluster.model.stopping(n)
	n.Stop(syscall.SIGQUIT, limit)
	stopped()
}

// freeze stops the node in the middle of what it does, as a machine without memory or a paused virtual one does.
func (n *clusterNode) freeze() {
	n.Signal(syscall.SIGSTOP)
	n.shun()
	n.cluster.t.Cleanup(func() { n.Signal(syscall.SIGCONT) }) // or it could not be ended
}

// thaw lets it go on.
func (n *clusterNode) thaw() {
	n.Signal(syscall.SIGCONT)
	n.arrive()
}

// shun has clients go to other nodes, as they do where an outer load balancer asks whether a node is ready.
func (n *clusterNode) shun() {
	n.leave()
	n.reach.Load().end()
}

// unplug pulls the cable of the node.
func (n *clusterNode) unplug() {
	n.host.Cut()
	n.shun()
}

// plug plugs it in again. Clients come back when the node has seen that its servers answer: before, it would send those of a
// server that it could not reach to another one.
func (n *clusterNode) plug() {
	n.cluster.t.Helper()
	n.host.Mend()
	for name, addr := range n.cluster.apps {
		n.cluster.await(n.name+" reaches "+name, func() error {
			state, err := n.state(addr)
			if err == nil && state != "up" {
				err = fmt.Errorf("it is %s", state)
			}
			return err
		})
	}
	n.arrive()
}

// upgrade has a new process take the place of the node's, which no client is to notice.
func (n *clusterNode) upgrade() {
	n.cluster.t.Helper()
	n.order("upgrade", "--watch", "500ms")
	n.follow()
}

// serving is the process that serves now, as the node's pid file says; 0: none.
func (n *clusterNode) serving() int {
	text, err := os.ReadFile(n.path("weir.pid"))
	if err != nil {
		return 0
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text))) // 0 while it is written
	return pid
}

// follow takes note of another process that has taken the node's place.
func (n *clusterNode) follow() {
	t := n.cluster.t
	t.Helper()
	pid := n.serving()
	if pid == 0 || pid == n.ID() {
		return
	}
	p, err := process.Adopt(n.name, n.path("output"), pid)
	if err != nil {
		t.Fatalf("%v%s%s", err, process.LastLines(n.path("error.log"), 30), process.LastLines(n.path("output"), 100))
	}
	t.Cleanup(func() { p.Stop(syscall.SIGTERM, limit) })
	n.Process = p
}

// client asks the node by its control socket.
func (n *clusterNode) client() *control.Client {
	return &control.Client{Path: control.SocketPath(n.path("data"))}
}

// order runs a command against the node, as operators do.
func (n *clusterNode) order(args ...string) string {
	n.cluster.t.Helper()
	cmd := exec.CommandContext(n.cluster.t.Context(), n.cluster.program, append(args, "-p", n.path(""), "-c", "weir.conf")...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		n.cluster.t.Errorf("weir %s on %s: %v: %s", args, n.name, err, out)
	}
	return string(out)
}

// seen asks n times without a cookie and tells who answered, sorted, each once.
func (n *clusterNode) seen(times int) string {
	client := &http.Client{Timeout: limit, Transport: n.cluster.transport()}
	defer client.CloseIdleConnections()
	who := map[string]bool{}
	for range times {
		resp, err := client.Get("http://" + n.addr + "/health")
		if err != nil {
			return err.Error()
		}
		who[resp.Header.Get("X-Server")+strings.TrimPrefix(resp.Status, "200 OK")] = true
		resp.Body.Close()
	}
	return strings.Join(sortedKeys(who), " ")
}

// awaitSeen waits until clients without cookies are answered by these servers, and no others.
func (n *clusterNode) awaitSeen(want string) {
	n.cluster.t.Helper()
	n.cluster.await(n.name+" sends clients to "+want, func() error {
		if got := n.seen(8); got != want {
			return fmt.Errorf("answered by %q", got)
		}
		return nil
	})
}

// log is what the node has logged.
func (n *clusterNode) log() string {
	n.cluster.t.Helper()
	text, err := os.ReadFile(n.path("error.log"))
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	return string(text)
}

// holds tells, by an error, what a node misses of the servers that were added to an upstream, or has too many.
func (n *clusterNode) holds(ctx context.Context, upstream string, want []string) error {
	client := n.client()
	client.Linearizable = true
	u, err := client.Upstream(ctx, upstream)
	if err != nil {
		return err
	}
	var got []string
	for _, s := range u.Servers {
		if s.Source == "added" {
			got = append(got, s.Server)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		return fmt.Errorf("%d servers, not %d: %s", len(got), len(want), strings.Join(got, " "))
	}
	return nil
}
