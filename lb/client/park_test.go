package client

import (
	"net"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/wire"
)

// newIdleConn returns an idle connection with the given read timeout, and its client end.
func newIdleConn(t *testing.T, s *ConnSet, within time.Duration) (*Conn, net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	far, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	near, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	c := &Conn{}
	if err := c.Init(s, near, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(); far.Close() })
	c.SetReadTimeout(wire.Now(), within)
	c.MarkIdle()
	return c, far
}

type resumeFunc func()

func (f resumeFunc) Resume() { f() }

// Whatever unparks a connection, it resumes exactly once and sees the cause.
func TestPark(t *testing.T) {
	t.Parallel()
	w, err := wire.NewIdleWatcher(host.Host{}, nil, func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	const long = time.Minute
	for _, tt := range []struct {
		name   string
		within time.Duration
		event  func(c *Conn, far net.Conn)
		want   error
	}{
		{"bytes", long, func(_ *Conn, far net.Conn) { far.Write([]byte("x")) }, nil},
		{"its time is over", 20 * time.Millisecond, func(*Conn, net.Conn) {}, wire.ErrTimeout},
		{"woken", long, func(c *Conn, _ net.Conn) { c.wake() }, wire.ErrInterrupted},
		{"no time, and bytes", 0, func(_ *Conn, far net.Conn) { far.Write([]byte("x")) }, nil},
	} {
		s := NewSet(nil, nil)
		c, far := newIdleConn(t, s, tt.within)
		again := make(chan error, 2)
		if !c.Park(w, resumeFunc(func() {
			_, err := c.PeekByte()
			again <- err
		})) {
			t.Errorf("%s: not parked", tt.name)
			continue
		}
		tt.event(c, far)
		select {
		case err := <-again:
			if err != tt.want {
				t.Errorf("%s: %v", tt.name, err)
			}
		case <-time.After(30 * time.Second):
			t.Errorf("%s: not served again", tt.name)
		}
		c.unpark() // too late
		s.workers.Close()
		if len(again) > 0 {
			t.Errorf("%s: served twice", tt.name)
		}
	}
}

// A woken connection is not parked.
func TestParkWoken(t *testing.T) {
	t.Parallel()
	w, err := wire.NewIdleWatcher(host.Host{}, nil, func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	c, _ := newIdleConn(t, NewSet(nil, nil), time.Minute)
	c.wake()
	if c.Park(w, resumeFunc(func() { t.Error("served by another") })) {
		t.Error("parked")
	}
	if _, err := c.PeekByte(); err != wire.ErrInterrupted {
		t.Error(err)
	}
}
