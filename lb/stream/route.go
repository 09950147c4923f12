package stream

import (
	"bytes"
	"net"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
)

// routing is where a session was sent, and the state in which that was last found valid.
type routing struct {
	socket      *listen.Socket
	destination []byte // the value of proxy_pass
	peer        *upstream.Peer
	site        *Site
	pool        *upstream.Pool
}

// outdated reports whether the session should leave its server: a reload has denied the client or changed proxy_pass, or the
// server was removed or set down. With proxy_session_drop an unhealthy server counts, too. It is cheap while nothing has changed.
func (x *session) outdated() bool {
	to := &x.route
	if x.streams.current.Load() != to.site && !x.followsReload() {
		return true
	}
	drop := x.server.Conf.Stream.SessionDrop
	if x.way.Target.Transient && !drop { // its addresses are those of another session's DNS lookup
		return false
	}
	pool := x.way.Target.Pool.Load()
	if pool == to.pool {
		return !x.way.Target.Transient && to.peer.Retired() // with its whole upstream
	}
	to.pool = pool
	if drop {
		return !pool.Serves(to.peer)
	}
	return !pool.Lists(to.peer)
}

// followsReload reports whether the current configuration admits the client and has the same destination for it. It finds out by
// a dry run, which neither counts against limits nor logs.
func (x *session) followsReload() bool {
	site := x.streams.acquire()
	if site == nil {
		return false
	}
	defer site.LeaveTunnel()
	x.route.site = site
	info := x.r.Conn
	address := site.Find(x.route.socket, net.TCPAddrFromAddrPort(info.Local))
	if address == nil || address.TLS != x.address.TLS {
		return false
	}
	dry := &session{streams: x.streams, site: site, address: address, sni: x.sni, preread: x.preread}
	dry.begin(info)
	dry.r.UDP, dry.r.Explanation = x.r.UDP, &request.Explanation{}
	if dry.admit() != 0 || dry.readmit() != 0 || dry.server.Destination == nil {
		return false
	}
	return bytes.Equal(dry.server.Destination.Value(&dry.r), x.route.destination)
}
