package wire_test

import (
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/wire"
)

// idleSocket is a socket that waits in an IdleWatcher.
type idleSocket struct {
	t       *testing.T
	stream  *wire.Stream
	peer    *net.TCPConn
	watcher *wire.IdleWatcher
	watch   wire.IdleWatch
	waiting atomic.Bool
	events  chan bool // the results of OnReadable
}

func newIdleSocket(t *testing.T) *idleSocket {
	watcher, err := wire.NewIdleWatcher(host.Host{}, nil, func() {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { watcher.Close() })
	s := &idleSocket{t: t, watcher: watcher, events: make(chan bool, 100)}
	s.stream, s.peer = streamPair(t)
	s.stream.SetReadTimeout(wire.Now(), time.Minute)
	s.watch.OnReadable = func() bool {
		wasWaiting := s.waiting.Swap(false)
		s.events <- wasWaiting
		return wasWaiting
	}
	return s
}

func (s *idleSocket) arm() {
	s.t.Helper()
	s.waiting.Store(true)
	if err := s.watcher.Arm(&s.stream.Socket, &s.watch); err != nil {
		s.t.Fatal(err)
	}
}

func (s *idleSocket) send(text string) {
	s.t.Helper()
	if _, err := io.WriteString(s.peer, text); err != nil {
		s.t.Fatal(err)
	}
}

func (s *idleSocket) awaitEvent(wasWaiting bool) {
	s.t.Helper()
	for {
		select {
		case got := <-s.events:
			if got == wasWaiting {
				return
			}
		case <-time.After(30 * time.Second):
			s.t.Fatal("the socket was not reported")
		}
	}
}

// expectRead waits for the end of the wait and reads once. An empty want is EOF.
func (s *idleSocket) expectRead(want string) {
	s.t.Helper()
	s.awaitEvent(true)
	buf := make([]byte, 100)
	if n, err := s.stream.Read(buf); string(buf[:n]) != want || (want == "") != (err == io.EOF) {
		s.t.Fatalf("read %q, %v; want %q", buf[:n], err, want)
	}
}

func TestIdleWatcherReportsEveryWait(t *testing.T) {
	t.Parallel()
	s := newIdleSocket(t)
	for range 100 {
		s.arm()
		s.send("a")
		s.expectRead("a")
	}
}

func TestIdleWatcherReportsDataThatArrivedBetweenWaits(t *testing.T) {
	t.Parallel()
	s := newIdleSocket(t)
	s.arm()
	s.send("a")
	s.expectRead("a")
	s.send("b")
	s.awaitEvent(false)
	s.arm()
	s.expectRead("b")
}

func TestIdleWatcherReportsFINAfterShortRead(t *testing.T) {
	t.Parallel()
	s := newIdleSocket(t)
	s.send("a")
	s.peer.Close()
	s.arm()
	s.expectRead("a")
	s.arm()
	s.expectRead("")
}

func TestIdleWatcherReportsDataAfterUrgentByte(t *testing.T) {
	t.Parallel()
	s := newIdleSocket(t)
	raw, err := s.peer.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var sendErr error
	err = raw.Control(func(fd uintptr) { sendErr = syscall.Sendto(int(fd), []byte("a!"), syscall.MSG_OOB, nil) })
	if err != nil || sendErr != nil {
		t.Fatal(err, sendErr)
	}
	s.send("b")
	s.arm()
	s.expectRead("a")
	s.arm()
	s.expectRead("b")
}
