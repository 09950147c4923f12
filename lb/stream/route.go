package stream

import (
	"bytes"
	"net"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
)

// sessionRoute records a session's destination, and the configuration and peer pool against which it was last checked.
type sessionRoute struct {
	listenSocket               *listen.Socket
	proxyPassValue             []byte // the proxy_pass target as evaluated for this session
	peer                       *upstream.Peer
	validatedAgainstGeneration uint64
	validatedAgainstPool       *upstream.Pool
}

// routeOutdated reports whether the session should be closed because a reload has denied the client or changed
// proxy_pass, or its upstream server was removed or set down. With proxy_session_drop an unhealthy server counts, too.
// It is cheap while nothing has changed.
func (x *session) routeOutdated() bool {
	to := &x.route
	site := x.streams.currentSite.Load()
	wasReloaded := site == nil || site.Number != to.validatedAgainstGeneration
	if wasReloaded && !x.validAfterReload() {
		return true
	}
	drop := x.server.Conf.Stream.SessionDrop
	if x.attempts.Target.HostFromVariables && !drop { // for a proxy_pass with variables, ignore address changes: they come from another session's DNS lookup
		return false
	}
	pool := x.attempts.Target.PeerPool.Load()
	if pool == to.validatedAgainstPool {
		// The peer pool has not been replaced, so the session's peer is gone only if its whole upstream was removed.
		return !x.attempts.Target.HostFromVariables && to.peer.Retired()
	}
	to.validatedAgainstPool = pool
	if drop {
		return !pool.IsUsable(to.peer)
	}
	return !pool.IsEnabled(to.peer)
}

// validAfterReload reports whether the current configuration admits the client and has the same destination for it. It
// uses a dry run, which neither counts against limits nor logs.
func (x *session) validAfterReload() bool {
	site := x.streams.acquireSite()
	if site == nil {
		return false
	}
	defer site.ReleaseTunnelRef()
	x.route.validatedAgainstGeneration = site.Number
	info := x.r.Conn
	address := site.FindAddress(x.route.listenSocket, net.TCPAddrFromAddrPort(info.Local))
	if address == nil || address.TLS != x.listenAddress.TLS {
		return false
	}
	dry := &session{streams: x.streams, site: site, listenAddress: address, sni: x.sni, preread: x.preread}
	dry.initRequest(info)
	dry.r.IsUDPSession = x.r.IsUDPSession
	dry.r.Explanation = &request.Explanation{}
	if dry.checkAccess() != 0 || dry.recheckAccess() != 0 || dry.server.ProxyPassValue == nil {
		return false
	}
	return bytes.Equal(dry.server.ProxyPassValue.Value(&dry.r), x.route.proxyPassValue)
}
