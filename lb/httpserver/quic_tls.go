package httpserver

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/wire"
)

// http3ConnKey is the context key of the *http3Conn.
type http3ConnKey struct{}

// QUICConnContext returns the context for a QUIC connection that starts its handshake on socket. QUICTLSConfig and
// AcceptQUIC require it.
func (f *Front) QUICConnContext(ctx context.Context, socket *listen.Socket) context.Context {
	f.pacer.Checkpoint() // this holds back only new connections
	m := &http3Conn{conn: conn{front: f}}
	m.InitQUIC(f.clients, socket)
	m.stopHandshakeWatch = context.AfterFunc(ctx, func() {
		defer f.clients.Tasks().Recover("QUIC handshake")
		m.handshakeFailed(context.Cause(ctx))
	})
	return context.WithValue(ctx, http3ConnKey{}, m)
}

// QUICTLSConfig returns the TLS configuration for QUIC listeners. It selects the server by SNI in the current
// generation.
func (f *Front) QUICTLSConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, // session tickets are handled by the per-server tls.Config that SNI selects
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			f.pacer.Checkpoint() // the key exchange and the signature follow
			return runHandshakeCallback(f.clients.Tasks(), func() (*tls.Config, error) {
				return hello.Context().Value(http3ConnKey{}).(*http3Conn).configForClient(hello)
			})
		},
	}
}

var (
	errListenerRemoved = errors.New("the QUIC listener was removed from the configuration")
	errHTTP3Disabled   = errors.New("http3 is off for the requested server")
)

// configForClient selects the server as for TLS over TCP and adapts its configuration to QUIC.
func (m *http3Conn) configForClient(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Local = client.UDPAddrPort(hello.Conn.LocalAddr())
	m.SetRemote(client.UDPAddrPort(hello.Conn.RemoteAddr()))
	if !m.attachCurrentConfig() {
		return nil, errListenerRemoved
	}
	if m.listenAddress.RecordClientHello {
		m.hello = tlsconfig.NewClientHello(hello)
	}
	config, err := tlsconfig.ListenerConfig(func(hello *tls.ClientHelloInfo) *tlsconfig.Server {
		return m.selectTLSServer(hello, m.hello)
	}).GetConfigForClient(hello)
	if err != nil {
		return nil, err
	}
	server := m.server()
	if server.Conf.HTTP3.Off {
		return nil, errHTTP3Disabled
	}
	config = config.Clone()
	config.NextProtos = []string{"h3"}
	// As in nginx, ssl_protocols does not apply to QUIC.
	config.MinVersion = tls.VersionTLS13
	config.MaxVersion = 0
	if unwrap := config.UnwrapSession; unwrap != nil && (!server.Conf.HTTP3.EarlyData || server.VerifiesClients()) {
		config.UnwrapSession = func(ticket []byte, state tls.ConnectionState) (*tls.SessionState, error) {
			session, err := unwrap(ticket, state)
			if session != nil {
				session.EarlyData = false // refuse 0-RTT for this server, even if another server on the address allows it
			}
			return session, err
		}
	}
	superviseCallbacks(config, m.front.clients.Tasks())
	return config, nil
}

// superviseCallbacks makes a panic in a callback of config fail only the handshake. With QUIC, crypto/tls calls them on a
// goroutine of its own.
func superviseCallbacks(config *tls.Config, tasks *task.Supervisor) {
	if get := config.GetCertificate; get != nil {
		config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return runHandshakeCallback(tasks, func() (*tls.Certificate, error) { return get(hello) })
		}
	}
	if unwrap := config.UnwrapSession; unwrap != nil {
		config.UnwrapSession = func(ticket []byte, state tls.ConnectionState) (*tls.SessionState, error) {
			return runHandshakeCallback(tasks, func() (*tls.SessionState, error) { return unwrap(ticket, state) })
		}
	}
	if wrap := config.WrapSession; wrap != nil {
		config.WrapSession = func(state tls.ConnectionState, session *tls.SessionState) ([]byte, error) {
			return runHandshakeCallback(tasks, func() ([]byte, error) { return wrap(state, session) })
		}
	}
}

func runHandshakeCallback[T any](tasks *task.Supervisor, callback func() (T, error)) (result T, err error) {
	err = tasks.Run("QUIC handshake", func() (err error) {
		result, err = callback()
		return err
	})
	return result, err
}

// recordTLSState verifies the client certificate and sets the `$ssl_…` variables, once. With early data this happens
// before the handshake is complete, but the resumed session already determines all values. m.mu must be held.
func (m *http3Conn) recordTLSState() {
	if m.info != nil {
		return
	}
	state := m.quic.ConnectionState().TLS
	info := tlsconfig.NewConnInfo(&state, m.server().TLS.VerifyClient(&state))
	info.Hello = m.hello
	m.ConnInfo.TLS = info
	m.info = &m.ConnInfo
}

// OnHandshakeComplete implements http3.Handler.
func (m *http3Conn) OnHandshakeComplete() {
	m.MarkQUICEstablished()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recordTLSState()
	if m.stopHandshakeWatch() {
		site.CountHandshake(nil, m.ConnInfo.TLS, m.countTLSHandshake)
	}
}

// handshakeFailed counts and logs a connection that ended during its handshake.
func (m *http3Conn) handshakeFailed(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.listenAddress == nil { // log nothing if no ClientHello arrived: the source address of such packets may be forged
		return
	}
	if m.quic != nil && m.http3.HandshakeComplete() { // the handshake did succeed, but the client disconnected before OnHandshakeComplete ran
		m.recordTLSState()
		site.CountHandshake(nil, m.ConnInfo.TLS, m.countTLSHandshake)
		return
	}
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		err = wire.ErrTimeout
	}
	m.countFailedHandshake(err)
	m.logHandshakeError(err)
}
