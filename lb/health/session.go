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

// Session asks a server whether it takes a session, and perhaps whether it says what is expected. It implements Prober.
type Session struct {
	Profile *connect.Profile
	Timeout time.Duration
	UDP     bool

	Send   []byte
	Expect []byte          // empty: anything, or nothing
	Like   *variable.Regex // instead of Expect
}

// mostExpected is how much of an answer is looked at.
const mostExpected = 64 << 10

// Probe implements Prober.
func (s *Session) Probe(ctx context.Context, p *Place) Finding {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	c, err := s.dial(ctx, p)
	if err != nil {
		return Finding{Reason: reasonOf(err), Detail: detailOf(err)}
	}
	defer c.Close()
	send := s.Send
	if s.UDP && len(send) == 0 {
		send = []byte("nginx health check") // what servers know
	}
	if s.UDP {
		send = slices.Concat(s.Profile.First, send)
	}
	if _, err := c.Write(send); err != nil {
		return Finding{Reason: reasonOf(err), Detail: detailOf(err)}
	}
	if !s.UDP && len(s.Expect) == 0 && s.Like == nil {
		return Finding{}
	}
	return s.listen(c)
}

// dial gets a connection, or a socket for datagrams.
func (s *Session) dial(ctx context.Context, p *Place) (io.ReadWriteCloser, error) {
	if !s.UDP {
		c, err := connect.Dial(ctx, p.peer, s.Profile, s.Timeout)
		if err != nil {
			return nil, err
		}
		c.ReadWithin(wire.Now(), s.Timeout)
		c.WriteWithin(s.Timeout)
		return c, nil
	}
	d, network, to := net.Dialer{}, "udp", p.peer.Addr.AddrPort.String()
	if path := p.peer.Addr.Path; path != "" { // the answer needs a name to come to
		d.LocalAddr, network, to = &net.UnixAddr{Net: "unixgram", Name: "@" + rand.Text()}, "unixgram", path
	}
	c, err := d.DialContext(ctx, network, to)
	if err != nil {
		return nil, err
	}
	return c, c.SetDeadline(time.Now().Add(s.Timeout))
}

// listen waits for what is expected. A server for datagrams of which nothing is expected is healthy as long as its host does not
// say that nobody listens.
func (s *Session) listen(c io.Reader) Finding {
	var got []byte
	piece := make([]byte, 4<<10)
	for len(got) < mostExpected {
		n, err := c.Read(piece)
		got = append(got, piece[:n]...)
		switch {
		case s.Like != nil && s.Like.Match(nil, got), len(s.Expect) > 0 && bytes.Contains(got, s.Expect):
			return Finding{}
		case len(s.Expect) == 0 && s.Like == nil && (n > 0 || errors.Is(err, os.ErrDeadlineExceeded)):
			return Finding{}
		case errors.Is(err, syscall.ECONNREFUSED):
			return Finding{Reason: ReasonRefused}
		case errors.Is(err, wire.ErrTimeout), errors.Is(err, os.ErrDeadlineExceeded):
			return Finding{Reason: ReasonTimeout}
		case err != nil && len(got) == 0:
			return Finding{Reason: reasonOf(err), Detail: detailOf(err)}
		case err != nil:
			return Finding{Reason: ReasonBody}
		}
	}
	return Finding{Reason: ReasonBody}
}
