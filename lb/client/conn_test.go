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

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/wire"
)

// echoServer implements a line-based, non-HTTP protocol.
type echoServer struct {
	set     *Set
	watcher *wire.Watcher // parks idle connections; nil disables parking
	number  atomic.Uint64 // configuration generation
	dropped atomic.Bool   // the configuration no longer serves the connections
}

func (e *echoServer) serve(nc net.Conn, socket *listen.Socket) {
	c := &Conn{}
	if err := c.Init(e.set, nc, socket); err != nil || !e.set.Add(c) {
		nc.Close()
		return
	}
	bind := func() bool {
		c.Generation = uint32(e.number.Load())
		return !e.dropped.Load()
	}
	if !bind() || c.ReadProxyHeader(time.Minute, bind) != nil {
		e.end(c)
		return
	}
	c.SetupDone()
	e.serveLines(c, bind, false, false)
}

func (e *echoServer) end(c *Conn) {
	c.CloseWith(CloseOptions{})
	e.set.Remove(c)
}

// serveLines echoes lines until the connection ends or is parked. parked is true on resume.
func (e *echoServer) serveLines(c *Conn, bind BindFunc, served, parked bool) {
	buf := make([]byte, 100)
	for waits := parked; ; parked = false {
		if !waits { // otherwise keep the current deadline
			c.SetReadTimeout(wire.Now(), time.Minute)
		}
		c.MarkIdle()
		if e.watcher != nil && !parked && c.Park(e.watcher, func() { e.serveLines(c, bind, served, true) }) {
			return
		}
		n, err := c.Read(buf)
		c.MarkBusy()
		if waits = err == wire.ErrInterrupted && c.ShouldKeepWaiting(served, bind); waits {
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
	w, err := wire.NewWatcher()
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
	ask := func(w io.Writer, r *bufio.Reader) {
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
	ask(w, r)
	reload()
	ask(w, r)
	e.dropped.Store(true)
	reload()
	if _, err := r.ReadByte(); err != io.EOF {
		t.Errorf("a connection without a place goes on: %v", err)
	}
	e.dropped.Store(false)
	w, r = dial()
	ask(w, r)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := e.set.Drain(ctx, func() error { return nil }); err != nil {
		t.Error(err)
	}
	if _, err := r.ReadByte(); err != io.EOF {
		t.Errorf("a connection outlives the draining: %v", err)
	}
	e.set.Close()
	<-gone
}
