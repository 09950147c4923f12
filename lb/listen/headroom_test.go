package listen

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestRelieve: while others make room, accepting goes on at once, and nothing is reported.
func TestRelieve(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &scripted{script: make(chan error, 10), closed: make(chan struct{})}
		for _, err := range []error{syscall.EMFILE, nil, syscall.EMFILE, nil} {
			l.script <- err
		}
		room, reports := 1, 0
		var times []time.Duration
		start := time.Now()
		lane := l.run(&acceptor{
			handle: func(*Conn, *Socket) { times = append(times, time.Since(start)) }, report: func(error) { reports++ },
			headroom: headroom{relieve: func() bool { room--; return room >= 0 }},
		})
		<-time.After(10 * time.Second) // of the bubble's time
		synctest.Wait()
		if len(times) != 2 || times[0] != relievePause || times[1] != relievePause+acceptPause || reports != 1 {
			t.Errorf("connections after %v, %d reports", times, reports)
		}
		if err := lane.close(); err != nil {
			t.Error(err)
		}
	})
}

// TestHeadroom: connections end ahead of need where few descriptors are left, and nobody is accepted where they are the last.
func TestHeadroom(t *testing.T) {
	t.Parallel()
	all, free := descriptors(3)
	if free <= 0 || free >= all {
		t.Errorf("%d of %d are free", free, all)
	}
	relieved := 0
	for _, c := range []struct{ part, relieved, allowed int }{
		{2, 0, all / 2 / 4}, {relievePart + 1, 1, all / (relievePart + 1) / 4}, {lastPart + 1, 1, 0},
	} {
		r := headroom{relieve: func() bool { relieved++; return true }, reaper: &reaper{}, newest: all - all/c.part}
		if allowed := r.allowance(); allowed != c.allowed || relieved != c.relieved {
			t.Errorf("with 1/%d left: %d allowed, %d times relieved", c.part, allowed, relieved)
		}
	}
}
