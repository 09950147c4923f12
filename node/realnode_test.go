package node

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/transport"
)

// realMachine gives nodes a private loopback network and a directory on the real machine. It is for upgrades, and for tests that
// reach into a Node. Other tests of whole nodes belong in cluster-test/simulation.
type realMachine struct {
	dir    string
	net    string // 127.x.y.
	secret string
}

func newRealMachine(t *testing.T) *realMachine {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir") // t.TempDir can be too long for the path of a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	m := &realMachine{dir: dir, net: loopback.ReserveSubnet(t)}
	m.secret = filepath.Join(m.dir, "secret")
	if err := os.WriteFile(m.secret, transport.NewSecret().Format(), 0o600); err != nil {
		t.Fatal(err)
	}
	return m
}

// conf returns the configuration of node i, with http in its http block.
func (m *realMachine) conf(i, expect int, http string) string {
	join := ""
	for other := 1; other <= expect; other++ {
		join += fmt.Sprintf(" %s%d:7946", m.net, other)
	}
	return fmt.Sprintf("pid %[1]s/pid%[2]d; error_log stderr debug; events {}\n"+
		"cluster { name test; node n%[2]d; listen %[3]s%[2]d:7946; join%[4]s; expect %[5]d; data %[1]s/data%[2]d; secret %[6]s; }\n"+
		"http { access_log off; server { listen %[3]s%[2]d:8080; location / { proxy_pass http://app; } } %[7]s }\n",
		m.dir, i, m.net, join, expect, m.secret, http)
}

// client returns a client for a node's control socket.
func (m *realMachine) client(i int) *controltest.Client {
	return controltest.NewClient(control.SocketPath(filepath.Join(m.dir, fmt.Sprintf("data%d", i))))
}

// testNode is a running node.
type testNode struct {
	*Node
	url      string
	commands chan Command
	ready    chan struct{} // closed by Options.Ready
	ended    chan error
	stderr   *output
}

// startNode starts a node and waits until it accepts clients or has logged why it does not.
func (m *realMachine) startNode(t *testing.T, i int, conf string, options ...func(*Options)) *testNode {
	t.Helper()
	l := m.startNodeAsync(t, i, conf, options...)
	select {
	case <-l.ready:
	case err := <-l.ended:
		t.Fatalf("node %d: %v\n%s", i, err, l.stderr)
	case <-time.After(testTimeout):
		t.Fatalf("node %d does not start:\n%s", i, l.stderr)
	}
	return l
}

func (m *realMachine) startNodeAsync(t *testing.T, i int, conf string, options ...func(*Options)) *testNode {
	t.Helper()
	file := filepath.Join(m.dir, fmt.Sprintf("n%d.conf", i))
	if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	l := &testNode{
		commands: make(chan Command, 1),
		ready:    make(chan struct{}),
		ended:    make(chan error, 1),
		stderr:   &output{},
		url:      fmt.Sprintf("http://%s%d:8080/", m.net, i),
	}
	o := Options{
		ConfigFile: file,
		Prefix:     m.dir,
		ErrorLog:   StderrLogName,
		Version:    "test",
		Stderr:     l.stderr,
		OnReady:    func() error { close(l.ready); return nil },
	}
	for _, set := range options {
		set(&o)
	}
	var err error
	l.Node, err = New(o)
	if err != nil {
		t.Fatal(err)
	}
	go func() { l.ended <- l.Run(l.commands) }()
	t.Cleanup(func() { l.stop(t) })
	return l
}

func (l *testNode) stop(t *testing.T) {
	t.Helper()
	if l.commands == nil {
		return
	}
	close(l.commands)
	l.commands = nil
	select {
	case err := <-l.ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(2 * testTimeout):
		t.Fatalf("does not stop:\n%s", l.stderr)
	}
	if t.Failed() {
		t.Logf("%s", l.stderr)
	}
}

// eventually waits until cond returns true.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(2 * testTimeout); !cond(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("never: %s", what)
		}
	}
}
