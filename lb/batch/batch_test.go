package batch

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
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
	piece := bytes.Repeat([]byte("x"), maxWrite)
	fill := func(send func(fd int) (int, error)) (all []int, last error) {
		fd, _ := pair(t)
		for range 1000 {
			n, err := send(fd)
			if err != nil {
				return all, err
			}
			all = append(all, n)
		}
		return all, nil
	}
	byRing := func(fd int) (int, error) {
		w := &write{fd: uintptr(fd), p: piece, err: ErrAlone}
		r.send([]*write{w})
		return w.n, w.err
	}
	byCall := func(fd int) (int, error) { return syscall.SendmsgN(fd, piece, nil, nil, 0) }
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

// Writes of many goroutines come together, all arrive, each at its peer, and none waits for ever.
func TestWritesTogether(t *testing.T) {
	needRing(t)
	const goroutines, each = 2*ringSize + 5, 200
	var all sync.WaitGroup
	var together atomic.Int64
	for i := range goroutines {
		fd, peer := pair(t)
		want := bytes.Repeat([]byte{byte(i)}, each*(i+1))
		all.Go(func() {
			for range each {
				n, err := Write(uintptr(fd), want[:i+1])
				if err == ErrAlone {
					n, err = syscall.Write(fd, want[:i+1])
				} else {
					together.Add(1)
				}
				if n != i+1 || err != nil {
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
	if together.Load() == 0 {
		t.Error("each write was made alone")
	}
}

// A write that finds no others, or is long, is left to its caller, and nothing of it is sent.
func TestWriteAlone(t *testing.T) {
	fd, peer := pair(t)
	for range 2 * maxPause {
		for _, size := range []int{0, 1, maxWrite + 1} {
			if n, err := Write(uintptr(fd), make([]byte, size)); n != 0 || err != ErrAlone {
				t.Fatalf("a write of %d bytes gave %d, %v", size, n, err)
			}
		}
	}
	if err := syscall.Shutdown(fd, syscall.SHUT_WR); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(peer); len(got) > 0 || err != nil {
		t.Errorf("%d bytes came, %v", len(got), err)
	}
}

// A batch whose first goroutine does not get to run is sent by the next that joins.
func TestOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q queue
		for _, want := range []struct{ first, overdue bool }{{true, false}, {false, false}, {false, true}} {
			if first, overdue := q.join(&write{}); first != want.first || overdue != want.overdue {
				t.Errorf("write %d: first %v, overdue %v", len(q.writes), first, overdue)
			}
			<-time.After(maxWait)
		}
	})
}
