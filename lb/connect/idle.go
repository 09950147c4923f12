package connect

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Keepalive limits the idle connections of one upstream.
type Keepalive struct {
	// Connections is the maximum number of idle connections. 0 disables keepalive, and Auto follows the peak
	// concurrency of the last minute.
	Connections int
	Requests    int           // maximum per connection
	Time        time.Duration // maximum lifetime; 0 means no limit
	Timeout     time.Duration // idle timeout; 0 means no limit
}

// Auto, as Keepalive.Connections, sizes the pool automatically.
const Auto = -1

// minAutoConns is the lowest limit that Auto chooses. It is nginx's default.
const minAutoConns = 32

// Group is the keepalive connection pool of one upstream. It is safe for concurrent use.
type Group struct {
	mu     sync.Mutex
	limits Keepalive

	newest, oldest *Conn // list of all idle connections
	idle           int
	busy           int // acquired or dialed, and not yet released or discarded
	peak, prevPeak int // highest busy count in this minute and the previous one
	windowStart    int64

	shared []*sharedConn // see http2.go

	largeCount atomic.Int32 // large buffers in use; see maxLargeBuffers
}

// peerConns holds a peer's idle connections, newest first, and its shared HTTP/2 connections.
type peerConns struct {
	newest     *Conn
	shared     []*sharedConn  // oldest first
	dials      []*pendingDial // in progress
	maxStreams int            // stream limit of the last full connection; initially a guess
}

// connsOf returns the peer's connection lists, creating them if needed.
func connsOf(p *upstream.Peer) *peerConns {
	if s, _ := p.Conns().(*peerConns); s != nil {
		return s
	}
	return p.SetConns(&peerConns{maxStreams: initialMaxStreams}).(*peerConns)
}

// NewGroup returns an empty Group.
func NewGroup(limits Keepalive) *Group { return &Group{limits: limits} }

// Configure sets the limits for connections released from now on.
func (g *Group) Configure(limits Keepalive) {
	g.mu.Lock()
	g.limits = limits
	g.mu.Unlock()
}

// Acquire returns the newest idle connection to p that matches f, or nil. Either way the caller counts as busy until
// Release or Discard.
func (g *Group) Acquire(p *upstream.Peer, f *Profile) *Conn { return g.AcquireAt(p, f, wire.Now()) }

// AcquireAt is like Acquire with the current wire.Now supplied by the caller.
func (g *Group) AcquireAt(p *upstream.Peer, f *Profile, now int64) *Conn {
	s, _ := p.Conns().(*peerConns)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.busy++
	g.peak = max(g.peak, g.busy)
	if s == nil {
		return nil
	}
	for c := s.newest; c != nil; c = c.older {
		if c.profile.matches(f) && !c.idleExpired(g.limits.Timeout, now) {
			g.unlink(s, c)
			c.Peer = p
			c.Reused = true
			return c
		}
	}
	return nil
}

// MarkBusy counts the caller as busy, as Acquire does, without taking a connection.
func (g *Group) MarkBusy() {
	g.mu.Lock()
	g.busy++
	g.peak = max(g.peak, g.busy)
	g.mu.Unlock()
}

// Release returns a connection to the pool after a clean exchange. It closes this or the oldest connection if the
// limits require it. now is wire.Now.
func (g *Group) Release(c *Conn, now int64) {
	if len(c.Buffered()) > 0 || c.HasUnread() { // the peer sent unsolicited data
		g.Discard(c)
		return
	}
	c.Free()
	c.wantLarge = false
	c.ClearInterrupt()
	s := connsOf(c.Peer)
	var victim *Conn
	g.mu.Lock()
	g.busy--
	limit := g.limit(now)
	switch {
	case limit == 0 || c.Peer.Retired() || !c.isReusable(&g.limits, now):
		victim = c
	default:
		if g.idle >= limit {
			victim = g.oldest
			g.unlink(victim.Peer.Conns().(*peerConns), victim)
		}
		c.idleSince = now
		g.link(s, c)
	}
	g.mu.Unlock()
	if victim != nil {
		_ = victim.Close() // an idle connection has no data to lose
	}
}

// Discard closes a connection that cannot be reused and ends the caller's busy state. c is nil if the dial failed.
func (g *Group) Discard(c *Conn) {
	g.mu.Lock()
	g.busy--
	g.mu.Unlock()
	if c != nil {
		_ = c.Close() // the exchange's error was already reported
	}
}

// limit returns the current maximum number of idle connections.
func (g *Group) limit(now int64) int {
	if g.limits.Connections != Auto {
		return g.limits.Connections
	}
	if now-g.windowStart > int64(time.Minute) {
		g.prevPeak, g.peak, g.windowStart = g.peak, g.busy, now
	}
	return max(minAutoConns, g.peak, g.prevPeak)
}

func (g *Group) link(s *peerConns, c *Conn) {
	c.older, c.newer = s.newest, nil
	if s.newest != nil {
		s.newest.newer = c
	}
	s.newest = c
	c.next, c.prev = g.newest, nil
	if g.newest != nil {
		g.newest.prev = c
	} else {
		g.oldest = c
	}
	g.newest = c
	g.idle++
}

func (g *Group) unlink(s *peerConns, c *Conn) {
	if c.newer != nil {
		c.newer.older = c.older
	} else {
		s.newest = c.older
	}
	if c.older != nil {
		c.older.newer = c.newer
	}
	if c.prev != nil {
		c.prev.next = c.next
	} else {
		g.newest = c.next
	}
	if c.next != nil {
		c.next.prev = c.prev
	} else {
		g.oldest = c.prev
	}
	c.older, c.newer, c.prev, c.next = nil, nil, nil, nil
	g.idle--
}

// Sweep closes connections that have been idle too long or whose peer was removed. It is called about once a second.
func (g *Group) Sweep() {
	now := wire.Now()
	g.mu.Lock()
	g.sweepShared(now)
	g.mu.Unlock()
	g.closeIdleFunc(func(c *Conn) bool { return c.idleExpired(g.limits.Timeout, now) || c.Peer.Retired() })
}

// shedMinIdle is how long a connection must be idle before ShedIdle closes it.
const shedMinIdle = 100 * time.Millisecond

// ShedIdle closes idle connections to free file descriptors and returns how many it closed.
func (g *Group) ShedIdle() int {
	now := wire.Now()
	return g.closeIdleFunc(func(c *Conn) bool { return c.idleExpired(shedMinIdle, now) })
}

// closeIdleFunc closes the idle connections for which shouldClose returns true and returns their number.
func (g *Group) closeIdleFunc(shouldClose func(*Conn) bool) int {
	var closing []*Conn
	g.mu.Lock()
	for c := g.oldest; c != nil; {
		newer := c.prev
		if shouldClose(c) {
			g.unlink(c.Peer.Conns().(*peerConns), c)
			closing = append(closing, c)
		}
		c = newer
	}
	g.mu.Unlock()
	for _, c := range closing {
		_ = c.Close() // an idle connection has no data to lose
	}
	return len(closing)
}

// NumIdle returns the number of idle connections.
func (g *Group) NumIdle() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.idle
}

// Close closes all idle connections. Shared HTTP/2 connections close when their exchanges finish.
func (g *Group) Close() {
	g.mu.Lock()
	for _, s := range g.shared {
		s.client.StopReuse()
	}
	g.mu.Unlock()
	g.closeIdleFunc(func(*Conn) bool { return true })
}
