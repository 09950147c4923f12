package accesslog

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/lb/errorlog"
)

// TestLinesLeaveTogether: lines without a buffer that come at one moment take few writes, of whole lines that a pipe takes in one
// piece, and none is left waiting. It has the only processor, on which goroutines come one after the other.
func TestLinesLeaveTogether(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_SEQPACKET|syscall.SOCK_CLOEXEC, 0) // which keeps writes apart
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(pair[1])
	s, _ := newSet(t, nil)
	s.opts.Outputs = errorlog.NewSet(errorlog.Options{Open: func(path string) (*os.File, error) { return os.NewFile(uintptr(pair[0]), path), nil }})
	defer s.Close()
	l := mustOpen(t, s, to("/log", "a"))

	const requests, length = 100, 100
	var all sync.WaitGroup
	for i := range requests {
		all.Go(func() { l.Write(line(fmt.Sprintf("%0*d", length-1, i))) })
	}
	all.Wait()
	writes, lines := 0, map[string]bool{}
	for buf := make([]byte, 2*batchSize); ; writes++ {
		n, _, err := syscall.Recvfrom(pair[1], buf, syscall.MSG_DONTWAIT)
		if err != nil {
			break
		}
		if n > batchSize || n%length != 0 {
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

// TestLoneLinesSeldomWait: lines that come one by one wait for others ever less often, and a full batch makes up for all of that.
func TestLoneLinesSeldomWait(t *testing.T) {
	t.Parallel()
	var b batched
	waits := func(lines int32, times int) (n int) {
		b.lines.Store(lines)
		for range times {
			if b.skip == 0 {
				n++
			}
			b.awaitOthers()
		}
		return n
	}
	if n := waits(minBatch-1, 10*maxBackoff); n < 10 || n > 20 {
		t.Errorf("%d of %d lone lines have waited", n, 10*maxBackoff)
	}
	waits(minBatch, maxBackoff)
	if n := waits(minBatch, 100); n != 100 {
		t.Errorf("%d of 100 leaders of full batches have waited", n)
	}
}
