package connpool

import (
	"math"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// BenchmarkContendedConnPool measures how long a request holds the pool's lock while other CPUs compete for it.
func BenchmarkContendedConnPool(b *testing.B) {
	pool := NewConnPool(KeepaliveLimits{MaxIdleConns: 1000, MaxRequests: math.MaxInt})
	profile := &DialProfile{}
	peer := contendedPeer(b)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			c := pool.Acquire(peer, profile, 0)
			if c == nil {
				c = &Conn{Peer: peer, profile: profile}
			}
			pool.Release(c, 0)
		}
	})
}

func contendedPeer(b *testing.B) *upstream.Peer {
	pool, err := upstream.NewPool(upstream.Config{
		Servers: []upstream.Server{{Name: "s", Addrs: []upstream.Addr{{Path: "/s"}}, ServerParams: config.DefaultServerParams()}},
	}, nil)
	if err != nil {
		b.Fatal(err)
	}
	return pool.Peers()[0]
}
