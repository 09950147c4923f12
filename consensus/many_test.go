package consensus

import (
	"context"
	"sync"
	"testing"
	"time"
)

// handshakes simulates TLS handshakes on a shared CPU. Each pair of nodes needs one before its first call, and an
// aborted handshake still uses CPU time.
type handshakes struct {
	cpu   chan struct{}
	mu    sync.Mutex
	done  map[[2]*testNode]bool
	begun int
}

// perform runs a handshake unless one has succeeded before, and reports whether it completed.
func (h *handshakes) perform(ctx context.Context, ends [2]*testNode) bool {
	h.mu.Lock()
	done := h.done[ends]
	if !done {
		h.begun++
	}
	h.mu.Unlock()
	for step := 0; step < 5 && !done; step++ { // interleave with the other handshakes
		h.cpu <- struct{}{}
		<-time.After(time.Millisecond)
		<-h.cpu
		if ctx.Err() != nil {
			return false
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.done[ends] = true
	return true
}

// Many nodes that start simultaneously on an overloaded machine still form one cluster quickly.
func TestManyStartAtOnce(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		const nodes = 30
		w := newNetwork(t)
		w.busy = &handshakes{cpu: make(chan struct{}, 1), done: map[[2]*testNode]bool{}}
		for range nodes {
			w.add("", 3).o.Timeouts = Timeouts{}
		}
		for _, node := range w.all() {
			node.start()
		}
		began := time.Now()
		w.waitStable()
		t.Logf("one cluster after %s and %d handshakes", time.Since(began), w.busy.begun)
		if allPairs := nodes * (nodes - 1); w.busy.begun > allPairs/2 {
			t.Errorf("%d handshakes, want at most half of the %d pairs", w.busy.begun, allPairs)
		}
	})
}
