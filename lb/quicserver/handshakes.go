package quicserver

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Limits on the handshakes in progress, each of which holds about 50 KB. SetMaxConns may lower them in proportion.
const (
	// handshakesBeforeRetryPacket is the number of pending handshakes at which new clients must first validate their address with a
	// Retry packet, which costs the server no memory.
	handshakesBeforeRetryPacket = 256
	// Beyond these numbers of pending handshakes, QUIC connections are refused and browsers fall back to TCP.
	maxHandshakesPerClient = 1024 // per IPv4 address or IPv6 /64
	maxHandshakes          = 4096
	minHandshakeLimit      = 256 // the lowest value for maxHandshakes

	maxHandshakeWait      = 4 * time.Second
	handshakePollInterval = 5 * time.Millisecond
)

// handshakeLimiter counts the handshakes in progress.
type handshakeLimiter struct {
	mu         sync.Mutex
	total      int
	byClient   map[netip.Prefix]int
	limitShift int // the limits are halved this many times
}

// SetMaxConns lowers the limits on handshakes in progress for a process that has memory for only n connections.
func (s *Server) SetMaxConns(n int) {
	h := &s.handshakes
	h.mu.Lock()
	defer h.mu.Unlock()
	h.limitShift = 0
	for maxHandshakes>>h.limitShift > max(n, minHandshakeLimit) {
		h.limitShift++
	}
}

// needsRetry reports whether so many handshakes are in progress that new clients must validate their address.
func (h *handshakeLimiter) needsRetry() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.total >= handshakesBeforeRetryPacket>>h.limitShift
}

func (h *handshakeLimiter) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.total
}

// acquire counts a handshake until the first call of release. It returns nil if a limit has been reached.
func (h *handshakeLimiter) acquire(remote *net.UDPAddr) (release func()) {
	client := clientNetwork(remote.AddrPort().Addr())
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.total >= maxHandshakes>>h.limitShift || h.byClient[client] >= maxHandshakesPerClient>>h.limitShift {
		return nil
	}
	if h.byClient == nil {
		h.byClient = map[netip.Prefix]int{}
	}
	h.total++
	h.byClient[client]++
	return sync.OnceFunc(func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.total--
		h.byClient[client]--
		if h.byClient[client] == 0 {
			delete(h.byClient, client)
		}
	})
}

// AwaitHandshakes waits a few seconds at most for the handshakes in progress. Call it after closing the sockets, so
// that a graceful shutdown includes their connections.
func (s *Server) AwaitHandshakes(ctx context.Context) {
	for end := time.Now().Add(maxHandshakeWait); s.handshakes.count() > 0 && time.Now().Before(end) && ctx.Err() == nil; {
		time.Sleep(handshakePollInterval)
	}
}
