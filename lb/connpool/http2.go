package connpool

import (
	"cmp"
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

// http2Conn is an HTTP/2 connection that multiplexes many exchanges. It has its own reader goroutine.
type http2Conn struct {
	stream  wire.Stream
	client  *http2.Client
	peer    *upstream.Peer
	profile *DialProfile
	pool    *ConnPool
}

// pendingDial is a dial in progress that other requests can wait for.
type pendingDial struct {
	profile         *DialProfile
	streamSlotsLeft int  // how many more requests may wait for this dial and get a stream on its connection
	isExclusive     bool // see DialFirstStream
	done            chan struct{}
	err             error // the dial error; valid once done is closed
}

const (
	// http2WriteTimeout is how long a write to the peer may stall.
	http2WriteTimeout = time.Minute
	// idleNanosBeforeMemoryTrim is the idle time after which a connection's memory is released.
	idleNanosBeforeMemoryTrim = int64(time.Second)
	// initialMaxStreams is the assumed concurrent stream limit until the peer announces one (RFC 9113, 6.5.2).
	initialMaxStreams = 100
)

// ErrNotHTTP2 means that a TLS server did not negotiate HTTP/2.
var ErrNotHTTP2 = errors.New("upstream did not negotiate HTTP/2 via ALPN")

// ReserveStream reserves a stream on an existing HTTP/2 connection to p, or returns nil. Calling Open on the result
// uses the reservation. now is a wire.Now timestamp.
func (g *ConnPool) ReserveStream(p *upstream.Peer, f *DialProfile, now int64) *http2.Client {
	s, _ := p.IdleConns().(*peerConns)
	if s == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reserveStreamLocked(s, f, now)
}

// reserveStreamLocked uses the oldest connection with capacity, so that connections opened for a burst become idle again.
func (g *ConnPool) reserveStreamLocked(s *peerConns, f *DialProfile, now int64) *http2.Client {
	limits := http2.ClientLimits{
		MaxRequests: g.limits.MaxRequests, MaxLifetime: g.limits.MaxLifetime, CloseWhenIdle: g.limits.MaxIdleConns == 0,
	}
	for _, c := range s.http2Conns {
		if !c.profile.matches(f) {
			continue
		}
		if c.client.ReserveStream(now, &limits) {
			return c.client
		}
		s.maxStreams = c.client.MaxStreams()
	}
	return nil
}

// ReserveStreamOrDial is like ReserveStream, but if no connection has capacity it dials one or waits for a pending dial,
// until ctx is done. fresh reports whether the connection was dialed for this caller.
func (g *ConnPool) ReserveStreamOrDial(
	ctx context.Context, p *upstream.Peer, f *DialProfile, handshake time.Duration,
) (c *http2.Client, fresh bool, err error) {
	s := connListsOfPeer(p)
	for {
		c, d, mustDial := g.reserveStreamOrPendingDial(s, f)
		if c != nil {
			return c, false, nil
		}
		if mustDial {
			c, err := g.dialHTTP2(ctx, d, p, f, handshake)
			return c, true, err
		}
		select {
		case <-d.done:
		case <-ctx.Done():
			return nil, false, dialError(ctx.Err())
		}
		// If the dial timed out or was canceled, that concerns only the request that dialed; this one tries again.
		if d.err != nil && !errors.Is(d.err, wire.ErrTimeout) && !errors.Is(d.err, wire.ErrInterrupted) {
			return nil, false, d.err
		}
	}
}

// DialFirstStream dials a connection and reserves its first stream. A peer accepts that stream whatever its limits on concurrent
// streams and on the requests of a connection.
func (g *ConnPool) DialFirstStream(ctx context.Context, p *upstream.Peer, f *DialProfile, handshake time.Duration) (*http2.Client, error) {
	return g.dialHTTP2(ctx, &pendingDial{profile: f, isExclusive: true, done: make(chan struct{})}, p, f, handshake)
}

// findPendingDial returns a pending dial for f that has spare capacity, or nil.
func (s *peerConns) findPendingDial(f *DialProfile) *pendingDial {
	for _, d := range s.pendingDials {
		if d.profile.matches(f) && d.streamSlotsLeft > 0 {
			return d
		}
	}
	return nil
}

// reserveStreamOrPendingDial reserves a stream on an open connection, or else on a pending dial. If that is a new one, the
// caller must dial.
func (g *ConnPool) reserveStreamOrPendingDial(s *peerConns, f *DialProfile) (c *http2.Client, d *pendingDial, mustDial bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.reserveStreamLocked(s, f, wire.Now()); c != nil {
		return c, nil, false
	}
	if d := s.findPendingDial(f); d != nil {
		d.streamSlotsLeft--
		return nil, d, false
	}
	d = &pendingDial{profile: f, streamSlotsLeft: max(s.maxStreams, 1) - 1, done: make(chan struct{})}
	s.pendingDials = append(s.pendingDials, d)
	return nil, d, true
}

// dialHTTP2 dials a connection, reserves a stream for the caller and wakes the waiters.
func (g *ConnPool) dialHTTP2(ctx context.Context, d *pendingDial, p *upstream.Peer, f *DialProfile, handshake time.Duration) (*http2.Client, error) {
	c := &http2Conn{peer: p, profile: f, pool: g}
	d.err = g.Tasks.Run(http2.ClientTaskName, func() error { return c.connect(ctx, handshake) })
	g.mu.Lock()
	defer g.mu.Unlock()
	s := connListsOfPeer(p)
	s.pendingDials = slices.DeleteFunc(s.pendingDials, func(x *pendingDial) bool { return x == d })
	close(d.done)
	if d.err != nil {
		return nil, d.err
	}
	limits := http2.ClientLimits{CloseWhenIdle: g.limits.MaxIdleConns == 0, MustBeFirst: d.isExclusive}
	if !c.client.ReserveStream(wire.Now(), &limits) {
		return nil, errors.Join(io.ErrUnexpectedEOF, c.stream.Close())
	}
	s.http2Conns = append(s.http2Conns, c)
	g.http2Conns = append(g.http2Conns, c)
	g.scheduleSweep()
	go c.run()
	return c.client, nil
}

// connect dials the peer. Over TLS, the peer must negotiate HTTP/2.
func (c *http2Conn) connect(ctx context.Context, handshake time.Duration) error {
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
	c.stream.SetWriteTimeout(http2WriteTimeout)
	c.client = http2.NewClient(&c.stream, c.pool.Tasks)
	return nil
}

// run reads until the connection ends, then removes it from the pool and closes it.
func (c *http2Conn) run() {
	tasks := c.pool.Tasks
	defer tasks.Recover(http2.ClientTaskName)
	defer c.stream.Close() // the connection's streams have already received the error
	defer c.removeFromPool()
	c.client.CloseWithError(tasks.Run(http2.ClientTaskName, c.readLoop))
}

func (c *http2Conn) removeFromPool() {
	g := c.pool
	g.mu.Lock()
	defer g.mu.Unlock()
	same := func(x *http2Conn) bool { return x == c }
	s := connListsOfPeer(c.peer)
	s.http2Conns = slices.DeleteFunc(s.http2Conns, same)
	g.http2Conns = slices.DeleteFunc(g.http2Conns, same)
}

var http2ReadBufferPool = sync.Pool{New: func() any { return new([64 << 10]byte) }}

// readLoop passes all received bytes to the HTTP/2 client. A plaintext connection holds no buffer while it waits.
func (c *http2Conn) readLoop() error {
	if !c.stream.IsPlaintext() {
		buf := make([]byte, 16<<10)
		for {
			n, err := c.stream.Read(buf)
			if err == nil {
				err = c.client.Receive(buf[:n])
			}
			if err != nil {
				return err
			}
		}
	}
	var readErr error
	err := c.stream.Serve(func(fd uintptr) bool {
		buf := http2ReadBufferPool.Get().(*[64 << 10]byte)
		defer http2ReadBufferPool.Put(buf)
		for {
			n, err := c.stream.ReadNow(fd, buf[:])
			if err == syscall.EAGAIN {
				return false
			}
			if err == nil {
				err = c.client.Receive(buf[:n])
			}
			readErr = err
			if err != nil {
				return true
			}
		}
	})
	return cmp.Or(err, readErr)
}

// sweepHTTP2Conns retires connections that have been idle too long, exceed the idle limit, or whose peer gets no traffic.
func (g *ConnPool) sweepHTTP2Conns(now int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	idle := 0
	for i := len(g.http2Conns) - 1; i >= 0; i-- {
		c := g.http2Conns[i]
		since, ok := c.client.IdleSince()
		if !ok {
			if !c.peer.WantsIdleConns() {
				c.client.StopReuse()
			}
			continue
		}
		idle++
		timeout := int64(g.limits.IdleTimeout)
		switch {
		case timeout > 0 && now-since >= timeout, !c.peer.WantsIdleConns(), idle > g.maxIdleConns(now):
			c.client.StopReuse()
		case now-since >= idleNanosBeforeMemoryTrim:
			c.client.TrimMemory()
		}
	}
}
