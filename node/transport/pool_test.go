package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// gatedListener counts its connections, and hands none to its Link until open is closed.
type gatedListener struct {
	net.Listener
	open     chan struct{}
	accepted atomic.Int32
}

func newGatedListener(t *testing.T) *gatedListener {
	t.Helper()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return &gatedListener{Listener: inner, open: make(chan struct{})}
}

func (l *gatedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.accepted.Add(1)
		<-l.open
	}
	return conn, err
}

func TestRetriesContinueOneHandshake(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	listener := newGatedListener(t)
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets, Listener: listener, RPCHandlers: map[string]Handler{"echo": echo}})
	for range 5 {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		if _, err := a.Call(ctx, b.addr, "echo", nil); err == nil {
			t.Error("a call succeeded without a handshake")
		}
		cancel()
	}
	close(listener.open)
	if _, err := a.Call(t.Context(), b.addr, "echo", nil); err != nil {
		t.Fatal(err)
	}
	// A call that times out during connect() may leave a connection without a handshake.
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.conns) != 1 {
		t.Errorf("%d handshakes on %d connections, want 1", len(a.conns), listener.accepted.Load())
	}
}

func TestLateResponseKeepsConnection(t *testing.T) {
	t.Parallel()
	secrets := []*Secret{NewSecret()}
	ctx, giveUp := context.WithCancel(t.Context())
	respond := make(chan struct{})
	a := start(t, Options{Secrets: secrets})
	b := start(t, Options{Secrets: secrets, RPCHandlers: map[string]Handler{"echo": echo, "late": func(context.Context, RemoteNode, []byte) ([]byte, error) {
		giveUp()
		<-respond
		return []byte("late"), nil
	}}})
	if _, err := a.Call(ctx, b.addr, "late", nil); err == nil {
		t.Fatal("the canceled call succeeded")
	}
	canceledAt := time.Now()
	close(respond)
	for deadline := time.After(timeout); !a.idleRPCConns.respondedSince(b.addr, canceledAt); {
		select {
		case <-deadline:
			t.Fatal("the connection did not return to the pool")
		case <-time.After(time.Millisecond):
		}
	}
	if got, err := a.Call(t.Context(), b.addr, "echo", []byte("next")); err != nil || string(got) == "late" {
		t.Errorf("the next call got %q, %v", got, err)
	}
}
