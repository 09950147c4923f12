package connect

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

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Profile describes how to make a connection. An idle connection is reused only for a profile with the same Key and
// Files, so the caller must encode everything relevant in those two.
type Profile struct {
	Key       string      // identifies the configured settings
	Files     string      // identifies the contents of the files they name
	TLS       *tls.Config // nil for plaintext; must offer "h2" by ALPN for ReserveOrDial
	Bind      netip.AddrPort
	Preamble  []byte // sent first, even before the TLS handshake
	Keepalive bool   // TCP keepalive probes (proxy_socket_keepalive)

	ConnectTimeout time.Duration // excludes the handshake; if 0, only the context applies

	Transparent bool // Bind may be a non-local address

	ShedIdle func() bool // optional; closes idle connections on EMFILE and reports whether there were any
}

// matches reports whether connections are interchangeable between f and o.
func (f *Profile) matches(o *Profile) bool { return f == o || f.Key == o.Key && f.Files == o.Files }

// Dial connects to a peer and completes any TLS handshake before ctx is done. handshake is an additional timeout for
// the handshake alone.
func Dial(ctx context.Context, p *upstream.Peer, f *Profile, handshake time.Duration) (*Conn, error) {
	return DialRelay(ctx, nil, p, f, handshake)
}

// DialRelay is like Dial for the upstream side of a relay. The relay waits for the connection more cheaply but ignores
// ctx meanwhile.
func DialRelay(ctx context.Context, relay *wire.Relay, p *upstream.Peer, f *Profile, handshake time.Duration) (*Conn, error) {
	c := &Conn{Peer: p, profile: f, createdAt: wire.Now()}
	nc, err := dial(ctx, &p.Addr, f, relay)
	if err == nil {
		err = initStream(ctx, &c.Stream, nc, f, handshake)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// dial connects a socket, shedding idle connections if file descriptors run out.
func dial(ctx context.Context, to *upstream.Addr, f *Profile, relay *wire.Relay) (net.Conn, error) {
	nc, err := dialSocket(ctx, to, f, relay)
	for tries := 0; tries < maxShedRetries && errors.Is(err, syscall.EMFILE) && f.ShedIdle != nil && f.ShedIdle(); tries++ {
		time.Sleep(shedRetryDelay)
		nc, err = dialSocket(ctx, to, f, relay)
	}
	if err != nil {
		return nil, dialError(err)
	}
	return nc, nil
}

// initStream wraps nc in s, sends the preamble and performs the TLS handshake.
func initStream(ctx context.Context, s *wire.Stream, nc net.Conn, f *Profile, limit time.Duration) error {
	if err := s.Init(nc); err != nil {
		return errors.Join(err, nc.Close())
	}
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

// Shed connections take a moment to release their file descriptors.
const (
	maxShedRetries = 200 // in total, longer than the grace period for new connections
	shedRetryDelay = time.Millisecond
)

// IsResourceError reports whether err is a local shortage of descriptors or memory, which is not the peer's fault.
func IsResourceError(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM)
}

func dialSocket(ctx context.Context, to *upstream.Addr, f *Profile, relay *wire.Relay) (net.Conn, error) {
	if to.Path == "" && !f.Bind.IsValid() && !f.Keepalive && to.AddrPort.Addr().Zone() == "" {
		return dialTCP(ctx, to.AddrPort, f.ConnectTimeout, relay)
	}
	d := net.Dialer{KeepAlive: -1, Timeout: f.ConnectTimeout}
	if f.Keepalive {
		d.KeepAlive = 0
	}
	if to.Path != "" {
		return d.DialContext(ctx, "unix", to.Path)
	}
	if f.Bind.IsValid() {
		d.LocalAddr, d.Control = net.TCPAddrFromAddrPort(f.Bind), f.setBindOptions
	}
	return d.DialContext(ctx, "tcp", to.AddrPort.String())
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
