package client

import (
	"runtime/debug"
	"sync/atomic"
)

// Thresholds for trimmer.
const (
	trimThreshold = 500 // this many handshakes leave about 10 MB; new goroutines about 1 MB
	trimQuietRate = 20  // events per second at which a burst is over
)

// trimmer frees memory after a burst of handshakes or new long-lived connections. A handshake leaves garbage and a
// grown stack, several times what the idle connection needs, and a new goroutine leaves the stack it outgrew. The
// garbage collector is paced by allocation, so a quiet process would not collect for minutes. Only record is safe for
// concurrent use.
type trimmer struct {
	recent  atomic.Int64 // events since the last check
	pending int64        // events since the last collection
	rounds  int          // collections still to run
}

// record counts a handshake or a new connection goroutine.
func (t *trimmer) record() { t.recent.Add(1) }

// shouldCollect is called once a second and reports whether a collection is worthwhile. Each burst gets two, because
// one collection only halves a stack.
func (t *trimmer) shouldCollect() bool {
	fresh := t.recent.Swap(0)
	t.pending += fresh
	switch {
	case fresh > trimQuietRate:
		t.rounds = 0
		return false
	case t.pending >= trimThreshold:
		t.pending, t.rounds = 0, 2
	case t.rounds == 0:
		return false
	}
	t.rounds--
	return true
}

// trim runs a collection if one is due.
func (t *trimmer) trim() {
	if t.shouldCollect() {
		debug.FreeOSMemory()
	}
}
