package listen

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestAcceptContinuesAfterShedding checks that accepting resumes at once, without a report, while idle connections can
// be shed.
func TestAcceptContinuesAfterShedding(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &fakeListener{script: make(chan error, 10), closed: make(chan struct{})}
		for _, err := range []error{syscall.EMFILE, nil, syscall.EMFILE, nil} {
			l.script <- err
		}
		room, reports := 1, 0
		var times []time.Duration
		start := time.Now()
		lane := l.run(&acceptor{
			handle: func(*Conn, *Socket) { times = append(times, time.Since(start)) }, report: func(error) { reports++ },
			headroom: headroom{shedIdle: func() bool { room--; return room >= 0 }},
		})
		<-time.After(10 * time.Second) // synctest's fake time
		synctest.Wait()
		if len(times) != 2 || times[0] != shedPause || times[1] != shedPause+acceptBackoff || reports != 1 {
			t.Errorf("connections after %v, %d reports", times, reports)
		}
		if err := lane.close(); err != nil {
			t.Error(err)
		}
	})
}

// TestHeadroom checks that idle connections are shed when descriptors run low, and that accepting stops at the reserve.
func TestHeadroom(t *testing.T) {
	t.Parallel()
	all, free := countDescriptors(3)
	if free <= 0 || free >= all {
		t.Errorf("%d of %d are free", free, all)
	}
	relieved := 0
	for _, c := range []struct{ part, relieved, allowed int }{
		{2, 0, all / 2 / 4}, {shedDivisor + 1, 1, all / (shedDivisor + 1) / 4}, {reserveDivisor + 1, 1, 0},
	} {
		r := headroom{shedIdle: func() bool { relieved++; return true }, reaper: &reaper{}, lastFD: all - all/c.part}
		if allowed := r.allowance(); allowed != c.allowed || relieved != c.relieved {
			t.Errorf("with 1/%d left: %d allowed, %d times relieved", c.part, allowed, relieved)
		}
	}
}
