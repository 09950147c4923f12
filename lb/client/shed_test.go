package client

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

// The longest-idle connections are shed first, and active ones never.
func TestShedIdle(t *testing.T) {
	t.Parallel()
	s := NewSet(nil, nil)
	var all []*Conn
	for i := range closeOneInNIdleConns + 2 {
		c, _ := newIdleConn(t, s, time.Minute)
		s.conns[c] = struct{}{}
		all = append(all, c)
		c.SetIdleSince(wire.Now()-int64(time.Duration(60-i)*time.Minute), true)
	}
	all[0].MarkBusy() // a request has arrived
	all[1].MarkBusy()
	all[1].MarkPartialRequest(wire.Now() - int64(time.Hour)) // a partial request
	if n := s.Shed(); n != closeOneInNIdleConns+1 {
		t.Errorf("%d were idle", n)
	}
	stays := func() bool { return true }
	for i, c := range all {
		ends := i == 1 || i == 2
		if c.ShouldShed() != ends || c.ShouldStayOpenAfterWake(true, stays) == ends {
			t.Errorf("%d: ends %v", i, c.ShouldShed())
		}
		if ends {
			if _, err := c.PeekByte(); err != wire.ErrInterrupted {
				t.Errorf("%d was not woken: %v", i, err)
			}
		}
	}
	if n := NewSet(nil, nil).Shed(); n != 0 {
		t.Errorf("%d of none were idle", n)
	}
}

// A client that has had no response yet gets a longer grace period.
func TestShedIdleSparesUnansweredClients(t *testing.T) {
	t.Parallel()
	s := NewSet(nil, nil)
	awaited, _ := newIdleConn(t, s, time.Minute)
	answered, _ := newIdleConn(t, s, time.Minute)
	now := wire.Now()
	awaited.SetIdleSince(now-int64(time.Minute), false)
	answered.SetIdleSince(now-int64(time.Minute-100*time.Millisecond), true)
	s.conns[awaited] = struct{}{}
	s.conns[answered] = struct{}{}
	s.Shed()
	if awaited.ShouldShed() || !answered.ShouldShed() {
		t.Error("it ends before one that has rested for nearly as long after a response")
	}
	s.Shed()
	if !awaited.ShouldShed() {
		t.Error("it does not end when there is no other")
	}
}

// A connection that is woken while it probes for data, finds none and stays idle can still wait afterward.
func TestWakeDuringIdleProbe(t *testing.T) {
	t.Parallel()
	for name, rest := range map[string]func(*Conn){"idle": (*Conn).MarkIdle, "partial": func(c *Conn) { c.MarkPartialRequest(wire.Now()) }} {
		c, _ := newIdleConn(t, NewSet(nil, nil), time.Millisecond)
		c.wake()
		rest(c)
		c.MarkBusy()
		if _, err := c.PeekByte(); err != wire.ErrTimeout {
			t.Errorf("%s: %v", name, err)
		}
	}
}
