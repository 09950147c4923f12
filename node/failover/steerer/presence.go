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

// solicitInterval applies to each peer, however many addresses await it, because switches limit the rate of ARP packets.
const solicitInterval = time.Second

// presence asks the awaited peers of one subnet for their MAC addresses. It asks by unicast, because a switch may answer a broadcast in the
// name of a machine that is gone.
type presence struct {
	conn   netif.ProbeConn
	usedAt time.Time

	mu         sync.Mutex
	askedAt    map[netip.Addr]time.Time
	answeredAt map[netip.Addr]time.Time
	isBroken   bool
}

// findPresent returns the awaited peers that have just answered.
func (s *Steerer) findPresent(a *address) []netip.Addr {
	s.closePresences(func(p *presence) bool { return !p.isUsable() })
	awaited := slices.DeleteFunc(slices.Clone(a.Peers), func(p netif.SteeringPeer) bool { return !p.IsAwaited })
	if len(awaited) == 0 {
		return nil
	}
	p := s.presences[a.link.Addr]
	if p == nil {
		conn, err := s.kernel.OpenProbeConn(a.link.iface, a.Addr.Is6())
		if err != nil { // no peer then answers
			return nil
		}
		p = &presence{conn: conn, askedAt: map[netip.Addr]time.Time{}, answeredAt: map[netip.Addr]time.Time{}}
		s.presences[a.link.Addr] = p
		inBackground("replies of peers", p.receive)
	}
	return p.ask(awaited, a.link.Addr)
}

func (s *Steerer) closePresences(matches func(*presence) bool) {
	maps.DeleteFunc(s.presences, func(_ netip.Addr, p *presence) bool {
		isClosed := matches(p)
		if isClosed {
			p.conn.Close()
		}
		return isClosed
	})
}

func (p *presence) isUsable() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.isBroken && time.Since(p.usedAt) < 2*solicitInterval
}

func (p *presence) ask(peers []netif.SteeringPeer, source netip.Addr) (answered []netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.usedAt = time.Now()
	for _, peer := range peers {
		if time.Since(p.answeredAt[peer.Addr]) < netif.ProbeMemory {
			answered = append(answered, peer.Addr)
		}
		if time.Since(p.askedAt[peer.Addr]) >= solicitInterval {
			p.askedAt[peer.Addr] = time.Now()
			mac, _ := net.ParseMAC(peer.MAC)           // Apply has checked it
			_ = p.conn.Solicit(peer.Addr, source, mac) // the peer then does not answer
		}
	}
	return answered
}

func (p *presence) receive() {
	for {
		message, err := p.conn.Receive()
		p.mu.Lock()
		if _, wasAsked := p.askedAt[message.Addr]; wasAsked && message.IsReply {
			p.answeredAt[message.Addr] = time.Now()
		}
		p.isBroken = err != nil // as after the interface has been down
		p.mu.Unlock()
		if err != nil {
			return
		}
	}
}
