package nodetest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/ingress/ingresscontroller"
)

// version is that of the nodes and the commands.
const version = "test"

// Node is a machine for weir. It keeps its files and its faults across restarts.
type Node struct {
	*simhost.Machine
	Name  string
	Disk  simhost.Disk    // of the data directory
	DNS   *dnstest.Server // this machine's view of the DNS, for the system's resolver and for "resolver 127.0.0.53"
	Shell host.Host       // for programs other than weir

	// WriteConf uses these parts of the configuration.
	MainConf, ClusterLines, HTTP string
	// ShutdownTimeout is the worker_shutdown_timeout. The default is 2s.
	ShutdownTimeout string
	// Join replaces the nodes that Run has created in this node's "join". It then never starts a cluster.
	Join []*Node
	// Version, if set, is the version that the next run states.
	Version string
	// Ingress, if not nil, makes the next run an Ingress controller.
	Ingress *ingresscontroller.Options

	cluster   *Cluster
	pageCache *simhost.PageCache       // nil before EnablePowerCuts
	current   atomic.Pointer[instance] // nil before the first start
}

// instance is one run of weir.
type instance struct {
	node     *node.Node
	commands chan node.Command
	isReady  atomic.Bool
	exited   chan struct{}
	// disconnect cuts the run off from its machine, and returns the size that its log had then.
	disconnect func() (logSize int)
}

// AddNode adds a machine without starting weir. It is not in the "join" of the others, and has the http block of the first one.
func (c *Cluster) AddNode() *Node {
	c.T.Helper()
	n := &Node{Machine: c.Network.AddMachine(), Name: fmt.Sprint("n", len(c.Nodes)+1), cluster: c}
	n.Disk = simhost.Disk{Machine: n.Machine, Dir: n.Path("data")}
	n.Shell = n.NewProcess().Host()
	c.Must(os.Mkdir(n.Path(""), 0o700))
	n.startNameServer()
	c.Nodes = append(c.Nodes, n)
	n.HTTP = c.Nodes[0].HTTP
	return n
}

// String returns the name.
func (n *Node) String() string { return n.Name }

// Path returns the path of a file in the node's directory.
func (n *Node) Path(name string) string { return filepath.Join(n.cluster.Dir, n.Name, name) }

// ClusterAddr returns the address of "listen" in the cluster block.
func (n *Node) ClusterAddr() netip.AddrPort { return netip.AddrPortFrom(n.Addr, GossipPort) }

// Conf returns the configuration that follows from the node's fields and the cluster's. It has no cluster block if Run has created
// no nodes.
func (n *Node) Conf() string {
	c := n.cluster
	state := "data data;"
	if len(c.seeds) > 0 {
		state = fmt.Sprintf("cluster { name shop; node %s; listen %v; %s data data; secret %s; %s %s }",
			n.Name, n.ClusterAddr(), n.joinLines(), c.SecretFile(), c.ClusterLines, n.ClusterLines)
	}
	process := "worker_shutdown_timeout " + cmp.Or(n.ShutdownTimeout, "2s") + "; error_log error.log notice; pid weir.pid; events {}"
	return fmt.Sprintf("%s\n%s\nhttp { access_log off; %s }\n%s", process, state, n.HTTP, n.MainConf)
}

func (n *Node) joinLines() string {
	line := func(nodes []*Node) string {
		text := "join"
		for _, other := range nodes {
			text += " " + other.ClusterAddr().String()
		}
		return text + ";"
	}
	if n.Join != nil {
		return line(n.Join)
	}
	return fmt.Sprintf("%s expect %d;", line(n.cluster.seeds), len(n.cluster.seeds))
}

// WriteConf writes Conf to weir.conf.
func (n *Node) WriteConf() { n.WriteFile("weir.conf", n.Conf()) }

// WriteFile writes a file in the node's directory, and returns its path.
func (n *Node) WriteFile(name, text string) string {
	n.cluster.T.Helper()
	n.cluster.Must(os.WriteFile(n.Path(name), []byte(text), 0o600))
	return n.Path(name)
}

// Launch starts weir with the file weir.conf, without waiting for it.
func (n *Node) Launch() {
	n.cluster.T.Helper()
	if n.IsRunning() {
		n.cluster.T.Fatalf("%s is already running", n)
	}
	p := n.NewProcess()
	run := &instance{commands: make(chan node.Command, 2), exited: make(chan struct{})}
	run.disconnect = sync.OnceValue(func() int {
		defer p.Kill()
		return len(n.Log())
	})
	var err error
	run.node, err = node.New(node.Options{
		Host:       p.Host(),
		Prefix:     n.Path(""),
		ConfigFile: "weir.conf",
		ErrorLog:   "error.log",
		Version:    cmp.Or(n.Version, version),
		Stderr:     io.Discard,
		Ingress:    n.Ingress,
		OnReady: func() error {
			run.isReady.Store(true)
			return nil
		},
	})
	n.cluster.Must(err)
	n.current.Store(run)
	go func() {
		defer close(run.exited)
		_ = run.node.Run(run.commands) // the log has the error
		time.Sleep(time.Millisecond)   // the last data leaves the sockets
		run.disconnect()
	}()
}

// Start writes the configuration, starts weir, and waits until it has opened its ports or decided to leave them closed.
func (n *Node) Start() {
	n.cluster.T.Helper()
	n.WriteConf()
	n.Launch()
	n.AwaitStartup()
}

// AwaitStartup waits until weir has opened its ports or decided to leave them closed.
func (n *Node) AwaitStartup() {
	n.cluster.T.Helper()
	n.cluster.Await("the startup of "+n.Name, func() error {
		if !n.current.Load().isReady.Load() {
			return errors.New("it has not finished")
		}
		return nil
	})
}

// IsRunning reports whether weir has been started and has not exited.
func (n *Node) IsRunning() bool {
	run := n.current.Load()
	if run == nil {
		return false
	}
	select {
	case <-run.exited:
		return false
	default:
		return true
	}
}

// Quit shuts weir down gracefully, like SIGQUIT.
func (n *Node) Quit() { n.stop(node.Quit) }

// Stop shuts weir down quickly, like SIGTERM.
func (n *Node) Stop() { n.stop(node.Stop) }

// Kill ends weir like SIGKILL: from now on it neither sends a packet nor changes its data directory. Kill returns when its goroutines
// have stopped, which can take a few seconds. PowerOff simulates the loss of the machine.
func (n *Node) Kill() {
	logSize := n.current.Load().disconnect()
	n.Stop()
	_ = os.Truncate(n.Path("error.log"), int64(logSize)) // the test may have moved the file
}

// EnablePowerCuts begins to track what is synced in the data directory, which slows down its writes.
func (n *Node) EnablePowerCuts() {
	n.pageCache = n.Disk.AddPageCache("raft.db", "snapshots")
}

// PowerOff is like Unplug and Kill, and the data directory loses what was not synced. It needs EnablePowerCuts before the first start.
// powerOn plugs the machine in again, without starting weir.
func (n *Node) PowerOff() (powerOn func()) {
	powerOn = n.Unplug()
	n.current.Load().disconnect()
	time.Sleep(time.Nanosecond) // the system calls in progress end
	if err := n.pageCache.Lose(); err != nil {
		n.cluster.T.Errorf("the disk of %s: %v", n, err)
	}
	n.Kill()
	n.ChangeBootID()
	return powerOn
}

func (n *Node) stop(kind node.CommandKind) {
	run := n.current.Load()
	run.commands <- node.Command{Kind: kind, Cause: "signal received"}
	select {
	case <-run.exited:
	case <-time.After(awaitTimeout):
		n.cluster.T.Errorf("%s does not stop", n)
	}
}

// Features returns the features of a node that has finished its startup.
func (n *Node) Features() []admin.Feature { return n.current.Load().node.Features() }

// Log returns the error log.
func (n *Node) Log() string {
	text, _ := os.ReadFile(n.Path("error.log")) // it is missing before the first start
	return string(text)
}

// AwaitLog waits until the error log contains a text.
func (n *Node) AwaitLog(text string) {
	n.cluster.T.Helper()
	n.cluster.Await("the log of "+n.Name, func() error {
		if !strings.Contains(n.Log(), text) {
			return fmt.Errorf("it lacks %q", text)
		}
		return nil
	})
}

// checkLog fails the test if weir has recovered from a panic, and shows the end of the log if the test has failed.
func (n *Node) checkLog() {
	t := n.cluster.T
	if _, report, found := strings.Cut(n.Log(), "panic"); found {
		t.Errorf("%s: panic%.3000s", n, report)
	}
	if t.Failed() && n.current.Load() != nil {
		t.Logf("the log of %s:%s", n, process.LastLines(n.Path("error.log"), cmp.Or(n.cluster.LogLines, 20)))
	}
}
