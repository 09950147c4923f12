package client

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/wire"
)

// echoServer implements a line-based, non-HTTP protocol.
type echoServer struct {
	set     *ConnSet
	watcher *wire.IdleWatcher // parks idle connections; nil disables parking
	number  atomic.Uint64     // configuration generation
	dropped atomic.Bool       // the configuration no longer serves the connections
}

func (e *echoServer) serve(nc net.Conn, socket *listen.Socket) {
	c := &Conn{}
	if err := c.Init(e.set, nc, socket); err != nil || !e.set.Add(c) {
		nc.Close()
		return
	}
	bind := func() bool {
		c.ConfigGeneration = uint32(e.number.Load())
		return !e.dropped.Load()
	}
	if !bind() || c.ReadProxyHeader(time.Minute, bind) != nil {
		e.end(c)
		return
	}
	c.MarkHandshakesDone()
	e.serveLines(c, bind, false, false)
}

func (e *echoServer) end(c *Conn) {
	c.CloseWith(CloseOptions{})
	e.set.Remove(c)
}

// serveLines echoes lines until the connection ends or is parked. parked is true on resume.
func (e *echoServer) serveLines(c *Conn, bind AttachConfigFunc, served, parked bool) {
	buf := make([]byte, 100)
	for waits := parked; ; parked = false {
		if !waits { // otherwise keep the current deadline
			c.SetReadTimeout(wire.Now(), time.Minute)
		}
		c.MarkIdle()
		if e.watcher != nil && !parked && c.Park(e.watcher, resumeFunc(func() { e.serveLines(c, bind, served, true) })) {
			return
		}
		n, err := c.Read(buf)
		c.MarkBusy()
		waits = err == wire.ErrInterrupted && c.ShouldStayOpenAfterWake(served, bind)
		if waits {
			continue
		}
		if err == nil {
			served = true
			_, err = fmt.Fprintf(c, "%s %s", c.Proxied.Source, buf[:n])
		}
		if err != nil {
			e.end(c)
			return
		}
	}
}

// Connection setup, and waking on reload and drain, also work for a non-HTTP protocol and for parked connections.
func TestAnyProtocol(t *testing.T) {
	t.Parallel()
	testAnyProtocol(t, &echoServer{})
}

func TestParked(t *testing.T) {
	t.Parallel()
	w, err := wire.NewIdleWatcher(host.Host{}, nil, func() {})
	if err != nil {
		t.Fatal(err)
	}
	testAnyProtocol(t, &echoServer{watcher: w})
	if err := w.Close(); err != nil {
		t.Error(err)
	}
}

func testAnyProtocol(t *testing.T, e *echoServer) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	gone := make(chan struct{})
	e.set = NewSet(e.serve, func() { close(gone) })
	dial := func() (io.Writer, *bufio.Reader) {
		far, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { far.Close() })
		far.SetDeadline(time.Now().Add(30 * time.Second))
		near, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		e.set.Accept(near, nil)
		io.WriteString(far, "PROXY TCP4 192.0.2.1 192.0.2.2 8080 443\r\n")
		return far, bufio.NewReader(far)
	}
	send := func(w io.Writer, r *bufio.Reader) {
		t.Helper()
		io.WriteString(w, "hello\n")
		if got, err := r.ReadString('\n'); got != "192.0.2.1:8080 hello\n" {
			t.Errorf("%q, %v", got, err)
		}
	}
	reload := func() {
		e.set.SetGeneration(e.number.Add(1))
		e.set.WakeIdle()
	}
	w, r := dial()
	send(w, r)
	reload()
	send(w, r)
	e.dropped.Store(true)
	reload()
	if _, err := r.ReadByte(); err != io.EOF {
		t.Errorf("a connection without a slot was not closed: %v", err)
	}
	e.dropped.Store(false)
	w, r = dial()
	send(w, r)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := e.set.Drain(ctx, func() error { return nil }); err != nil {
		t.Error(err)
	}
	if _, err := r.ReadByte(); err != io.EOF {
		t.Errorf("a connection is still open after draining: %v", err)
	}
	e.set.Close()
	<-gone
}

// A reload, a second drain or a race between MarkIdle and Drain wakes a connection again while it waits for its last request.
func TestSecondWakeKeepsDrainGracePeriod(t *testing.T) {
	t.Parallel()
	s := NewSet(nil, nil)
	c, _ := newIdleConn(t, s, time.Hour)
	wake := func() int64 {
		t.Helper()
		if !c.ShouldStayOpenAfterWake(true, func() bool { return true }) {
			t.Fatal("the connection was closed before its last request")
		}
		return c.ReadDeadline()
	}
	keepalive := c.ReadDeadline()
	s.SetKeepIdleOnDrain(true)
	s.SetDraining(true)
	if first, second := wake(), wake(); first != keepalive || second != keepalive {
		t.Error("the keepalive timeout was changed")
	}
	s.SetKeepIdleOnDrain(false)
	grace := wake()
	if grace > wire.Now()+int64(DrainGracePeriod) {
		t.Error("the grace period has not started")
	}
	if wake() != grace {
		t.Error("the grace period was extended")
	}
	s.SetDraining(false)
	wake()
	if c.AwaitingRequestInDrain() {
		t.Error("the connection still awaits its last request after the drain was undone")
	}
}

// A client that sends its PROXY header during a shutdown, and then nothing, must not hold that up until its timeout.
func TestDrainGracePeriodAfterProxyHeader(t *testing.T) {
	t.Parallel()
	s := NewSet(nil, nil)
	c, far := newIdleConn(t, s, time.Hour)
	c.Start = c.Start.Add(-FirstRequestLimit)
	s.stopping.Store(true)
	s.SetDraining(true)
	c.MarkBusy()
	c.ShouldStayOpenAfterWake(false, func() bool { return true })
	stop := time.AfterFunc(30*time.Second, func() { far.Close() })
	defer stop.Stop()
	if _, err := c.peekFirstByte(time.Hour, func() bool { return true }); err != wire.ErrInterrupted {
		t.Errorf("got %v, want ErrInterrupted", err)
	}
}
