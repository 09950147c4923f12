package connpool

import "testing"

func TestPanicInSweepLeavesPoolUnlocked(t *testing.T) {
	t.Parallel()
	for name, pool := range map[string]*ConnPool{
		"HTTP/1": {oldestIdle: &Conn{}}, // these connections lack a peer and a client
		"HTTP/2": {http2Conns: []*http2Conn{{}}},
	} {
		func() {
			defer func() {
				if recover() == nil || !pool.mu.TryLock() {
					t.Errorf("%s: no panic, or the pool is still locked", name)
				}
			}()
			pool.Sweep()
		}()
	}
}
