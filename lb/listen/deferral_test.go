package listen

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/epoll"
)

// testTimeout is generous even for a busy machine.
const testTimeout = 20 * time.Second

// testDeferral is a deferral with a channel of its dispatched connections.
type testDeferral struct {
	*firstBytesWaiter
	dispatched chan net.Conn
}

// newTestDeferral returns a deferral. Unless sweeps is set, it never dispatches silent connections by itself.
func newTestDeferral(t *testing.T, sweeps bool) testDeferral {
	t.Helper()
	handed := make(chan net.Conn, 10)
	d, err := newFirstBytesWaiter(nil, func(c net.Conn, _ *Socket) { handed <- c }, new(atomic.Int64))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.close(); err != nil {
			t.Error(err)
		}
	})
	d.sweepScheduled = !sweeps
	return testDeferral{d, handed}
}

func (h testDeferral) next(t *testing.T) net.Conn {
	t.Helper()
	select {
	case c := <-h.dispatched:
		return c
	case <-time.After(testTimeout):
		t.Fatal("no connection was dispatched")
		return nil
	}
}

func anyPort() AddressSpec { return AddressSpec{Addr: netip.MustParseAddrPort("127.0.0.1:0")} }

func TestDeferralWaitsForBytes(t *testing.T) {
	t.Parallel()
	h := newTestDeferral(t, false)
	quiet, first := acceptOne(t, newFDReaper(), anyPort())
	leaving, second := acceptOne(t, newFDReaper(), anyPort())
	h.dispatchOrDefer(first, nil)
	h.dispatchOrDefer(second, nil)
	if len(h.dispatched) > 0 || h.count() != 2 {
		t.Fatalf("%d connections are deferred, %d were dispatched; want 2, 0", h.count(), len(h.dispatched))
	}
	leaving.Close()
	if got := h.next(t); got != second {
		t.Error("want the connection that the client closed to be dispatched")
	}
	if _, err := quiet.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	if got := h.next(t); got != first {
		t.Error("want the connection with data to be dispatched")
	}
	if first.TimeSinceDeferredAccept() <= 0 {
		t.Error("DeferredFor() <= 0, want a positive duration")
	}
	p := make([]byte, 5)
	if n, err := io.ReadFull(first, p); err != nil || string(p[:n]) != "hello" {
		t.Errorf("read %q, %v", p[:n], err)
	}
	if h.count() != 0 {
		t.Error("some connections are still deferred")
	}
}

func TestDeferralDispatches(t *testing.T) {
	t.Parallel()
	end := func(d *firstBytesWaiter) { _ = d.close() } // the error is checked during cleanup
	for _, tt := range []struct {
		name  string
		peeks bool
		ready bool // data has already arrived
		then  func(*firstBytesWaiter)
	}{
		{name: "bytes are there", ready: true},
		{name: "silent for long", peeks: true},
		{name: "flush", then: (*firstBytesWaiter).flush},
		{name: "end", then: end},
	} {
		h := newTestDeferral(t, tt.peeks)
		client, c := acceptOne(t, newFDReaper(), anyPort())
		if tt.ready {
			if _, err := client.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
			if err := firstByte(c); err != nil {
				t.Fatal(err)
			}
		}
		h.dispatchOrDefer(c, nil)
		if tt.then != nil {
			tt.then(h.firstBytesWaiter)
		}
		if got := h.next(t); got != c {
			t.Errorf("%s: the wrong connection was dispatched", tt.name)
		}
		if held := c.TimeSinceDeferredAccept() > 0; held == tt.ready {
			t.Errorf("%s: held back %v", tt.name, held)
		}
	}
}

// firstByte waits until a connection has data, without consuming it.
func firstByte(c *Conn) error {
	for until := time.Now().Add(testTimeout); c.hasNoData(); {
		if time.Now().After(until) {
			return errors.New("no bytes")
		}
		runtime.Gosched()
	}
	return nil
}

func TestClosedDeferralDispatchesAtOnce(t *testing.T) {
	t.Parallel()
	h := newTestDeferral(t, true)
	if err := errors.Join(h.close(), h.close()); err != nil {
		t.Error(err)
	}
	_, c := acceptOne(t, newFDReaper(), anyPort())
	h.dispatchOrDefer(c, nil)
	if len(h.dispatched) != 1 {
		t.Error("the connection was deferred, want it dispatched")
	}
}

// TestStopDispatchesDeferred checks that Stop does not lose clients that have connected but sent nothing.
func TestStopDispatchesDeferred(t *testing.T) {
	t.Parallel()
	handed := make(chan net.Conn, 10)
	s := New(Config{OnAccept: func(c net.Conn, _ *Socket) { handed <- c }, ReportError: func(err error) { t.Error(err) }})
	change, err := s.Open([]AddressSpec{anyPort()})
	if err != nil {
		t.Fatal(err)
	}
	if err := change.Commit(); err != nil {
		t.Fatal(err)
	}
	client, err := net.Dial("tcp", s.Sockets()[0].Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for until := time.Now().Add(testTimeout); s.firstBytesWaiter.Load().count() == 0 && len(handed) == 0; {
		if time.Now().After(until) {
			t.Fatal("the connection is not accepted")
		}
		runtime.Gosched()
	}
	if err := s.PauseAccepting(); err != nil {
		t.Error(err)
	}
	if len(handed) != 1 {
		t.Error("the connection was not dispatched before Stop returned")
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	(<-handed).Close()
}

func (d *firstBytesWaiter) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.recentConns) + len(d.olderConns)
}

// Data may arrive just as a deferral is closed.
func TestDeferralCloseRacesWithData(t *testing.T) {
	t.Parallel()
	h := newTestDeferral(t, false)
	client, c := acceptOne(t, newFDReaper(), anyPort())
	instance, err := epoll.Open(host.Host{})
	if err != nil {
		t.Fatal(err)
	}
	d := &firstBytesWaiter{
		handleConn:      h.handleConn,
		numAwaitingData: new(atomic.Int64),
		epoll:           instance,
		recentConns:     map[int32]connAwaitingData{},
		olderConns:      map[int32]connAwaitingData{},
		sweepScheduled:  true,
	}
	d.dispatchOrDefer(c, nil)
	noticed := make(chan struct{})
	ending := make(chan struct{})
	ended := make(chan error, 1)
	go instance.Wait(func(list []epoll.Event) {
		close(noticed)
		<-ending
		d.handleReadable(list)
	})
	if _, err := client.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	<-noticed
	go func() { ended <- d.close() }()
	h.next(t)
	for range 1000 { // until one blocks on the other
		runtime.Gosched()
	}
	close(ending)
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(testTimeout):
		t.Fatal("timed out waiting for completion")
	}
}
