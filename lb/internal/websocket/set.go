package websocket

import (
	"net/netip"
	"slices"
	"sync"
)

// A Conn is a proxied WebSocket.
type Conn interface {
	// CloseWebSocket begins to close the WebSocket, and does not block. It may be called from any goroutine, repeatedly, and after
	// the WebSocket has ended.
	CloseWebSocket()
}

// A Set holds open WebSockets. The zero value is ready to use, and its methods are safe for concurrent use.
type Set struct {
	mu         sync.Mutex
	localAddrs map[Conn]netip.Addr
}

// Add registers a WebSocket whose client has connected to local.
func (s *Set) Add(c Conn, local netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.localAddrs == nil {
		s.localAddrs = map[Conn]netip.Addr{}
	}
	s.localAddrs[c] = local
}

// Remove undoes Add.
func (s *Set) Remove(c Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.localAddrs, c)
	if len(s.localAddrs) == 0 {
		s.localAddrs = nil // a map never shrinks
	}
}

// SelectByLocalAddr returns the WebSockets whose clients have connected to one of addrs, in no particular order.
func (s *Set) SelectByLocalAddr(addrs []netip.Addr) (selected []Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, local := range s.localAddrs {
		if slices.Contains(addrs, local) {
			selected = append(selected, c)
		}
	}
	return selected
}
