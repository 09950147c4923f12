package connpool_test

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// A connection is not reused after its idle timeout, or shortly before the peer's.
func TestGroupSkipsExpiredIdleConns(t *testing.T) {
	t.Parallel()
	f := listen(t)
	for _, c := range []struct {
		name           string
		limit, timeout time.Duration // our idle timeout and the peer's
		idle           time.Duration
		reused         bool
	}{
		{"no limit", 0, 0, time.Hour, true},
		{"in time", 2 * time.Second, 0, 1900 * time.Millisecond, true},
		{"late", 2 * time.Second, 0, 2 * time.Second, false},
		{"the peer keeps it", time.Minute, 5 * time.Second, 3900 * time.Millisecond, true},
		{"the peer is about to close it", time.Minute, 5 * time.Second, 4 * time.Second, false},
		{"the peer keeps it for a moment", 0, time.Second, 400 * time.Millisecond, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			_, peer := poolOf(t, upstream.Addr{AddrPort: f.addr})
			g := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100, IdleTimeout: c.limit})
			conn := dial(t, g, peer, &connpool.DialProfile{})
			conn.PeerIdleTimeout = c.timeout
			now := wire.Now()
			g.Release(conn, now)
			if reused := g.Acquire(peer, &connpool.DialProfile{}, now+int64(c.idle)) != nil; reused != c.reused {
				t.Errorf("idle connection reused: %v", reused)
			}
		})
	}
}
