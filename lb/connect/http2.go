package connect

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// sharedConn is an HTTP/2 connection that multiplexes many exchanges. It has its own reader goroutine.
type sharedConn struct {
	stream  wire.Stream
	client  *http2.Client
	peer    *upstream.Peer
	profile *Profile
	group   *Group
}

// pendingDial is a dial in progress that other requests can wait for.
type pendingDial struct {
	profile  *Profile
	capacity int // how many more waiters the connection can serve
	done     chan struct{}
	err      error // valid once done is closed
}

const (
	// sharedWriteTimeout is how long a write to the peer may stall.
	sharedWriteTimeout = time.Minute
	// trimAfterIdle is the idle time after which a connection's memory is released.
	trimAfterIdle = int64(time.Second)
	// initialMaxStreams is the assumed concurrent stream limit until the peer announces one (RFC 9113, 6.5.2).
	initialMaxStreams = 100
)

// ErrNotHTTP2 means that a TLS server did not negotiate HTTP/2.
var ErrNotHTTP2 = errors.New("upstream did not choose HTTP/2 by ALPN")

// Reserve reserves a stream on an existing connection to p, or returns nil. The client's Open or Unreserve consumes the
// reservation. now is wire.Now.
func (g *Group) Reserve(p *upstream.Peer, f *Profile, now int64) *http2.Client {
	s, _ := p.Conns().(*peerConns)
	if s == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reserve(s, f, now)
}

// reserve uses the oldest connection with capacity, so that connections opened for a burst become idle again.
func (g *Group) reserve(s *peerConns, f *Profile, now int64) *http2.Client {
	limits := http2.ClientLimits{
		MaxRequests: g.limits.Requests, MaxLifetime: g.limits.Time, CloseWhenIdle: g.limits.Connections == 0,
	}
	for _, c := range s.shared {
		if !c.profile.matches(f) {
			continue
		}
		if c.client.Reserve(now, &limits) {
			return c.client
		}
		s.maxStreams = c.client.MaxStreams()
	}
	return nil
}

// ReserveOrDial is like Reserve, but if no connection has capacity it dials one or waits for a pending dial, until ctx
// is done. fresh reports whether the connection was dialed for this caller.
func (g *Group) ReserveOrDial(ctx context.Context, p *upstream.Peer, f *Profile, handshake time.Duration) (c *http2.Client, fresh bool, err error) {
	s := connsOf(p)
	for {
		g.mu.Lock()
		if c := g.reserve(s, f, wire.Now()); c != nil {
			g.mu.Unlock()
			return c, false, nil
		}
		d := s.findPendingDial(f)
		if d == nil {
			d = &pendingDial{profile: f, capacity: max(s.maxStreams, 1) - 1, done: make(chan struct{})}
			s.dials = append(s.dials, d)
			g.mu.Unlock()
			c, err := g.dialShared(ctx, d, p, f, handshake)
			return c, true, err
		}
		d.capacity--
		g.mu.Unlock()
		select {
		case <-d.done:
		case <-ctx.Done():
			return nil, false, dialError(ctx.Err())
		}
		// A timeout or cancellation applies only to the request that dialed.
		if d.err != nil && !errors.Is(d.err, wire.ErrTimeout) && !errors.Is(d.err, wire.ErrInterrupted) {
			return nil, false, d.err
		}
	}
}

// findPendingDial returns a pending dial for f that has spare capacity, or nil.
func (s *peerConns) findPendingDial(f *Profile) *pendingDial {
	for _, d := range s.dials {
		if d.profile.matches(f) && d.capacity > 0 {
			return d
		}
	}
	return nil
}

// dialShared dials a connection, reserves a stream for the caller and wakes the waiters.
func (g *Group) dialShared(ctx context.Context, d *pendingDial, p *upstream.Peer, f *Profile, handshake time.Duration) (*http2.Client, error) {
	c := &sharedConn{peer: p, profile: f, group: g}
	d.err = c.connect(ctx, handshake)
	g.mu.Lock()
	defer g.mu.Unlock()
	s := connsOf(p)
	s.dials = slices.DeleteFunc(s.dials, func(x *pendingDial) bool { return x == d })
	close(d.done)
	if d.err != nil {
		return nil, d.err
	}
	limits := http2.ClientLimits{CloseWhenIdle: g.limits.Connections == 0}
	if !c.client.Reserve(wire.Now(), &limits) {
		return nil, errors.Join(io.ErrUnexpectedEOF, c.stream.Close())
	}
	s.shared = append(s.shared, c)
	g.shared = append(g.shared, c)
	go c.run()
	return c.client, nil
}

// connect dials the peer. Over TLS, the peer must negotiate HTTP/2.
func (c *sharedConn) connect(ctx context.Context, handshake time.Duration) error {
	nc, err := dial(ctx, &c.peer.Addr, c.profile, nil)
	if err == nil {
		err = initStream(ctx, &c.stream, nc, c.profile, handshake)
	}
	if err != nil {
		return err
	}
	if t := c.stream.TLS(); t != nil && t.ConnectionState().NegotiatedProtocol != "h2" {
		return errors.Join(&HandshakeError{ErrNotHTTP2}, c.stream.Close())
	}
	c.stream.SetReadTimeout(wire.Now(), 0)
	c.stream.SetWriteTimeout(sharedWriteTimeout)
	c.client = http2.NewClient(c)
	return nil
}

// run reads until the connection ends, then removes it from the group and closes it.
func (c *sharedConn) run() {
	err := c.readLoop()
	c.client.CloseWithError(err)
	g := c.group
	g.mu.Lock()
	same := func(x *sharedConn) bool { return x == c }
	s := connsOf(c.peer)
	s.shared = slices.DeleteFunc(s.shared, same)
	g.shared = slices.DeleteFunc(g.shared, same)
	g.mu.Unlock()
	_ = c.stream.Close() // its exchanges already have the error
}

var sharedBuffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}

// readLoop passes all received bytes to the HTTP/2 client. A plaintext connection holds no buffer while it waits.
func (c *sharedConn) readLoop() error {
	if !c.stream.IsPlaintext() {
		buf := make([]byte, 16<<10)
		for {
			n, err := c.stream.Read(buf)
			if err != nil {
				return err
			}
			if err := c.client.Receive(buf[:n]); err != nil {
				return err
			}
		}
	}
	var readErr error
	err := c.stream.Serve(func(fd uintptr) bool {
		buf := sharedBuffers.Get().(*[64 << 10]byte)
		defer sharedBuffers.Put(buf)
		for {
			n, err := c.stream.ReadNow(fd, buf[:])
			if err == syscall.EAGAIN {
				return false
			}
			if err == nil {
				err = c.client.Receive(buf[:n])
			}
			if readErr = err; err != nil {
				return true
			}
		}
	})
	if err == nil {
		err = readErr
	}
	return err
}

// TryWrite implements http2.Transport.
func (c *sharedConn) TryWrite(p []byte) (int, error) { return c.stream.TryWrite(p) }

// Pending implements http2.Transport.
func (c *sharedConn) Pending() bool { return c.stream.Pending() }

// Write implements http2.Transport.
func (c *sharedConn) Write(p []byte) (int, error) { return c.stream.Write(p) }

// Shutdown implements http2.Transport.
func (c *sharedConn) Shutdown() { c.stream.Shutdown() }

// sweepShared retires connections that have been idle too long, exceed the idle limit, or belong to a removed peer.
// g.mu must be held.
func (g *Group) sweepShared(now int64) {
	idle := 0
	for i := len(g.shared) - 1; i >= 0; i-- {
		c := g.shared[i]
		since, ok := c.client.IdleSince()
		if !ok {
			if c.peer.Retired() {
				c.client.StopReuse()
			}
			continue
		}
		idle++
		timeout := int64(g.limits.Timeout)
		switch {
		case timeout > 0 && now-since >= timeout, c.peer.Retired(), idle > g.limit(now):
			c.client.StopReuse()
		case now-since >= trimAfterIdle:
			c.client.Trim()
		}
	}
}
