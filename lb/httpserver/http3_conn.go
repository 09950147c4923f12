package httpserver

import (
	"net"
	"sync"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/http3"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/tlsconfig"
)

// http3Conn is an HTTP/3 client connection. It exists from the start of the QUIC handshake (quic_tls.go). Streams run on
// the Front's worker pool and do their own reading and writing.
type http3Conn struct {
	mu sync.Mutex // guards the fields below, and the fields of conn that change on a configuration reload
	conn
	quic  *quic.Conn  // nil until AcceptQUIC is called
	http3 *http3.Conn // nil until AcceptQUIC is called

	stopHandshakeWatch    func() bool
	hello                 *tlsconfig.ClientHello // details of the TLS ClientHello; nil if they were not recorded
	info                  *client.ConnInfo       // connection info for new requests; replaced when the client migrates to another address
	remote                net.Addr               // the QUIC remote address at the last check for migration
	reachedKeepaliveLimit bool                   // keepalive_requests or keepalive_time has been reached
}

// AcceptQUIC serves a QUIC connection as HTTP/3 on its own goroutine. Its handshake may be incomplete.
func (f *Front) AcceptQUIC(qc *quic.Conn) {
	m := qc.Context().Value(http3ConnKey{}).(*http3Conn)
	maxHeaderSize := m.attach(qc)
	if !f.clients.AddQUIC(&m.Conn, m.http3) {
		go m.http3.Shutdown()
		return
	}
	go func() {
		defer f.clients.Tasks().Recover("HTTP/3 connection")
		defer f.clients.Remove(&m.Conn)
		defer m.http3.Shutdown() // after a panic, the connection is still open
		switch err := m.http3.Serve(maxHeaderSize); {
		case err == nil:
		case err.Code == http3.ExcessiveLoad:
			m.logError(errorlog.Warn, err.Error())
		default:
			m.logError(errorlog.Info, err.Error())
		}
	}()
}

// attach ties m to its QUIC connection, and returns the header size to advertise.
func (m *http3Conn) attach(qc *quic.Conn) (maxHeaderSize int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.quic = qc
	m.http3 = http3.NewConn(qc, m, &m.front.streamWorkers, m.Number)
	m.http3.InitialStreamWindow = m.listenAddress.DefaultServer.Conf.HTTP3.StreamBufferSize
	return m.listenAddress.MaxHeaderSize()
}

func (m *http3Conn) logError(level errorlog.Level, reason string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.logProtocolError(level, reason+" while processing HTTP/3 connection")
}

// OnStreamError implements http3.Handler.
func (m *http3Conn) OnStreamError(reason string) { m.logError(errorlog.Info, reason) }

// Policy implements http3.Handler.
func (m *http3Conn) Policy() http3.ClosePolicy {
	m.mu.Lock()
	defer m.mu.Unlock()
	bound := m.attachCurrentConfig()
	conf := m.listenAddress.DefaultServer.DefaultLocation.Conf
	firstRequestTimeout := m.server().Conf.ClientHeaderTimeout
	if isLimited := m.DrainGrace(false) > 0; isLimited {
		firstRequestTimeout = min(firstRequestTimeout, client.FirstRequestLimit)
	}
	return http3.ClosePolicy{
		Drain: !bound || m.reachedKeepaliveLimit || (m.IsDraining() && m.requestCount > 0), DrainGracePeriod: client.DrainGracePeriod,
		FirstRequestTimeout: firstRequestTimeout, IdleTimeout: conf.KeepaliveTimeout,
		LingerTimeout: conf.LingeringTimeout, LingerTime: conf.LingeringTime,
	}
}

// HasCapacity implements http3.Handler. WaitMeter is promoted from wire.Socket.
func (m *http3Conn) HasCapacity() bool { return m.front.clients.HasQUICCapacity(false) }

// NewStream implements http3.Handler.
func (m *http3Conn) NewStream(early bool) *http3.Stream {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recordTLSState() // record the TLS state first: it needs the server that did the handshake, which attachConfigGeneration may replace
	g := m.front.acquireGeneration()
	if !m.attachConfigGeneration(g) {
		g.Release()
		m.http3.Wake()
		return nil
	}
	m.updateRemoteAfterMigration()
	m.requestCount++
	if m.requestCount == 1 && m.IsDraining() { // the drain has waited for this request
		m.http3.Wake()
	}
	m.front.clients.BeginQUICRequest()
	x := m.front.http3ExchangePool.Get().(*streamExchange)
	x.begin(&m.conn, m.info, g)
	x.r.EarlyData = early
	if !m.reachedKeepaliveLimit && m.keepaliveLimitReached() {
		m.reachedKeepaliveLimit = true
		m.http3.Wake()
	}
	s := &x.stream.(*http3Stream).Stream
	s.HeaderTimeout = m.server().Conf.ClientHeaderTimeout
	s.Limits = m.listenAddress.StreamHeaderLimits(m.server())
	s.HostLimits = m.listenAddress
	return s
}

// updateRemoteAfterMigration makes new requests use the client's current address. quic-go reports a new address only after the
// client has answered a challenge sent to it (RFC 9000, 8.2), so a forged source address never reaches an access rule.
func (m *http3Conn) updateRemoteAfterMigration() {
	remote := m.quic.RemoteAddr()
	if remote == m.remote {
		return
	}
	m.remote = remote
	if addr := client.UDPAddrPort(remote); addr != m.info.Remote {
		info := *m.info // copy, because requests in flight still use the old ConnInfo
		info.SetRemote(addr)
		m.info = &info
	}
}

// Serve implements http3.Handler.
func (m *http3Conn) Serve(s *http3.Stream) { s.UserData.(*streamExchange).serve() }

// Release implements http3.Handler.
func (m *http3Conn) Release(s *http3.Stream) {
	x := s.UserData.(*streamExchange)
	x.release()
	x.clearRefs()
	m.front.http3ExchangePool.Put(x)
	m.front.clients.EndQUICRequest()
}

// http3Stream implements clientStream for HTTP/3.
type http3Stream struct{ http3.Stream }

func newHTTP3Exchange() *streamExchange {
	s := &http3Stream{}
	return newStreamExchange(s, &s.Stream.Stream)
}

func (s *http3Stream) configure(conf *config.Location, _ *request.Request) {
	if conf.LingeringClose != config.LingeringOff && !s.ExtendedConnect {
		s.LingerTime = conf.LingeringTime
		s.LingerTimeout = conf.LingeringTimeout
	}
}
