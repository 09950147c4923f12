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

// echo serves lines of text, a protocol that is not HTTP.
type echo struct {
	set     *Set
	watcher *wire.Watcher // parks connections that wait; nil: they are not
	number  atomic.Uint64 // of the configuration
	dropped atomic.Bool   // it has no place for the connections
}

func (e *echo) serve(nc net.Conn, socket *listen.Socket) {
	c := &Conn{}
	if err := c.Init(e.set, nc, socket); err != nil || !e.set.Enter(c) {
		nc.Close()
		return
	}
	place := func() bool {
		c.Generation = uint32(e.number.Load())
		return !e.dropped.Load()
	}
	if !place() || c.ReadProxy(time.Minute, place) != nil {
		e.end(c)
		return
	}
	c.Begun()
	e.converse(c, place, false, false)
}

func (e *echo) end(c *Conn) {
	c.End(Ending{})
	e.set.Leave(c)
}

// converse serves lines until the connection ends or is parked. parked: it was.
func (e *echo) converse(c *Conn, place Place, served, parked bool) {
	buf := make([]byte, 100)
	for waits := parked; ; parked = false {
		if !waits { // else the wait goes on
			c.ReadWithin(wire.Now(), time.Minute)
		}
		c.MarkIdle()
		if e.watcher != nil && !parked && c.Park(e.watcher, func() { e.converse(c, place, served, true) }) {
			return
		}
		n, err := c.Read(buf)
		c.MarkBusy()
		if waits = err == wire.ErrInterrupted && c.Stays(served, place); waits {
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

// TestAnyProtocol: what comes before a protocol, and the waking by a reload and
// by draining, are the same for one that is not HTTP, and for connections that
// are parked.
func TestAnyProtocol(t *testing.T) {
	t.Parallel()
	anyProtocol(t, &echo{})
}

func TestParked(t *testing.T) {
	t.Parallel()
	w, err := wire.NewWatcher()
	if err != nil {
		t.Fatal(err)
	}
	anyProtocol(t, &echo{watcher: w})
	if err := w.Close(); err != nil {
		t.Error(err)
	}
}

func anyProtocol(t *testing.T, e *echo) {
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
