package client

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// The phases of an IP drain. For ipDrainNotice, clients are asked to leave while new connections are still served.
	// ipDrainSettle lets TCP handshakes in progress complete. ipDrainGrace is then left for active and imminent
	// requests.
	ipDrainNotice       = 250 * time.Millisecond
	ipDrainSettle       = 50 * time.Millisecond
	ipDrainGrace        = 200 * time.Millisecond
	ipDrainPollInterval = 5 * time.Millisecond
	// ipDrainLinger is how long after an address is removed a connection queued in the kernel may still be accepted. It
	// is shorter than the time needed to reacquire the address.
	ipDrainLinger = 100 * time.Millisecond
)

// ipDrain tracks IP addresses that are being removed from this machine.
type ipDrain struct {
	addrs  []netip.Addr
	closed bool // no more connections are served; guarded by Set.mu
}

func (d *ipDrain) covers(c *Conn) bool {
	return d != nil && slices.Contains(d.addrs, c.Local.Addr())
}

// IsDraining reports whether the connection should close after the next response, because the Set is draining or its
// local address is about to move to another machine.
func (c *Conn) IsDraining() bool {
	return c.set.draining.Load() || c.set.ipDrain.Load().covers(c)
}

// DrainIPs gracefully closes the connections to addresses that are about to leave this machine. It calls blockNew to
// stop new connections shortly before the end, leaving time for active requests. Remaining connections are then shut
// down, because nothing sent on them would arrive.
func (s *Set) DrainIPs(addrs []netip.Addr, blockNew func()) {
	d := &ipDrain{addrs: addrs}
	s.ipDrain.Store(d)
	s.WakeIdle()
	s.waitForConns(d, ipDrainNotice, func(*Conn) bool { return true })
	blockNew()
	recent := time.Now().Add(-ipDrainGrace) // a newer connection's first request may still be in flight
	time.Sleep(ipDrainSettle)
	s.waitForConns(d, ipDrainGrace, func(c *Conn) bool { return c.state.Load() == stateBusy || c.Start.After(recent) })
	s.shutdownDrained(d)
}

// CloseIPs immediately shuts down the connections to addresses that this machine is losing, while it can still notify
// their clients.
func (s *Set) CloseIPs(addrs []netip.Addr) {
	d := &ipDrain{addrs: addrs}
	s.ipDrain.Store(d)
	s.shutdownDrained(d)
}

func (s *Set) shutdownDrained(d *ipDrain) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d.closed = true
	for c := range s.conns {
		if d.covers(c) {
			c.Shutdown()
		}
	}
}

// IPsRemoved ends an IP drain once the addresses are gone. They may be added again later.
func (s *Set) IPsRemoved() {
	d := s.ipDrain.Load()
	time.AfterFunc(ipDrainLinger, func() { s.ipDrain.CompareAndSwap(d, nil) })
}

// waitForConns waits up to limit until no connection to the drained addresses satisfies match.
func (s *Set) waitForConns(d *ipDrain, limit time.Duration, match func(*Conn) bool) {
	anyLeft := func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.pending.Load() > 0 {
			return true
		}
		for c := range s.conns {
			if d.covers(c) && match(c) {
				return true
			}
		}
		return false
	}
	for end := time.Now().Add(limit); anyLeft() && time.Now().Before(end); {
		time.Sleep(ipDrainPollInterval)
	}
}
