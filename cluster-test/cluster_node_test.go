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
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/node/control"
)

// clusterNode is one node of a cluster.
type clusterNode struct {
	*process.Process
	cluster        *cluster
	name           string
	host           *network.Host // nil on loopback
	addr           string        // address for clients
	listen         string        // gossip address; node-to-node TCP uses the next port
	secret         string        // path of the secret file
	clusterName    string
	configuredName string // overrides name in the configuration if set
	mainConf       string // further directives of the main context
	http           string // contents of the http block
	servers        string // extra server blocks, appended by cluster.writeConf
	running        atomic.Bool
	frozen         atomic.Bool
	outages        atomic.Int64                 // times it was stopped or became unreachable
	reach          atomic.Pointer[reachability] // for the current run
}

// reachability is canceled when a node can no longer respond, so that clients do not wait for it.
type reachability struct {
	context.Context
	cancel context.CancelFunc
}

// markUp marks the node as available to clients.
func (n *clusterNode) markUp() {
	ctx, end := context.WithCancel(context.Background())
	n.reach.Store(&reachability{ctx, end})
	n.running.Store(true)
}

// markDown marks the node as stopping. In-flight requests may still complete.
func (n *clusterNode) markDown() {
	n.running.Store(false)
	n.outages.Add(1)
}

// path returns the path of a file in the node's directory.
func (n *clusterNode) path(name string) string { return filepath.Join(n.cluster.dir, n.name, name) }

func (n *clusterNode) writeConf() {
	n.cluster.t.Helper()
	text := fmt.Sprintf(`worker_processes 1; worker_shutdown_timeout 2s; error_log error.log notice; pid weir.pid; events {}
cluster { name %s; node %s; listen %s; join %s; expect %d; data data; secret %s; %s }
http { %s %s }
`, n.clusterName, cmp.Or(n.configuredName, n.name), n.listen, n.cluster.joinAddrs(), len(n.cluster.nodes), n.secret, n.cluster.clusterLines,
		cmp.Or(n.cluster.logConf, "access_log off;"), n.http)
	if err := os.WriteFile(n.path("weir.conf"), []byte(text+n.mainConf), 0o644); err != nil {
		n.cluster.t.Fatal(err)
	}
}

// start starts the node and waits until it accepts clients.
func (n *clusterNode) start() {
	t := n.cluster.t
	t.Helper()
	n.cluster.beforeRepair()
	_ = os.Remove(n.path("access.log")) // the counters start again too
	started := n.cluster.onStart(n)
	n.launch()
	n.awaitServing()
	started()
}

// awaitServing waits until the node accepts clients.
func (n *clusterNode) awaitServing() {
	t := n.cluster.t
	t.Helper()
	if err := n.AwaitReady(t.Context(), testTimeout, func() error { return n.cluster.probe(n.addr) }); err != nil {
		t.Fatalf("%v%s", err, process.LastLines(n.path("error.log"), 20))
	}
	n.markUp()
}

// launch starts the node without waiting for it to accept clients.
func (n *clusterNode) launch() {
	t := n.cluster.t
	t.Helper()
	var err error
	n.Process, err = process.Start(process.Options{
		Name: n.name, Program: n.cluster.binary, Args: []string{"-p", n.path(""), "-c", "weir.conf"}, LogFile: n.path("output"), Command: n.host.Command,
	})
	if err != nil {
		t.Fatal(err)
	}
	p := n.Process
	t.Cleanup(func() { p.Stop(syscall.SIGTERM, testTimeout) })
}

// awaitRejected waits until the node's status, health summary and log show that the cluster rejected it, and checks
// that it accepts no clients.
func (n *clusterNode) awaitRejected(why string) {
	c := n.cluster
	c.t.Helper()
	c.await("the refusal of "+n.name+": "+why, func() error {
		s, err := n.client().Status(c.t.Context())
		if err == nil && !strings.Contains(s.PortsClosed, why) {
			err = fmt.Errorf("closed: %q", s.PortsClosed)
		}
		return err
	})
	c.awaitProblem("ports_closed/"+cmp.Or(n.configuredName, n.name), why, n)
	if c.probe(n.addr) == nil {
		c.t.Errorf("%s takes clients", n.name)
	}
	c.await("its line", func() error { return checkLogged("not accepting clients: ", n) })
}

// kill sends SIGKILL, simulating a power failure.
func (n *clusterNode) kill() {
	n.markDown()
	n.cluster.onStop(n)
	n.Stop(syscall.SIGKILL, testTimeout)
}

// quit shuts the node down gracefully.
func (n *clusterNode) quit() {
	n.markDown()
	stopped := n.cluster.onStop(n)
	n.Stop(syscall.SIGQUIT, testTimeout)
	stopped()
}

// freeze sends SIGSTOP, simulating a machine that is out of memory or a paused VM.
func (n *clusterNode) freeze() {
	n.frozen.Store(true)
	n.Signal(syscall.SIGSTOP)
	n.markUnreachable()
	n.cluster.t.Cleanup(func() { n.Signal(syscall.SIGCONT) }) // a stopped process cannot shut down
}

// thaw resumes a frozen node.
func (n *clusterNode) thaw() {
	n.Signal(syscall.SIGCONT)
	n.frozen.Store(false)
	n.markUp()
}

// markUnreachable sends clients to other nodes, as an external load balancer's readiness check would.
func (n *clusterNode) markUnreachable() {
	n.markDown()
	n.reach.Load().cancel()
}

// unplug takes the node's network link down.
func (n *clusterNode) unplug() {
	n.host.Unplug()
	n.markUnreachable()
}

// replug brings the link back up. Clients return only once the node sees its backends as healthy; before that it would
// send sticky clients to the wrong backend.
func (n *clusterNode) replug() {
	n.cluster.t.Helper()
	n.cluster.beforeRepair()
	n.host.Replug()
	for name, addr := range n.cluster.apps {
		n.cluster.await(n.name+" reaches "+name, func() error {
			state, err := n.peerState(addr)
			if err == nil && state != "up" {
				err = fmt.Errorf("it is %s", state)
			}
			return err
		})
	}
	n.markUp()
}

// upgrade replaces the node's process with a new one, which must be invisible to clients.
func (n *clusterNode) upgrade() {
	n.cluster.t.Helper()
	n.cli("upgrade", "--watch", "500ms")
	n.adoptNewProcess()
}

// currentPID returns the PID in the node's pid file, or 0 if there is none.
func (n *clusterNode) currentPID() int { return readPIDFile(n.path("weir.pid")) }

// currentPIDs returns the currentPID of each node.
func (c *cluster) currentPIDs() (pids []int) {
	for _, n := range c.nodes {
		pids = append(pids, n.currentPID())
	}
	return pids
}

// readPIDFile returns the PID in a file, or 0 if there is none.
func readPIDFile(file string) int {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text))) // 0 while the file is being written
	return pid
}

// adoptNewProcess starts tracking the process that has replaced the node's.
func (n *clusterNode) adoptNewProcess() {
	t := n.cluster.t
	t.Helper()
	pid := n.currentPID()
	if pid == 0 || pid == n.PID() {
		return
	}
	p, err := process.Adopt(n.name, n.path("output"), pid)
	if err != nil {
		t.Fatalf("%v%s%s", err, process.LastLines(n.path("error.log"), 30), process.LastLines(n.path("output"), 100))
	}
	t.Cleanup(func() { p.Stop(syscall.SIGTERM, testTimeout) })
	n.Process = p
}

// client returns a client for the node's control socket.
func (n *clusterNode) client() *control.Client {
	return &control.Client{SocketPath: control.SocketPath(n.path("data"))}
}

// cli runs a weir command against the node.
func (n *clusterNode) cli(args ...string) string {
	n.cluster.t.Helper()
	cmd := exec.CommandContext(n.cluster.t.Context(), n.cluster.binary, append(args, "-p", n.path(""), "-c", "weir.conf")...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		n.cluster.t.Errorf("weir %s on %s: %v: %s", args, n.name, err, out)
	}
	return string(out)
}

// sampleBackends sends requests without cookies and returns the sorted, distinct backends that responded.
func (n *clusterNode) sampleBackends(times int) string {
	client := &http.Client{Timeout: testTimeout, Transport: n.cluster.transport()}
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

// awaitBackends waits until exactly the given backends serve clients without cookies.
func (n *clusterNode) awaitBackends(want string) {
	n.cluster.t.Helper()
	n.cluster.await(n.name+" sends clients to "+want, func() error {
		// Sticky requests count as round-robin picks, so a backend with sticky clients gets new ones only from a burst.
		var samples [16]string
		var burst sync.WaitGroup
		for i := range samples {
			burst.Go(func() { samples[i] = n.sampleBackends(2) })
		}
		burst.Wait()
		names := strings.Fields(strings.Join(samples[:], " "))
		slices.Sort(names)
		if got := strings.Join(slices.Compact(names), " "); got != want {
			return fmt.Errorf("answered by %q", got)
		}
		return nil
	})
}

// log returns the node's error log.
func (n *clusterNode) log() string {
	n.cluster.t.Helper()
	text, err := os.ReadFile(n.path("error.log"))
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	return string(text)
}

// checkAddedServers returns an error unless the servers added to the upstream are exactly want.
func (n *clusterNode) checkAddedServers(ctx context.Context, upstream string, want []string) error {
	client := n.client()
	client.LinearizableReads = true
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
