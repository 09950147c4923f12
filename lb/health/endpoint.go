package health

import (
	"math"
	"net/netip"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/upstream"
)

// Endpoint is the destination of a check: a peer's address, possibly with another port, and an optional keepalive
// connection. It is not shared with client traffic.
type Endpoint struct {
	peer   *upstream.Peer // a private copy of the real peer
	pool   atomic.Pointer[upstream.Pool]
	target connect.Target
}

// newEndpoint returns the endpoint for one check of a peer.
func newEndpoint(p *upstream.Peer, check *Check) *Endpoint {
	addr := p.Addr
	if check.Port != 0 && addr.Path == "" {
		addr.AddrPort = netip.AddrPortFrom(addr.AddrPort.Addr(), check.Port)
	}
	name := p.PeerID().Upstream
	pool, err := upstream.NewPool(upstream.Config{
		Key: name, Servers: []upstream.Server{{Name: p.Server, Addrs: []upstream.Addr{addr}, ServerParams: config.ServerParams{Weight: 1}}},
	}, nil)
	if err != nil {
		panic(err) // a pool of one server without limits is always valid
	}
	limits := connect.Keepalive{Requests: math.MaxInt, Time: check.KeepaliveTime}
	if check.KeepaliveTime > 0 {
		limits.Connections = 1
	}
	endpoint := &Endpoint{peer: pool.Peers()[0]}
	endpoint.pool.Store(pool)
	endpoint.target = connect.Target{Name: string(name), Pool: &endpoint.pool, Idle: connect.NewGroup(limits)}
	return endpoint
}

// close closes the keepalive connection, if any.
func (p *Endpoint) close() {
	p.pool.Load().Retire()
	p.target.Idle.Close()
}
