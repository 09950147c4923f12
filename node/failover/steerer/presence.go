package steerer

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

// solicitInterval keeps the requests well below the rate that switches allow for ARP.
const solicitInterval = 500 * time.Millisecond

// presence asks the awaited peers of an address for their MAC addresses. It asks by unicast, because a switch may answer a broadcast in the
// name of a machine that is gone.
type presence struct {
	conn        netif.ProbeConn
	solicitedAt time.Time

	mu       sync.Mutex
	asked    map[netip.Addr]string // their MAC addresses
	answered map[netip.Addr]bool
}

// findPresent returns the awaited peers that have answered since the last call.
func (s *Steerer) findPresent(a *address) []netip.Addr {
	asked := map[netip.Addr]string{}
	for _, p := range a.Peers {
		if p.IsAwaited {
			asked[p.Addr] = p.MAC
		}
	}
	if len(asked) == 0 {
		a.closePresence()
		return nil
	}
	if a.presence == nil {
		conn, err := s.kernel.OpenProbeConn(a.link.iface, a.Addr.Is6())
		if err != nil { // no peer then answers
			return nil
		}
		a.presence = &presence{conn: conn, answered: map[netip.Addr]bool{}}
		inBackground("replies of peers", a.presence.receive)
	}
	answered, err := a.presence.ask(asked, a.link.Addr)
	if err != nil { // the interface has been down
		a.closePresence()
	}
	return answered
}

func (a *address) closePresence() {
	if a.presence != nil {
		a.presence.conn.Close()
		a.presence = nil
	}
}

func (p *presence) ask(peers map[netip.Addr]string, source netip.Addr) (answered []netip.Addr, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.answered == nil {
		return nil, net.ErrClosed
	}
	answered = slices.Collect(maps.Keys(p.answered))
	clear(p.answered)
	p.asked = peers
	if time.Since(p.solicitedAt) < solicitInterval {
		return answered, nil
	}
	p.solicitedAt = time.Now()
	for addr, text := range peers {
		mac, _ := net.ParseMAC(text)          // Apply has checked it
		_ = p.conn.Solicit(addr, source, mac) // the peer then does not answer
	}
	return answered, nil
}

func (p *presence) receive() {
	for {
		message, err := p.conn.Receive()
		p.mu.Lock()
		switch {
		case err != nil:
			p.answered = nil
			p.mu.Unlock()
			return
		case message.IsReply && p.asked[message.Addr] != "":
			p.answered[message.Addr] = true
		}
		p.mu.Unlock()
	}
}
