package wire

import (
	"net"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/epoll"
)

// Close waits for a write in progress, so the write cannot hit a reused descriptor.
func TestCloseAwaitsWrites(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*Socket) error{"Close": (*Socket).Close, "Retire": (*Socket).CloseBatched} {
		_, conn := socketPair(t)
		var s Socket
		if err := s.Init(retirableConn{conn.(*net.UnixConn)}); err != nil {
			t.Fatal(err)
		}
		closed := make(chan error, 1)
		_, err := s.withFD(func(fd uintptr) (int, error) {
			go func() { closed <- end(&s) }()
			select {
			case <-closed:
				t.Fatalf("%s has ended while a write was underway", name)
			case <-time.After(20 * time.Millisecond):
			}
			return writeNonblocking(fd, []byte("early"), 0)
		})
		if failed := <-closed; err != nil || failed != nil {
			t.Errorf("%s: %v, the write: %v", name, failed, err)
		}
		if _, err := s.Write([]byte("late")); err != net.ErrClosed {
			t.Errorf("a write after %s gave %v", name, err)
		}
	}
}

type retirableConn struct{ *net.UnixConn }

func (c retirableConn) CloseBatched() error { return c.Close() }

// An already fetched event from an earlier watch on the same descriptor triggers no callback.
func TestStaleEvent(t *testing.T) {
	t.Parallel()
	w, err := NewDisconnectWatcher(host.Host{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	_, conn := socketPair(t)
	var s Socket
	if err := s.Init(conn); err != nil {
		t.Fatal(err)
	}
	if err := w.Watch(&s, func() { t.Error("a connected peer was reported as closed") }); err != nil {
		t.Fatal(err)
	}
	defer w.Unwatch(&s)
	w.dispatch([]epoll.Event{{Fd: s.fd, Events: epoll.Readable}, {Fd: s.fd, Events: epoll.PeerClosed}})
}
