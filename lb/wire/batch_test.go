package wire

import (
	"bytes"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/program"
)

// pair returns two connected sockets: the descriptor of a non-blocking one, and its peer.
func pair(t *testing.T) (int, net.Conn) {
	t.Helper()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	file := os.NewFile(uintptr(fds[1]), "peer")
	peer, err := net.FileConn(file)
	if err != nil {
		t.Fatal(err)
	}
	_ = file.Close() // peer has a descriptor of its own
	t.Cleanup(func() { _, _ = syscall.Close(fds[0]), peer.Close() })
	return fds[0], peer
}

// needRing skips a test where the kernel gives no ring.
func needRing(t *testing.T) *ring {
	t.Helper()
	r, err := openRing()
	program.Permitted(t, "io_uring", err)
	t.Cleanup(func() { _ = r.close() })
	return r
}

// Each write through the ring ends as the same one by a system call of its own does.
func TestRingWritesAsTheSystemCallDoes(t *testing.T) {
	r := needRing(t)
	piece := bytes.Repeat([]byte("x"), maxBatched)
	fill := func(write func(fd int) (int, error)) (all []int, last error) {
		fd, _ := pair(t)
		for range 1000 {
			n, err := write(fd)
			if err != nil {
				return all, err
			}
			all = append(all, n)
		}
		return all, nil
	}
	byRing := func(fd int) (int, error) {
		w := &batchedWrite{fd: uintptr(fd), p: piece}
		if made := r.write([]*batchedWrite{w}); made != 1 {
			t.Fatalf("%d writes made of one", made)
		}
		return w.n, w.err
	}
	byCall := func(fd int) (int, error) { return WriteNow(uintptr(fd), piece) }
	got, gotErr := fill(byRing)
	want, wantErr := fill(byCall)
	if len(got) != len(want) || gotErr != wantErr || gotErr != syscall.EAGAIN {
		t.Errorf("a peer that does not read took %d writes and gave %v, by calls %d and %v", len(got), gotErr, len(want), wantErr)
	}

	fd, peer := pair(t)
	_ = peer.Close()
	if n, err := byRing(fd); n != 0 || err != syscall.EPIPE {
		t.Errorf("a write to a peer that has gone gave %d, %v", n, err)
	}
}

// Writes of many goroutines all arrive, each at its peer, and none waits for ever.
func TestWritesTogether(t *testing.T) {
	g := &batch{ring: needRing(t)}
	const goroutines, writes = 2*ringSize + 5, 200
	var all sync.WaitGroup
	for i := range goroutines {
		fd, peer := pair(t)
		want := bytes.Repeat([]byte{byte(i)}, writes*(i+1))
		all.Go(func() {
			w := new(batchedWrite)
			for range writes {
				w.underway.Lock()
				w.fd, w.p = uintptr(fd), want[:i+1]
				g.add(w)
				if n, err := w.result(); n != i+1 || err != nil {
					t.Errorf("a write of %d bytes gave %d, %v", i+1, n, err)
				}
			}
		})
		all.Go(func() {
			_ = peer.SetReadDeadline(time.Now().Add(time.Minute))
			got := make([]byte, len(want))
			if _, err := io.ReadFull(peer, got); err != nil || !bytes.Equal(got, want) {
				t.Errorf("peer %d: %v, or it got others' bytes", i, err)
			}
		})
	}
	all.Wait()
	runtime.KeepAlive(g)
}

// socketPair is pair with a Socket on the first side.
func socketPair(t *testing.T) (*Socket, net.Conn) {
	t.Helper()
	fd, peer := pair(t)
	own, err := syscall.Dup(fd)
	if err != nil {
		t.Fatal(err)
	}
	file := os.NewFile(uintptr(own), "socket")
	conn, err := net.FileConn(file)
	if err != nil {
		t.Fatal(err)
	}
	_ = file.Close()
	s := &Socket{}
	if err := s.Init(conn); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, peer
}

// lent lends the same buffer each time.
type lent []byte

func (l lent) Lend() []byte { return l }
func (l lent) Reclaim()     {}

// exchangeBatched is an Exchange whose write looks for others.
func exchangeBatched(t *testing.T, s *Socket, out []byte) (string, error) {
	t.Helper()
	needRing(t)
	g := batches.Get().(*batch)
	g.backoff.Found(minBatch)
	batches.Put(g)
	in := make(lent, 16)
	n, err := s.Exchange(out, in)
	return string(in[:n]), err
}

// Who waits for an answer already learns that a peer took only a part of what another goroutine wrote for him.
func TestExchangeOfWhichAPartIsTaken(t *testing.T) {
	s, peer := socketPair(t)
	s.ReadWithin(Now(), 10*time.Second)
	before, err := s.Offer(0, make([]byte, 16<<20))
	if err != nil {
		t.Fatal(err)
	}
	out := make([]byte, maxBatched)
	sent := &s.reader().sent
	go func() {
		for n, err := sent.result(); n == 0 && err == nil && Now() < s.ReadUntil(); n, err = sent.result() {
			runtime.Gosched() // the socket must be full when it is written to
		}
		if _, err := io.CopyN(io.Discard, peer, int64(before+len(out))); err == nil {
			_, _ = peer.Write([]byte("answer"))
		}
	}()
	if got, err := exchangeBatched(t, s, out); got != "answer" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// A descriptor that somebody is about to write to is not closed, so that it is no other connection's by then.
func TestCloseAwaitsWrites(t *testing.T) {
	s, _ := socketPair(t)
	sent := &s.reader().sent
	sent.underway.Lock()
	closed := make(chan error, 1)
	go func() { closed <- s.Close() }()
	select {
	case <-closed:
		t.Error("closed while a write was underway")
	case <-time.After(20 * time.Millisecond):
	}
	sent.underway.Unlock()
	if err := <-closed; err != nil {
		t.Error(err)
	}
	if _, err := exchangeBatched(t, s, []byte("late")); err != net.ErrClosed {
		t.Errorf("an exchange afterwards gave %v", err)
	}
}
