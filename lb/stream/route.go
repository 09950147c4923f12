package stream

import (
	"bytes"
	"net"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
)

// routing records where a session was sent, and the site and pool in which that was last found valid.
type routing struct {
	socket      *listen.Socket
	destination []byte // the value of proxy_pass
	peer        *upstream.Peer
	site        *Site
	pool        *upstream.Pool
}

// routeOutdated reports whether the session should leave its server: a reload has denied the client or changed
// proxy_pass, or the server was removed or set down. With proxy_session_drop an unhealthy server counts, too. It is
// cheap while nothing has changed.
func (x *session) routeOutdated() bool {
	to := &x.route
	if x.streams.current.Load() != to.site && !x.validAfterReload() {
		return true
	}
	drop := x.server.Conf.Stream.SessionDrop
	if x.attempts.Target.Transient && !drop { // its addresses come from another session's DNS lookup
		return false
	}
	pool := x.attempts.Target.Pool.Load()
	if pool == to.pool {
		return !x.attempts.Target.Transient && to.peer.Retired() // its whole upstream was removed
	}
	to.pool = pool
	if drop {
		return !pool.IsUsable(to.peer)
	}
	return !pool.IsEnabled(to.peer)
}

// validAfterReload reports whether the current configuration admits the client and has the same destination for it. It
// uses a dry run, which neither counts against limits nor logs.
func (x *session) validAfterReload() bool {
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
	dry.initRequest(info)
	dry.r.UDP, dry.r.Explanation = x.r.UDP, &request.Explanation{}
	if dry.admit() != 0 || dry.readmit() != 0 || dry.server.Destination == nil {
		return false
	}
	return bytes.Equal(dry.server.Destination.Value(&dry.r), x.route.destination)
}
