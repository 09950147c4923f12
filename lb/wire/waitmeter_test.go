package wire_test

import (
	"io"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

func TestWaitMeter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var m wire.WaitMeter
		check := func(after time.Duration, what string, wantLag time.Duration, wantWaiters int) {
			t.Helper()
			time.Sleep(after) // simulated
			if lag, waiters := m.Lag(); lag.Round(time.Millisecond) != wantLag || waiters != wantWaiters {
				t.Errorf("%s: lag %v of %d waiters, want %v of %d", what, lag, waiters, wantLag, wantWaiters)
			}
		}
		check(time.Hour, "unused", 0, 0)
		m.BeginWait()
		check(time.Second, "one waiter", time.Second, 1)
		m.EndWait(1)
		m.BeginWait()
		check(0, "a trickle does not clear the lag", time.Second, 1)
		m.BeginWait()
		check(time.Second, "each waiter counts", 3*time.Second, 2)
		m.EndWait(wire.MinTransferRate)
		check(0, "progress", 2*time.Second, 1)
		m.AddProgress(1 << 30)
		check(time.Second, "progress cannot be saved up", time.Second, 1)
		m.EndWait(0)
		check(time.Second, "no waiter", 0, 0)
		m.BeginWait()
		check(0, "a pause clears the lag", 0, 1)
	})
}

// A peer's reads count as progress even if they are too small to unblock the write.
func TestBlockedWriteIsMetered(t *testing.T) {
	t.Parallel()
	s, remote := streamPair(t)
	s.Control(func(fd int) { _ = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, 4<<20) })
	go s.Write(make([]byte, 64<<20)) //nolint:errcheck // it ends with the connection
	poll := time.Tick(5 * time.Millisecond)
	const stall = 300 * time.Millisecond
	for end := time.Now().Add(timeout); ; <-poll {
		s.RecordAckedBytes()
		if lag, _ := s.PeerLag(); lag >= stall {
			break
		}
		if time.Now().After(end) {
			t.Fatal("a blocked write has no lag")
		}
	}
	if _, err := io.CopyN(io.Discard, remote, 512<<10); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(timeout); ; <-poll {
		s.RecordAckedBytes()
		if lag, _ := s.PeerLag(); lag < stall {
			return
		}
		if time.Now().After(end) {
			t.Fatal("reading does not reduce the lag")
		}
	}
}

func TestRetryOutOfFDs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		failure  error
		freeFrom time.Duration
		canShed  bool
		want     error
	}{
		{"a slow client is shed", syscall.EMFILE, time.Second, true, nil},
		{"shedding does not help", syscall.EMFILE, time.Minute, true, syscall.EMFILE},
		{"nothing to shed", syscall.EMFILE, time.Nanosecond, false, syscall.EMFILE},
		{"another error", syscall.ENOENT, time.Nanosecond, true, syscall.ENOENT},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := wire.RetryOutOfFDs(func() bool { return c.canShed }, func() error {
				if time.Since(start) < c.freeFrom {
					return c.failure
				}
				return nil
			})
			if err != c.want {
				t.Errorf("%s: got %v, want %v", c.name, err, c.want)
			}
		})
	}
}
