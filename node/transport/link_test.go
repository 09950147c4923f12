package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/testing/loopback"
)

// timeout limits every wait in these tests.
const timeout = time.Minute

// testLog collects log lines that tests can wait for.
type testLog struct {
	mu      sync.Mutex
	lines   []string
	updated chan struct{}
}

func newTestLog() *testLog { return &testLog{updated: make(chan struct{}, 1000)} }

func (d *testLog) log(text string) {
	d.mu.Lock()
	d.lines = append(d.lines, text)
	d.mu.Unlock()
	d.updated <- struct{}{}
}

// waitFor waits for a line that contains part.
func (d *testLog) waitFor(t *testing.T, part string) {
	t.Helper()
	deadline := time.After(timeout)
	for {
		d.mu.Lock()
		all := strings.Join(d.lines, "\n")
		d.mu.Unlock()
		if strings.Contains(all, part) {
			return
		}
		select {
		case <-d.updated:
		case <-deadline:
			t.Fatalf("no line with %q in:\n%s", part, all)
		}
	}
}

func (d *testLog) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.lines)
}

// testNode is a Link with its address and log.
type testNode struct {
	*Link
	addr string
	logs *testLog
}

func start(t *testing.T, o Options) testNode {
	t.Helper()
	var err error
	if o.Listener == nil {
		o.Listener, err = net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
	}
	n := testNode{addr: o.Listener.Addr().String(), logs: newTestLog()}
	o.Log = n.logs.log
	o.Tasks = task.NewSupervisor(n.logs.log)
	if o.Identity == nil {
		o.Identity = NewIdentity()
	}
	if o.Cluster == "" {
		o.Cluster = "shop"
	}
	n.Link, err = Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

func timeoutContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

func echo(_ context.Context, from RemoteNode, body []byte) ([]byte, error) {
	return fmt.Appendf(nil, "%s says %s", from.ID, body), nil
}

// TestCall checks that a call reaches its handler with the caller's identity, and that the response returns.
func TestCall(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{
		"echo": echo,
		"fail": func(context.Context, RemoteNode, []byte) ([]byte, error) { return nil, errors.New("not today") },
		"long": func(context.Context, RemoteNode, []byte) ([]byte, error) { return make([]byte, MaxBodySize+1), nil },
		"trip": func(context.Context, RemoteNode, []byte) ([]byte, error) { panic("tripped") },
	}})
	for range 3 { // later calls reuse the first connection
		if got, err := a.Call(timeoutContext(t), b.addr, "echo", []byte("hello")); err != nil || string(got) != a.opts.Identity.ID+" says hello" {
			t.Fatalf("%q, %v", got, err)
		}
	}
	for _, c := range []struct {
		verb    string
		body    int
		wantErr string
		undone  bool
	}{
		{"fail", 0, "not today", false},
		{"long", 0, "response of 1048577 bytes exceeds the limit of 1048576", false},
		{"trip", 0, "internal error", false},
		{"none", 0, `method "none" is not supported`, true},
		{"echo", MaxBodySize + 1, "invalid RPC", true},
		{"", 0, "invalid RPC", true},
	} {
		_, err := a.Call(timeoutContext(t), b.addr, c.verb, make([]byte, c.body))
		var failed *CallError
		if !errors.As(err, &failed) || failed.HandlerNotRun != c.undone || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: %v", c.verb, err)
		}
	}
	if got, err := a.Call(timeoutContext(t), b.addr, "echo", make([]byte, MaxBodySize-100)); err != nil || len(got) < MaxBodySize-100 {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	b.logs.waitFor(t, `"cluster RPC handler": tripped`)
}

// TestConcurrentCallsKeepConnections checks that a burst of calls leaves its connections in the pool. Otherwise most
// calls under load need a TLS handshake, and queries time out.
func TestConcurrentCallsKeepConnections(t *testing.T) {
	t.Parallel()
	const burst = 32
	arrived := make(chan struct{}, burst)
	release := make(chan struct{})
	secrets := []*Secret{NewSecret()}
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{"wait": func(ctx context.Context, _ RemoteNode, _ []byte) ([]byte, error) {
		arrived <- struct{}{}
		select {
		case <-release:
		case <-ctx.Done():
		}
		return nil, nil
	}}})
	ctx := timeoutContext(t)
	var calls sync.WaitGroup
	for range burst {
		calls.Go(func() {
			if _, err := a.Call(ctx, b.addr, "wait", nil); err != nil {
				t.Error(err)
			}
		})
		select { // one handshake at a time, so that none times out on a busy machine
		case <-arrived:
		case <-ctx.Done():
		}
	}
	close(release)
	calls.Wait()
	a.idleRPCConns.mu.Lock()
	defer a.idleRPCConns.mu.Unlock()
	if got := len(a.idleRPCConns.idle[b.addr]); got != burst {
		t.Errorf("got %d idle connections, want %d", got, burst)
	}
}

// TestCallBurst checks that a node does not open so many connections at once that the remote node aborts handshakes.
func TestCallBurst(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{"echo": echo}})
	var calls sync.WaitGroup
	for range 2 * maxConcurrentHandshakes {
		calls.Go(func() { _, _ = a.Call(timeoutContext(t), b.addr, "echo", nil) }) // may time out on a busy machine
	}
	calls.Wait()
	b.logs.mu.Lock()
	defer b.logs.mu.Unlock()
	if text := strings.Join(b.logs.lines, "\n"); strings.Contains(text, "too many concurrent handshakes") {
		t.Error(text)
	}
}

// TestCallAfterRestart checks that a call succeeds although the idle connections are dead.
func TestCallAfterRestart(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	a := start(t, Options{Secrets: secrets})
	listener, err := net.Listen("tcp", loopback.FreeAddr(t).String()) // a port that stays free between the two starts
	if err != nil {
		t.Fatal(err)
	}
	o := Options{Secrets: secrets, Cluster: "shop", Identity: NewIdentity(), RPCHandlers: map[string]Handler{"echo": echo}, Log: newTestLog().log}
	for range 3 {
		o.Listener = listener
		b, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := a.Call(timeoutContext(t), listener.Addr().String(), "echo", nil); err != nil {
			t.Fatal(err)
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		listener, err = net.Listen("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
	}
	_ = listener.Close() // nothing listens from here on
	var failed *CallError
	if _, err := a.Call(timeoutContext(t), listener.Addr().String(), "echo", nil); !errors.As(err, &failed) {
		t.Fatal(err)
	}
}

// TestCallDeadline checks that a call honors the caller's deadline and passes it to the handler.
func TestCallDeadline(t *testing.T) {
	t.Parallel()
	const callTimeout = 40 * time.Second // less than maxCallTimeout
	secrets := []*Secret{NewSecret()}
	until := make(chan time.Time, 1)
	gone := make(chan struct{})
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{"wait": func(ctx context.Context, _ RemoteNode, _ []byte) ([]byte, error) {
		deadline, _ := ctx.Deadline()
		until <- deadline
		<-gone
		return nil, ctx.Err()
	}}})
	from := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
	defer cancel()
	failed := make(chan error, 1)
	go func() { _, err := a.Call(ctx, b.addr, "wait", nil); failed <- err }()
	select {
	case deadline := <-until: // later than requested by the transit time of the call
		if deadline.Before(from.Add(callTimeout-time.Second)) || deadline.After(time.Now().Add(callTimeout)) {
			t.Errorf("the handler's deadline is %v, %v after the call", deadline, deadline.Sub(from))
		}
	case err := <-failed:
		t.Fatal(err)
	}
	cancel()
	var err *CallError
	if !errors.As(<-failed, &err) || err.HandlerNotRun || !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	close(gone)
}

// TestCallToBusyNode checks that an abandoned call reports whether the node answered other calls meanwhile.
func TestCallToBusyNode(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	waiting := make(chan struct{})
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{"echo": echo, "wait": func(context.Context, RemoteNode, []byte) ([]byte, error) {
		waiting <- struct{}{}
		<-t.Context().Done()
		return nil, nil
	}}})
	for _, busy := range []bool{true, false} { // the response of the first round must not count in the second
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		failed := make(chan error, 1)
		go func() { _, err := a.Call(ctx, b.addr, "wait", nil); failed <- err }()
		select {
		case <-waiting:
		case err := <-failed:
			t.Fatal(err)
		}
		if busy {
			if _, err := a.Call(ctx, b.addr, "echo", nil); err != nil {
				t.Fatal(err)
			}
		}
		cancel()
		if err, ok := errors.AsType[*CallError](<-failed); !ok || err.Busy != busy {
			t.Errorf("got %#v, want Busy %t", err, busy)
		}
	}
}

// A dial must not need an unused port: upstream connections in TIME_WAIT can occupy the whole ephemeral range.
func TestDialSharesLocalPorts(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets})
	c, err := a.dial(timeoutContext(t), b.addr, protocolRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	raw, err := c.NetConn().(*net.TCPConn).SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			if on, err := syscall.GetsockoptInt(int(fd), syscall.IPPROTO_IP, optionBindAddressNoPort); on != 1 {
				t.Errorf("IP_BIND_ADDRESS_NO_PORT is %d, %v", on, err)
			}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestStreams checks that connections reach the stream layer of their protocol and identify the remote node.
func TestStreams(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets})
	for _, s := range []struct{ from, to *StreamLayer }{{a.RaftLayer(), b.RaftLayer()}, {a.GossipLayer(), b.GossipLayer()}} {
		out, err := s.from.Dial(timeoutContext(t), b.addr)
		if err != nil {
			t.Fatal(err)
		}
		in, err := s.to.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if got := in.(*Conn).RemoteNode().ID; got != a.opts.Identity.ID {
			t.Errorf("accepted of %s", got)
		}
		if got := out.(*Conn).RemoteNode().ID; got != b.opts.Identity.ID {
			t.Errorf("dialled %s", got)
		}
		if _, err := out.Write([]byte("entry")); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 5)
		if _, err := io.ReadFull(in, got); err != nil || string(got) != "entry" {
			t.Errorf("%q, %v", got, err)
		}
		_ = in.Close()
		_ = out.Close()
	}
	if err := b.GossipLayer().Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := b.GossipLayer().Accept(); !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
}

// TestRefused checks that a foreign node is rejected and that both sides report the reason.
func TestRefused(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	known := NewIdentity()
	admit := func(p RemoteNode) error {
		if p.ID == known.ID && !p.PublicKey.Equal(known.PublicKey()) {
			return errors.New("it joined with another key")
		}
		return nil
	}
	thief := NewIdentity()
	thief.ID = known.ID
	for _, c := range []struct {
		name  string
		o     Options
		here  string // the error on the dialing node
		there string
	}{
		{"secret", Options{Secrets: []*Secret{NewSecret()}}, "has a different cluster secret", "cluster secret or cluster name differs"},
		{"cluster", Options{Secrets: secrets, Cluster: "bank"}, `remote node is in cluster "shop", this node in "bank"`, "cluster name differs"},
		{"identity", Options{Secrets: secrets, Identity: thief},
			"rejected the connection: node " + known.ID + " is not admitted: it joined with another key", "it joined with another key"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			b := start(t, Options{Secrets: secrets, AdmitNode: admit})
			a := start(t, c.o)
			for range 3 {
				_, err := a.Call(timeoutContext(t), b.addr, "echo", nil)
				var failed *CallError
				if !errors.As(err, &failed) || !failed.HandlerNotRun || !strings.Contains(err.Error(), c.here) {
					t.Errorf("%v", err)
				}
			}
			b.logs.waitFor(t, c.there)
			if n := b.logs.count(); n != 1 {
				t.Errorf("%d lines", n)
			}
		})
	}
}

// TestImpersonationIsRejected checks that a node does not talk to one that uses another node's ID.
func TestImpersonationIsRejected(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	b := start(t, Options{Secrets: secrets})
	a := start(t, Options{Secrets: secrets, AdmitNode: func(RemoteNode) error { return errors.New("it was removed") }})
	if _, err := a.RaftLayer().Dial(timeoutContext(t), b.addr); err == nil || !strings.Contains(err.Error(), "it was removed") {
		t.Error(err)
	}
}

// TestDisallowedSourceAddress checks that a connection from a disallowed address is closed unread, counted, and logged
// once. A node dials from its listening address.
func TestDisallowedSourceAddress(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{"echo": echo}, AllowAddr: func(from netip.Addr) bool {
		return from == netip.MustParseAddr("127.0.0.1")
	}})
	for i := range 3 {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
		c, err := d.DialContext(timeoutContext(t), "tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Read(make([]byte, 1)); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("connection %d: %d bytes, %v", i, n, err)
		}
	}
	b.logs.waitFor(t, "rejected traffic from 127.0.0.2: source address is not permitted")
	if b.BlockedConnCount() != 3 || b.logs.count() != 1 {
		t.Errorf("%d are counted, %d lines", b.BlockedConnCount(), b.logs.count())
	}

	elsewhere, err := net.Listen("tcp", "127.0.0.3:0")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		from net.Listener // nil for 127.0.0.1
		ok   bool
	}{{nil, true}, {elsewhere, false}} {
		a := start(t, Options{Secrets: secrets, Listener: c.from})
		if _, err := a.Call(timeoutContext(t), b.addr, "echo", []byte("hello")); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
	b.logs.waitFor(t, "rejected traffic from 127.0.0.3: source address is not permitted")
}

// TestRecheck checks that a removed node loses its connections and cannot make calls.
func TestRecheck(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	var removed sync.Map
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{"echo": echo}, AdmitNode: func(p RemoteNode) error {
		if _, gone := removed.Load(p.ID); gone {
			return errors.New("it was removed")
		}
		return nil
	}})
	a := start(t, Options{Secrets: secrets})
	stream, err := a.RaftLayer().Dial(timeoutContext(t), b.addr)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.Call(timeoutContext(t), b.addr, "echo", nil); err != nil {
		t.Fatal(err)
	}
	removed.Store(a.opts.Identity.ID, true)
	b.DisconnectUnadmittedNodes()
	if _, err := stream.Read(make([]byte, 1)); err == nil {
		t.Error("the stream was not closed")
	}
	if _, err := a.Call(timeoutContext(t), b.addr, "echo", nil); err == nil || !strings.Contains(err.Error(), "it was removed") {
		t.Error(err)
	}
}

// TestRemovalDuringHandshake checks that a node that is removed just after it was admitted keeps no connection.
func TestRemovalDuringHandshake(t *testing.T) {
	t.Parallel()
	for i, side := range []string{"dialing", "accepting"} {
		secrets := []*Secret{NewSecret()}
		options := []Options{{Secrets: secrets}, {Secrets: secrets}}
		var removed atomic.Bool
		options[i].AdmitNode = func(RemoteNode) error {
			if removed.Swap(true) {
				return errors.New("it was removed")
			}
			return nil
		}
		a := start(t, options[0])
		b := start(t, options[1])
		stream, err := a.RaftLayer().Dial(timeoutContext(t), b.addr)
		if err != nil {
			continue
		}
		_ = stream.SetDeadline(time.Now().Add(timeout))
		if _, err := stream.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the %s node keeps the connection", side)
		}
	}
}

// TestAdmitCaller checks that a node that only AdmitRPCCaller accepts can make calls but cannot open streams.
func TestAdmitCaller(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{"echo": echo},
		AdmitNode: func(RemoteNode) error { return errors.New("it was removed") }, AdmitRPCCaller: func(RemoteNode) error { return nil }})
	a := start(t, Options{Secrets: secrets})
	for range 2 {
		if _, err := a.Call(timeoutContext(t), b.addr, "echo", nil); err != nil {
			t.Error(err)
		}
		b.DisconnectUnadmittedNodes()
	}
	if _, err := a.RaftLayer().Dial(timeoutContext(t), b.addr); err == nil || !strings.Contains(err.Error(), "it was removed") {
		t.Error(err)
	}
}

// TestNewSecret checks that a new secret locks out nodes that have only the old one.
func TestNewSecret(t *testing.T) {
	t.Parallel()
	old := NewSecret()
	next := NewSecret()
	a := start(t, Options{Secrets: []*Secret{old}, RPCHandlers: map[string]Handler{"echo": echo}})
	b := start(t, Options{Secrets: []*Secret{old}, RPCHandlers: map[string]Handler{"echo": echo}})
	call := func(from, to testNode) error {
		_, err := from.Call(timeoutContext(t), to.addr, "echo", nil)
		return err
	}
	for _, step := range []struct {
		of      testNode
		secrets []*Secret
	}{{a, []*Secret{old, next}}, {b, []*Secret{next, old}}, {a, []*Secret{next}}} {
		if err := step.of.SetSecrets(step.secrets); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(call(a, b), call(b, a)); err != nil {
			t.Fatal(err)
		}
	}
	thief := start(t, Options{Secrets: []*Secret{old}})
	if err := call(thief, a); err == nil {
		t.Error("the old secret is still accepted")
	}
}

// TestGarbageIsRejected checks that connections with invalid data are rejected, hold no resources, and are logged once.
func TestGarbageIsRejected(t *testing.T) {
	t.Parallel()
	b := start(t, Options{Secrets: []*Secret{NewSecret()}, RPCHandlers: map[string]Handler{"echo": echo}})
	for range 20 {
		c, err := net.Dial("tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte("GET / HTTP/1.1\r\nHost: lb\r\n\r\n")); err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, c) // until it is closed
		_ = c.Close()
	}
	b.logs.waitFor(t, "rejected traffic from 127.0.0.1: remote host did not start a TLS handshake")
	if n := b.logs.count(); n != 1 {
		t.Errorf("%d lines", n)
	}
}

// TestNoCertificate checks that a TLS client without a certificate is rejected.
func TestNoCertificate(t *testing.T) {
	t.Parallel()
	b := start(t, Options{Secrets: []*Secret{NewSecret()}})
	c, err := tls.Dial("tcp", b.addr, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocolRPC}})
	if err == nil {
		_, err = c.Read(make([]byte, 1))
		_ = c.Close()
	}
	if err == nil {
		t.Error("let in")
	}
	b.logs.waitFor(t, "certificate")
}

// TestStalledHandshakesAreEvicted checks that silent connections cannot block real handshakes.
func TestStalledHandshakesAreEvicted(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{"echo": echo}})
	for range maxConcurrentHandshakes + 10 {
		c, err := net.Dial("tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	if _, err := a.Call(timeoutContext(t), b.addr, "echo", nil); err != nil {
		t.Fatal(err)
	}
	b.logs.waitFor(t, "too many concurrent handshakes")
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.handshakingConns) > maxConcurrentHandshakes {
		t.Errorf("%d handshakes", len(b.handshakingConns))
	}
}

// TestOversizedFrame checks that a node that announces an oversized frame is disconnected.
func TestOversizedFrame(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets})
	c, err := a.dial(timeoutContext(t), b.addr, protocolRPC)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write([]byte{0xff, 0xff, 0xff, 0xff, 1, 2, 3}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("answered")
	}
	b.logs.waitFor(t, "malformed RPC frame: declared length 4294967295")
}
