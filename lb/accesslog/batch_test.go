package accesslog

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/errorlog"
)

// Concurrent unbuffered lines need few writes, each of whole lines and atomic on a pipe, and no line stays buffered.
// The test uses one processor, so that goroutines run one at a time.
func TestConcurrentLinesAreBatched(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_SEQPACKET|syscall.SOCK_CLOEXEC, 0) // preserves write boundaries
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(pair[1])
	s, _ := newSet(t, nil)
	s.opts.Outputs = errorlog.NewOutputSet(errorlog.Options{Open: func(path string) (*os.File, error) { return os.NewFile(uintptr(pair[0]), path), nil }})
	defer s.Close()
	l := mustOpen(t, s, logTo("/log", "a"))

	const requests, length = 100, 100
	var all sync.WaitGroup
	for i := range requests {
		all.Go(func() { l.Write(sourceWithA(fmt.Sprintf("%0*d", length-1, i))) })
	}
	all.Wait()
	writes := 0
	lines := map[string]bool{}
	for buf := make([]byte, 2*maxBatchBytes); ; writes++ {
		n, _, err := syscall.Recvfrom(pair[1], buf, syscall.MSG_DONTWAIT)
		if err != nil {
			break
		}
		if n > maxBatchBytes || n%length != 0 {
			t.Errorf("a write of %d bytes", n)
		}
		for text := range strings.Lines(string(buf[:n])) {
			lines[text] = true
		}
	}
	if len(lines) != requests || writes > requests/2 {
		t.Errorf("%d of %d lines by %d writes", len(lines), requests, writes)
	}
}

// Isolated lines yield less and less often, and a full batch resets the backoff.
func TestBatchingBacksOff(t *testing.T) {
	t.Parallel()
	var b groupCommitSink
	waits := func(lines int32, times int) (n int) {
		b.pendingLines.Store(lines)
		for range times {
			if b.writesUntilNextYield == 0 {
				n++
			}
			b.yieldToGatherLines()
		}
		return n
	}
	if n := waits(minLinesToJustifyYield-1, 10*maxWritesWithoutYield); n < 10 || n > 20 {
		t.Errorf("%d of %d single lines yielded", n, 10*maxWritesWithoutYield)
	}
	waits(minLinesToJustifyYield, maxWritesWithoutYield)
	if n := waits(minLinesToJustifyYield, 100); n != 100 {
		t.Errorf("%d of 100 leaders of full batches yielded, want all", n)
	}
}
