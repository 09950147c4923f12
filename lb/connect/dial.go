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

	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Profile tells how connections are made. Two exchanges may share an idle
// connection when their profiles have the same Key and the same Files; it is the
// caller's to make these say all that matters.
type Profile struct {
	Key       string      // what is written about them
	Files     string      // what is in the files that are named there
	TLS       *tls.Config // nil: plain; for Join it must offer "h2" by ALPN
	Bind      netip.AddrPort
	First     []byte // is sent before anything else, a TLS handshake included
	Keepalive bool   // TCP keepalive probes (proxy_socket_keepalive)

	Within time.Duration // the time to connect in, a handshake not included; 0: the context tells

	Transparent bool // Bind may be an address of another machine

	Relieve func() bool // ends what can be done without when descriptors run out; false: there is nothing. Nil: nobody does
}

// same tells whether a connection made for one profile serves the other.
func (f *Profile) same(o *Profile) bool { return f == o || f.Key == o.Key && f.Files == o.Files }

// Dial connects to a peer before ctx ends, the TLS handshake included, which
// has the limit handshake of its own.
func Dial(ctx context.Context, p *upstream.Peer, f *Profile, handshake time.Duration) (*Conn, error) {
	return DialFor(ctx, nil, p, f, handshake)
}

// DialFor is Dial for the server's side of a relay, which waits for the connection at less cost, but does not heed ctx meanwhile.
func DialFor(ctx context.Context, relay *wire.Relay, p *upstream.Peer, f *Profile, handshake time.Duration) (*Conn, error) {
	c := &Conn{Peer: p, profile: f, born: wire.Now()}
	nc, err := dial(ctx, &p.Addr, f, relay)
	if err == nil {
		err = begin(ctx, &c.Stream, nc, f, handshake)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// dial connects a socket, for which others may have to end.
func dial(ctx context.Context, to *upstream.Addr, f *Profile, relay *wire.Relay) (net.Conn, error) {
	nc, err := dialSocket(ctx, to, f, relay)
	for tries := 0; tries < relieveTries && errors.Is(err, syscall.EMFILE) && f.Relieve != nil && f.Relieve(); tries++ {
		time.Sleep(relievePause)
		nc, err = dialSocket(ctx, to, f, relay)
	}
	if err != nil {
		return nil, dialError(err)
	}
	return nc, nil
}

// begin says what comes first on a connection, and shakes hands.
func begin(ctx context.Context, s *wire.Stream, nc net.Conn, f *Profile, limit time.Duration) error {
	if err := s.Init(nc); err != nil {
		return errors.Join(err, nc.Close())
	}
	if len(f.First) > 0 {
		if _, err := s.Write(f.First); err != nil {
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

// Where descriptors run out others end to make room, which takes them a moment.
const (
	relieveTries = 200 // more than the milliseconds for which young connections are spared
	relievePause = time.Millisecond
)

// Blameless tells of an error for which no peer is to blame: this process, or the machine, has too little of something.
func Blameless(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM)
}

// dialSocket connects a socket.
func dialSocket(ctx context.Context, to *upstream.Addr, f *Profile, relay *wire.Relay) (net.Conn, error) {
	if to.Path == "" && !f.Bind.IsValid() && !f.Keepalive && to.AddrPort.Addr().Zone() == "" {
		return dialTCP(ctx, to.AddrPort, f.Within, relay)
	}
	d := net.Dialer{KeepAlive: -1, Timeout: f.Within}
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

// handshake runs over the stream, so that the socket's own limits hold.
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
		return ErrSlowHandshake
	}
	return &HandshakeError{err}
}

// ErrSlowHandshake is a TLS handshake that was not over in time.
var ErrSlowHandshake = fmt.Errorf("SSL handshake %w", wire.ErrTimeout)

// HandshakeError is a TLS handshake that failed for another reason than time.
type HandshakeError struct{ Err error }

// Error returns the reason.
func (e *HandshakeError) Error() string { return "SSL_do_handshake() failed: " + e.Err.Error() }

// Unwrap returns the cause.
func (e *HandshakeError) Unwrap() error { return e.Err }

// dialError reduces an error of the net package to what the log needs.
func dialError(err error) error {
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, syscall.ETIMEDOUT):
		return wire.ErrTimeout
	case errors.Is(err, context.Canceled):
		return wire.ErrInterrupted
	}
	return fmt.Errorf("connect() failed (%w)", errno.Of(err))
}
