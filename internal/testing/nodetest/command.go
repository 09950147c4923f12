package nodetest

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/cmd/weir/cli"
	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/node/control"
)

// Client returns a client for the node's control socket.
func (n *Node) Client() *controltest.Client {
	client := controltest.NewClient(control.SocketPath(n.Path("data")))
	client.Host = n.Shell
	return client
}

// Run runs a weir command on the node's machine, for at most an hour.
func (n *Node) Run(args ...string) (exitCode int, output string) {
	return n.RunWithin(time.Hour, args...)
}

// RunWithin is like Run, with a limit. The exit code is -1 if the command was killed because of it.
func (n *Node) RunWithin(limit time.Duration, args ...string) (exitCode int, output string) {
	endOfOptions := slices.Index(args, "--")
	if endOfOptions < 0 {
		endOfOptions = len(args)
	}
	args = slices.Insert(slices.Clone(args), endOfOptions, "-p", n.Path(""), "-c", "weir.conf")
	p := n.NewProcess()
	defer p.Kill()
	var out terminal
	program := &cli.Program{Host: p.Host(), Version: version, Stdout: &out, Stderr: &out}
	exited := make(chan int, 1)
	go func() { exited <- program.Run(args) }()
	select {
	case exitCode = <-exited:
	case <-time.After(limit):
		exitCode = -1
	}
	return exitCode, out.String()
}

// MustRun is like Run, and ends the test if the command fails.
func (n *Node) MustRun(args ...string) (output string) {
	n.cluster.T.Helper()
	exitCode, output := n.Run(args...)
	if exitCode != 0 {
		n.cluster.T.Fatalf("weir %s on %s: exit code %d\n%s", strings.Join(args, " "), n, exitCode, output)
	}
	return output
}

// terminal collects the output of a command. It is safe for concurrent use.
type terminal struct {
	mu   sync.Mutex
	text strings.Builder
}

func (t *terminal) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.Write(p)
}

func (t *terminal) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.String()
}
