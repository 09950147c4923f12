package health

import (
	"math"
	"net/netip"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/upstream"
)

// ProbeEndpoint is the destination of a check: a peer's address, possibly with another port, and an optional keepalive
// connection. It is not shared with client traffic.
type ProbeEndpoint struct {
	peer   *upstream.Peer // a copy of the upstream's peer, so that probes do not share its state with client traffic
	pool   atomic.Pointer[upstream.Pool]
	target connpool.UpstreamTarget
}

func newProbeEndpoint(p *upstream.Peer, check *Check) *ProbeEndpoint {
	addr := p.Addr
	if check.Port != 0 && addr.Path == "" {
		addr.AddrPort = netip.AddrPortFrom(addr.AddrPort.Addr(), check.Port)
	}
	name := p.PeerID().Upstream
	pool, err := upstream.NewPool(upstream.Config{
		Key: name, Servers: []upstream.Server{{Name: p.ServerName, Addrs: []upstream.Addr{addr}, ServerParams: config.ServerParams{Weight: 1}}},
	}, nil)
	if err != nil {
		panic(err) // a pool of one server without limits is always valid
	}
	limits := connpool.KeepaliveLimits{MaxRequests: math.MaxInt, MaxLifetime: check.KeepaliveTime}
	if check.KeepaliveTime > 0 {
		limits.MaxIdleConns = 1
	}
	endpoint := &ProbeEndpoint{peer: pool.Peers()[0]}
	endpoint.pool.Store(pool)
	endpoint.target = connpool.UpstreamTarget{Name: string(name), PeerPool: &endpoint.pool, IdleConns: connpool.NewConnPool(limits)}
	return endpoint
}

// close closes the keepalive connection, if any.
func (p *ProbeEndpoint) close() {
	p.pool.Load().Retire()
	p.target.IdleConns.Close()
}

// SweepIdleConns closes the keepalive connections of probes that their peers have closed. It is called about once a second.
func (c *Checker) SweepIdleConns() { c.idleConnSweeper.Sweep() }
