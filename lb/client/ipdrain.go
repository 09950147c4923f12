package client

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// Durations of the phases of DrainIPs, in order. During ipDrainKeepAcceptingPeriod, clients are asked to disconnect while
	// new connections are still served. ipDrainHandshakeWait lets TCP handshakes in progress complete.
	// ipDrainGracePeriod lets requests that are active or in transit finish.
	ipDrainKeepAcceptingPeriod = 250 * time.Millisecond
	ipDrainHandshakeWait       = 50 * time.Millisecond
	ipDrainGracePeriod         = 200 * time.Millisecond
	ipDrainPollInterval        = 5 * time.Millisecond
	// ipDrainLateAcceptWindow is how long an IP address still counts as draining after its removal from this host, since
	// connections queued in the kernel may still be accepted. It is shorter than the time this host needs to get the
	// address back.
	ipDrainLateAcceptWindow = 100 * time.Millisecond
)

// ipDrain tracks IP addresses that are being removed from this machine.
type ipDrain struct {
	addrs         []netip.Addr
	connsShutDown bool // the addresses' connections have been shut down and new ones are refused; guarded by ConnSet.mu
}

func (d *ipDrain) covers(c *Conn) bool {
	return d != nil && slices.Contains(d.addrs, c.Local.Addr())
}

// IsDraining reports whether the connection should close after the next response, because its ConnSet is draining or
// its local address moves to another machine.
func (c *Conn) IsDraining() bool {
	return c.set.draining.Load() || c.set.ipDrain.Load().covers(c) || c.set.leftAddrs.Load().covers(c)
}

// SetLeftAddrs is SetDraining for the clients of some local addresses, which other machines now serve. It replaces the previous list.
func (s *ConnSet) SetLeftAddrs(addrs []netip.Addr) {
	if len(addrs) == 0 {
		s.leftAddrs.Store(nil)
		return
	}
	s.leftAddrs.Store(&ipDrain{addrs: addrs})
	s.WakeIdle()
}

// DrainIPs gracefully closes the connections to addresses that are about to leave this machine. It calls blockNew to
// stop new connections shortly before the end, leaving time for active requests. Remaining connections are then shut
// down, because nothing sent on them would arrive.
func (s *ConnSet) DrainIPs(addrs []netip.Addr, blockNew func()) {
	d := &ipDrain{addrs: addrs}
	s.ipDrain.Store(d)
	s.WakeIdle()
	s.waitForConns(d, ipDrainKeepAcceptingPeriod, func(*Conn) bool { return true })
	blockNew()
	recent := time.Now().Add(-ipDrainGracePeriod) // connections accepted after this time may still have their first request in transit
	time.Sleep(ipDrainHandshakeWait)
	s.waitForConns(d, ipDrainGracePeriod, func(c *Conn) bool { return c.state.Load() == stateBusy || c.IsQUIC() || c.Start.After(recent) })
	s.shutdownConnsOnDrainedIPs(d)
}

// CloseIPs immediately shuts down the connections to addresses that this machine is losing, while it can still notify
// their clients.
func (s *ConnSet) CloseIPs(addrs []netip.Addr) {
	d := &ipDrain{addrs: addrs}
	s.ipDrain.Store(d)
	s.shutdownConnsOnDrainedIPs(d)
}

func (s *ConnSet) shutdownConnsOnDrainedIPs(d *ipDrain) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d.connsShutDown = true
	for c := range s.conns {
		if d.covers(c) {
			s.shutdown(c)
		}
	}
}

// EndIPDrain ends an IP drain once the addresses are gone. They may be added again later.
func (s *ConnSet) EndIPDrain() {
	d := s.ipDrain.Load()
	time.AfterFunc(ipDrainLateAcceptWindow, func() { s.ipDrain.CompareAndSwap(d, nil) })
}

// waitForConns waits up to limit until no connection to the drained addresses satisfies match.
func (s *ConnSet) waitForConns(d *ipDrain, limit time.Duration, match func(*Conn) bool) {
	anyLeft := func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.numConnsAwaitingAdd.Load() > 0 {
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
