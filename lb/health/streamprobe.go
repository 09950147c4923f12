package health

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// StreamProber checks that a TCP or UDP server accepts a session and, optionally, sends an expected response. It
// implements Prober.
type StreamProber struct {
	Profile *connect.Profile
	Timeout time.Duration
	UDP     bool

	Send        []byte
	Expect      []byte          // if empty, no response is required
	ExpectRegex *variable.Regex // alternative to Expect
}

// maxExpectBytes limits how much of a response is searched.
const maxExpectBytes = 64 << 10

// Probe implements Prober.
func (s *StreamProber) Probe(ctx context.Context, p *Endpoint) Result {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	c, err := s.dial(ctx, p)
	if err != nil {
		return Result{Reason: reasonOf(err), Detail: detailOf(err)}
	}
	defer c.Close()
	send := s.Send
	if s.UDP && len(send) == 0 {
		send = []byte("nginx health check") // nginx's default payload, which servers may expect
	}
	if s.UDP {
		send = slices.Concat(s.Profile.Preamble, send)
	}
	if _, err := c.Write(send); err != nil {
		return Result{Reason: reasonOf(err), Detail: detailOf(err)}
	}
	if !s.UDP && len(s.Expect) == 0 && s.ExpectRegex == nil {
		return Result{}
	}
	return s.awaitExpected(c)
}

// dial opens a connection or a datagram socket.
func (s *StreamProber) dial(ctx context.Context, p *Endpoint) (io.ReadWriteCloser, error) {
	if !s.UDP {
		c, err := connect.Dial(ctx, p.peer, s.Profile, s.Timeout)
		if err != nil {
			return nil, err
		}
		c.SetReadTimeout(wire.Now(), s.Timeout)
		c.SetWriteTimeout(s.Timeout)
		return c, nil
	}
	d, network, to := net.Dialer{}, "udp", p.peer.Addr.AddrPort.String()
	if path := p.peer.Addr.Path; path != "" { // bind to a name so that the server can respond
		d.LocalAddr, network, to = &net.UnixAddr{Net: "unixgram", Name: "@" + rand.Text()}, "unixgram", path
	}
	c, err := d.DialContext(ctx, network, to)
	if err != nil {
		return nil, err
	}
	return c, c.SetDeadline(time.Now().Add(s.Timeout))
}

// awaitExpected reads until the expected response arrives. If none is expected, a UDP server is healthy unless its host
// refuses the datagram.
func (s *StreamProber) awaitExpected(c io.Reader) Result {
	var got []byte
	chunk := make([]byte, 4<<10)
	for len(got) < maxExpectBytes {
		n, err := c.Read(chunk)
		got = append(got, chunk[:n]...)
		switch {
		case s.ExpectRegex != nil && s.ExpectRegex.Match(nil, got), len(s.Expect) > 0 && bytes.Contains(got, s.Expect):
			return Result{}
		case len(s.Expect) == 0 && s.ExpectRegex == nil && (n > 0 || errors.Is(err, os.ErrDeadlineExceeded)):
			return Result{}
		case errors.Is(err, syscall.ECONNREFUSED):
			return Result{Reason: ReasonRefused}
		case errors.Is(err, wire.ErrTimeout), errors.Is(err, os.ErrDeadlineExceeded):
			return Result{Reason: ReasonTimeout}
		case err != nil && len(got) == 0:
			return Result{Reason: reasonOf(err), Detail: detailOf(err)}
		case err != nil:
			return Result{Reason: ReasonBody}
		}
	}
	return Result{Reason: ReasonBody}
}
