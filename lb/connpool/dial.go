package connpool

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/confine"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/lb/yield"
)

// DialProfile describes how to make a connection. An idle connection is reused only for a profile with the same
// ConnReuseKey and CertFilesFingerprint, so the caller must encode everything relevant in those two.
type DialProfile struct {
	ConnReuseKey         string      // identifies the connection settings; an idle connection is reused only for an equal key
	CertFilesFingerprint string      // identifies the contents of the certificate and CA files
	TLS                  *tls.Config // nil for plaintext; must offer "h2" by ALPN for ReserveStreamOrDial
	BindAddr             netip.AddrPort
	Preamble             []byte // sent first, even before the TLS handshake
	TCPKeepalive         bool   // TCP keepalive probes (proxy_socket_keepalive)

	ConnectTimeout time.Duration // TCP connect only, not the TLS handshake; if 0, only the context's deadline applies

	Transparent bool // Bind may be a non-local address

	// BatchCloseSocketSet, if not nil, marks upstream connections as carrying only one request (see single.go), and is
	// the socket set that closes their descriptors in batches along with those of its client connections.
	BatchCloseSocketSet *listen.SocketSet

	ShedIdleConns func() bool // optional; closes idle connections on EMFILE and reports whether there were any

	AllowedUnixSockets *confine.Dirs // the Unix sockets that may be dialed; nil allows all

	host    host.Host
	pacer   *yield.Pacer // may be nil
	redials bool         // see ForHealthChecks
}

// matches reports whether connections are interchangeable between f and o.
func (f *DialProfile) matches(o *DialProfile) bool {
	return f == o || (f.ConnReuseKey == o.ConnReuseKey && f.CertFilesFingerprint == o.CertFilesFingerprint)
}

// Dial connects to a peer and completes any TLS handshake before ctx is done. handshake is an additional timeout for
// the handshake alone.
func Dial(ctx context.Context, p *upstream.Peer, f *DialProfile, handshake time.Duration) (*Conn, error) {
	return DialForRelay(ctx, nil, p, f, handshake)
}

// DialForRelay is like Dial for the upstream connection of a wire.Relay, which copies bytes between two sockets. Waiting
// for the connect through the relay is cheaper, but ctx cannot cancel that wait.
func DialForRelay(ctx context.Context, relay *wire.Relay, p *upstream.Peer, f *DialProfile, handshake time.Duration) (*Conn, error) {
	c := &Conn{Peer: p, profile: f, createdAt: wire.Now()}
	nc, err := dial(ctx, &p.Addr, f, relay)
	if err == nil {
		err = initStream(ctx, &c.Stream, nc, f, handshake)
	}
	if err != nil {
		return nil, err
	}
	if socket, ok := nc.(*listen.Conn); ok && f.BatchCloseSocketSet != nil {
		f.BatchCloseSocketSet.EnableBatchedClose(socket)
		c.closeAfterOneRequest = true
		c.delaysACKs = p.Addr.Path == "" && f.TLS == nil
	}
	return c, nil
}

// checkUnixSocketAllowed returns a permission error if to is a Unix socket outside AllowedUnixSockets. Addresses also come from
// variables, state files and the API, so they cannot all be checked when the configuration is loaded.
func (f *DialProfile) checkUnixSocketAllowed(to *upstream.Addr) error {
	if to.Path != "" && !f.AllowedUnixSockets.Allows(to.Path) {
		return dialError(syscall.EACCES)
	}
	return nil
}

// dial connects a socket, shedding idle connections if file descriptors run out.
func dial(ctx context.Context, to *upstream.Addr, f *DialProfile, relay *wire.Relay) (net.Conn, error) {
	if err := f.checkUnixSocketAllowed(to); err != nil {
		return nil, err
	}
	if f.redials {
		return dialRepeatedly(ctx, to, *f)
	}
	var nc net.Conn
	err := wire.RetryOutOfFDs(f.ShedIdleConns, func() (err error) {
		nc, err = dialSocket(ctx, to, f, relay)
		return err
	})
	if err != nil {
		return nil, dialError(err)
	}
	return nc, nil
}

// initStream wraps nc in s, sends the preamble and performs the TLS handshake.
func initStream(ctx context.Context, s *wire.Stream, nc net.Conn, f *DialProfile, limit time.Duration) error {
	if err := s.Init(nc); err != nil {
		return errors.Join(err, nc.Close())
	}
	s.SetPacer(f.pacer)
	if len(f.Preamble) > 0 {
		if _, err := s.Write(f.Preamble); err != nil {
			return errors.Join(err, s.Close())
		}
	}
	if f.TLS != nil {
		if err := handshake(ctx, s, f.TLS, limit); err != nil {
			return errors.Join(err, s.Close())
		}
	}
	return nil
}

// IsResourceError reports whether err is a local shortage of descriptors or memory, which is not the peer's fault.
func IsResourceError(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM)
}

func dialSocket(ctx context.Context, to *upstream.Addr, f *DialProfile, relay *wire.Relay) (net.Conn, error) {
	if f.host.IsSimulated() {
		return dialThroughHost(ctx, to, f)
	}
	if to.Path != "" && f.TLS == nil { // crypto/tls caches sessions by the remote address, which dialUnix does not record
		return dialUnix(to.Path)
	}
	if to.Path == "" && !f.BindAddr.IsValid() && !f.TCPKeepalive && to.AddrPort.Addr().Zone() == "" {
		return dialTCP(ctx, to.AddrPort, f, relay)
	}
	return dialThroughHost(ctx, to, f)
}

// dialThroughHost is slower than dialTCP and dialUnix, but supports all options.
func dialThroughHost(ctx context.Context, to *upstream.Addr, f *DialProfile) (net.Conn, error) {
	d := net.Dialer{KeepAlive: -1, Timeout: f.ConnectTimeout}
	if f.TCPKeepalive {
		d.KeepAlive = 0
	}
	if to.Path != "" {
		return f.host.Dialer(d)(ctx, "unix", to.Path)
	}
	if f.BindAddr.IsValid() {
		d.LocalAddr = net.TCPAddrFromAddrPort(f.BindAddr)
		d.Control = f.setBindOptions
	}
	return f.host.Dialer(d)(ctx, "tcp", to.AddrPort.String())
}

// handshake runs the TLS handshake on the stream, so that the socket's own timeouts apply.
func handshake(ctx context.Context, s *wire.Stream, cfg *tls.Config, limit time.Duration) error {
	stop := context.AfterFunc(ctx, s.Interrupt)
	defer stop()
	err := s.StartTLS(cfg, false, limit)
	if errors.Is(err, wire.ErrInterrupted) && ctx.Err() != nil {
		err = dialError(ctx.Err())
	}
	switch {
	case err == nil, errors.Is(err, wire.ErrInterrupted):
		return err
	case errors.Is(err, wire.ErrTimeout):
		return ErrHandshakeTimeout
	}
	return &HandshakeError{err}
}

// ErrHandshakeTimeout means that the TLS handshake timed out.
var ErrHandshakeTimeout = fmt.Errorf("SSL handshake %w", wire.ErrTimeout)

// IsHandshakeError reports whether a dial failed or timed out in the TLS handshake.
func IsHandshakeError(err error) bool {
	return errors.As(err, new(*HandshakeError)) || errors.Is(err, ErrHandshakeTimeout)
}

// HandshakeError is a TLS handshake failure other than a timeout.
type HandshakeError struct{ Err error }

// Error returns the message in nginx's format.
func (e *HandshakeError) Error() string { return "SSL_do_handshake() failed: " + e.Err.Error() }

// Unwrap returns the cause.
func (e *HandshakeError) Unwrap() error { return e.Err }

// dialError converts an error from package net to the form used in the error log.
func dialError(err error) error {
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, syscall.ETIMEDOUT):
		return wire.ErrTimeout
	case errors.Is(err, context.Canceled):
		return wire.ErrInterrupted
	}
	return fmt.Errorf("connect() failed (%w)", errno.Of(err))
}
