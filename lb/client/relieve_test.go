package client

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

// TestRelieve: those end that have rested for longest, and none that is in work.
func TestRelieve(t *testing.T) {
	t.Parallel()
	s := NewSet(nil, nil)
	var all []*Conn
	for i := range relievePart + 2 {
		c, _ := resting(t, s, time.Minute)
		s.conns[c] = struct{}{}
		all = append(all, c)
		c.IdleSince(wire.Now()-int64(time.Duration(60-i)*time.Minute), true)
	}
	all[0].MarkBusy() // a request has come
	all[1].MarkBusy()
	all[1].MarkPartial(wire.Now() - int64(time.Hour)) // a part of one
	if n := s.Relieve(); n != relievePart+1 {
		t.Errorf("%d were idle", n)
	}
	stays := func() bool { return true }
	for i, c := range all {
		ends := i == 1 || i == 2
		if c.Unneeded() != ends || c.Stays(true, stays) == ends {
			t.Errorf("%d: ends %v", i, c.Unneeded())
		}
		if ends {
			if _, err := c.PeekByte(); err != wire.ErrInterrupted {
				t.Errorf("%d was not woken: %v", i, err)
			}
		}
	}
	if n := NewSet(nil, nil).Relieve(); n != 0 {
		t.Errorf("%d of none were idle", n)
	}
}

// TestRelieveAwaited: a client that has had no reply yet is spared for longer than others.
func TestRelieveAwaited(t *testing.T) {
	t.Parallel()
	s := NewSet(nil, nil)
	awaited, _ := resting(t, s, time.Minute)
	answered, _ := resting(t, s, time.Minute)
	now := wire.Now()
	awaited.IdleSince(now-int64(time.Minute), false)
	answered.IdleSince(now-int64(time.Minute-100*time.Millisecond), true)
	s.conns[awaited], s.conns[answered] = struct{}{}, struct{}{}
	if s.Relieve(); awaited.Unneeded() || !answered.Unneeded() {
		t.Error("it ends before one that has rested for nearly as long after a reply")
	}
	if s.Relieve(); !awaited.Unneeded() {
		t.Error("it does not end when there is no other")
	}
}

// TestWokenWhileLooking: a connection that is woken while it looks for bytes, finds none and rests on, can wait again afterwards.
func TestWokenWhileLooking(t *testing.T) {
	t.Parallel()
	for name, rest := range map[string]func(*Conn){"idle": (*Conn).MarkIdle, "partial": func(c *Conn) { c.MarkPartial(wire.Now()) }} {
		c, _ := resting(t, NewSet(nil, nil), time.Millisecond)
		c.wake()
		rest(c)
		c.MarkBusy()
		if _, err := c.PeekByte(); err != wire.ErrTimeout {
			t.Errorf("%s: %v", name, err)
		}
	}
}
