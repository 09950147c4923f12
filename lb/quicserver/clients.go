package quicserver

import (
	"net/netip"
	"sync"
)

// maxReserveConnsPerClient is how many connections a client may have before it must leave the reserve to others; see
// Options.HasCapacity.
const maxReserveConnsPerClient = 8

// clientNetwork returns the addresses that count as one client: an IPv4 address or an IPv6 /64.
func clientNetwork(addr netip.Addr) netip.Prefix {
	addr = addr.Unmap()
	network, _ := addr.Prefix(min(addr.BitLen(), 64)) // cannot fail: the prefix length fits the address
	return network
}

// clientCounter counts the connections of each client, including handshakes. The zero value is ready to use.
type clientCounter struct {
	mu    sync.Mutex
	conns map[netip.Prefix]int
}

// add changes the count of a client by n.
func (c *clientCounter) add(addr netip.Addr, n int) {
	client := clientNetwork(addr)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conns == nil {
		c.conns = map[netip.Prefix]int{}
	}
	c.conns[client] += n
	if c.conns[client] == 0 {
		delete(c.conns, client)
	}
}

func (c *clientCounter) mayUseReserve(addr netip.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conns[clientNetwork(addr)] < maxReserveConnsPerClient
}
