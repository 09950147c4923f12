package client

import (
	"runtime/debug"
	"sync/atomic"
)

// Thresholds for running the garbage collector after a burst of new connections; see memoryTrimmer.
const (
	// A GC run is worthwhile after this many TLS handshakes and new goroutines: 500 handshakes leave about 10 MB of
	// garbage, 500 goroutines about 1 MB.
	minConnSetupsForGC          = 500
	maxConnSetupsPerSecondForGC = 20 // a burst of new connections is over once TLS handshakes plus new goroutines per second drop to this
)

// memoryTrimmer frees memory after a burst of handshakes or new long-lived connections. A handshake leaves garbage and
// a grown stack, several times what the idle connection needs, and a new goroutine leaves the stack it outgrew. The
// garbage collector is paced by allocation, so a quiet process would not collect for minutes. Only recordConnSetup is safe
// for concurrent use.
type memoryTrimmer struct {
	recentConnSetups  atomic.Int64 // handshakes and new goroutines since the last check
	connSetupsSinceGC int64
	gcRunsLeft        int
}

// recordConnSetup counts a handshake or a new connection goroutine.
func (t *memoryTrimmer) recordConnSetup() { t.recentConnSetups.Add(1) }

// shouldRunGC is called once a second and reports whether to run the garbage collector. It runs twice after each
// burst of new connections, because one run only halves a goroutine's stack.
func (t *memoryTrimmer) shouldRunGC() bool {
	fresh := t.recentConnSetups.Swap(0)
	t.connSetupsSinceGC += fresh
	switch {
	case fresh > maxConnSetupsPerSecondForGC:
		t.gcRunsLeft = 0
		return false
	case t.connSetupsSinceGC >= minConnSetupsForGC:
		t.connSetupsSinceGC = 0
		t.gcRunsLeft = 2
	case t.gcRunsLeft == 0:
		return false
	}
	t.gcRunsLeft--
	return true
}

// trim runs the garbage collector if shouldRunGC reports that it is due.
func (t *memoryTrimmer) trim() {
	if t.shouldRunGC() {
		debug.FreeOSMemory()
	}
}
