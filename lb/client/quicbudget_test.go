package client

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

// fakeQUICConn is an established QUIC connection that records how it was closed.
type fakeQUICConn struct {
	Conn
	idleSince time.Time // zero while it has requests
	closed    string
	unread    int64
}

func (c *fakeQUICConn) Wake()      {}
func (c *fakeQUICConn) Shutdown()  { c.closed = "aborted" }
func (c *fakeQUICConn) CloseIdle() { c.closed = "gracefully" }

func (c *fakeQUICConn) UnreadBytes() int64   { return c.unread }
func (c *fakeQUICConn) BusySince() int64     { return 0 }
func (c *fakeQUICConn) RemoteAddr() net.Addr { return &net.UDPAddr{} }

func (c *fakeQUICConn) IdleTime() (time.Duration, bool, bool) {
	return time.Since(c.idleSince), true, !c.idleSince.IsZero()
}

// newSimulatedSet returns a set for a synctest bubble, whose clock starts before that of wire.Now.
func newSimulatedSet(quicBudget int64) *ConnSet {
	time.Sleep(-time.Duration(wire.Now())) // simulated
	s := NewSet(nil, nil)
	s.SetQUICBudget(quicBudget)
	return s
}

// addQUICConn adds a connection with requests that wait for its client, or an idle one.
func addQUICConn(s *ConnSet, waitingRequests int) *fakeQUICConn {
	c := &fakeQUICConn{}
	c.InitQUIC(s, nil)
	s.AddQUIC(&c.Conn, c)
	c.MarkQUICEstablished()
	if waitingRequests == 0 {
		c.idleSince = time.Now()
	}
	for range waitingRequests {
		s.BeginQUICRequest()
		c.WaitMeter().BeginWait()
	}
	return c
}

func TestQUICBudgetShedsLongestIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSimulatedSet(8 * QUICConnMemory)
		var all []*fakeQUICConn
		for s.HasQUICCapacity(true) && len(all) < 100 {
			all = append(all, addQUICConn(s, 0))
			time.Sleep(5 * time.Millisecond) // simulated
		}
		if len(all) != 8 || !s.CheckQUICBudget() {
			t.Fatalf("%d connections were admitted", len(all))
		}
		for range 10 {
			time.Sleep(time.Second) // simulated
			s.HasQUICCapacity(true)
		}
		for i, c := range all {
			if (c.closed == "gracefully") != (i < 2) {
				t.Errorf("connection %d: closed is %q", i, c.closed)
			}
			s.Remove(&c.Conn)
		}
		if used := s.quicBudget.used.Load(); used != 0 {
			t.Errorf("%d bytes remain in the budget", used)
		}
	})
}

func TestLowMemoryHoldsBackQUIC(t *testing.T) {
	t.Parallel()
	s := NewSet(nil, nil)
	for _, low := range []bool{true, false} {
		s.SetLowMemory(low)
		if s.HasQUICCapacity(true) == low {
			t.Errorf("low memory is %v, and so is the capacity", low)
		}
	}
}

// The client that keeps the most requests waiting is closed first, whatever resource is short.
func TestShedsSlowestClient(t *testing.T) {
	t.Parallel()
	for name, shed := range map[string]func(*ConnSet){
		"descriptors": func(s *ConnSet) { s.Shed() },
		"memory":      func(s *ConnSet) { s.ShedForMemory() },
		"QUIC budget": func(s *ConnSet) { s.HasQUICCapacity(true) },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSimulatedSet(QUICConnMemory)
			paused := addQUICConn(s, 1)
			time.Sleep(time.Hour) // simulated
			idle := addQUICConn(s, 0)
			stalled := addQUICConn(s, 100)
			reading := addQUICConn(s, 200)
			time.Sleep(time.Second) // simulated
			reading.WaitMeter().AddProgress(10 << 20)
			fresh := addQUICConn(s, 300)
			time.Sleep(lagAllowance / 2) // simulated
			shed(s)
			synctest.Wait()
			if stalled.closed != "aborted" || paused.closed+idle.closed+reading.closed+fresh.closed != "" {
				t.Errorf("%s: stalled %q, paused %q, idle %q, reading %q, fresh %q",
					name, stalled.closed, paused.closed, idle.closed, reading.closed, fresh.closed)
			}
		})
	}
}

func TestShedForMemoryClosesMostUnreadData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSimulatedSet(0)
		small := addQUICConn(s, 1)
		large := addQUICConn(s, 1)
		largest := addQUICConn(s, 1)
		small.unread = 64 << 10
		large.unread = 1 << 20
		largest.unread = 8 << 20
		for _, want := range []*fakeQUICConn{largest, large} {
			n := s.ShedForMemory()
			synctest.Wait()
			if n != 1 || want.closed != "aborted" {
				t.Fatalf("%d closed; the one with %d unread bytes: %q", n, want.unread, want.closed)
			}
			s.Remove(&want.Conn)
		}
		if s.ShedForMemory() != 0 {
			t.Error("a connection with little unread data was closed")
		}
	})
}

func TestQUICBudgetKeepsReserve(t *testing.T) {
	t.Parallel()
	s := NewSet(nil, nil)
	s.SetQUICBudget(8 * quicRequestMemory)
	for range 7 {
		s.BeginQUICRequest()
	}
	if s.HasQUICCapacity(false) || !s.HasQUICCapacity(true) {
		t.Error("the last eighth is not reserved")
	}
}
