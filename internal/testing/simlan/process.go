package simlan

import (
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	interfaceName  = "eth0"
	interfaceIndex = 2
)

var errKilled = errors.New("the simulated process was killed")

// process is the netif.Kernel of one process.
type process struct {
	nic    *NIC
	killed atomic.Bool // set while nic.mu is held
}

func (p *process) kill() {
	p.nic.mu.Lock()
	defer p.nic.mu.Unlock()
	p.killed.Store(true)
	for c := range p.nic.conns {
		if c.owner == p {
			c.closeLocked()
		}
	}
}

// change runs f with the NIC locked, unless the process was killed.
func (p *process) change(f func()) error {
	p.nic.mu.Lock()
	defer p.nic.mu.Unlock()
	if p.killed.Load() {
		return errKilled
	}
	f()
	return nil
}

func (p *process) FindInterface(name string, vip netip.Prefix) (netif.Interface, error) {
	switch {
	case p.killed.Load():
		return netif.Interface{}, errKilled
	case name == "" && vip.Masked() != p.nic.own.Masked():
		return netif.Interface{}, fmt.Errorf("no network interface has an address in %s", vip.Masked())
	case name != "" && name != interfaceName:
		return netif.Interface{}, fmt.Errorf("look up network interface %q: Link not found", name)
	}
	return netif.Interface{Name: interfaceName, Index: interfaceIndex, MAC: p.nic.MAC(), Up: p.nic.carrier.Load()}, nil
}

func (p *process) Networks(netif.Interface) []netip.Prefix {
	if p.killed.Load() {
		return nil
	}
	return []netip.Prefix{p.nic.own}
}

func (p *process) DefaultRoute(source netip.Addr) (hops []netif.NextHop, err error) {
	eth0, err := p.FindInterface(interfaceName, netip.Prefix{})
	if err != nil {
		return nil, err
	}
	for _, gateway := range *p.nic.gateways.Load() {
		if gateway.IsValid() && gateway.Is6() == source.Is6() {
			hops = append(hops, netif.NextHop{Interface: eth0, Gateway: gateway})
		}
	}
	return hops, nil
}

func (p *process) RuleRoute(_, _ netip.Addr) []netif.NextHop { return nil }

func (p *process) Gateways(netif.Interface, bool) []netif.NextHop { return nil }

func (p *process) NeighborConfirmedAt(netif.Interface, netip.Addr) time.Time { return time.Time{} }

func (p *process) HasRoutedClients(netip.Addr) bool { return false }

func (p *process) Addresses() (map[netip.Addr]netif.AddrStatus, error) {
	if p.killed.Load() {
		return nil, errKilled
	}
	found := p.nic.leased()
	found[p.nic.own.Addr()] = netif.AddedExternally
	return found, nil
}

func (p *process) CanChangeAddrs() bool { return !p.killed.Load() }

func (p *process) AddOrRenew(_ netif.Interface, a netip.Addr, lifetime time.Duration) error {
	return p.change(func() { p.nic.eth0[a] = time.Now().Add(lifetime) })
}

func (p *process) Remove(_ netif.Interface, a netip.Addr) error {
	return p.change(func() { delete(p.nic.eth0, a) })
}

func (p *process) AddToLoopback(a netip.Addr, lifetime time.Duration) error {
	return p.change(func() { p.nic.lo[a] = time.Now().Add(lifetime) })
}

func (p *process) CanProbe() bool { return !p.killed.Load() }

func (p *process) Ping(_ netif.Interface, host netip.Addr, timeout time.Duration) bool {
	if p.killed.Load() {
		return false
	}
	if len(p.nic.lan.responders(p.nic.own.Addr(), host)) > 0 {
		return true
	}
	time.Sleep(timeout)
	return false
}

func (p *process) OpenProbeConn(_ netif.Interface, ipv6 bool) (netif.ProbeConn, error) {
	c := &probeConn{owner: p, ipv6: ipv6, inbox: make(chan netif.ProbeMessage, inboxLen)}
	if err := p.change(func() { p.nic.conns[c] = true }); err != nil {
		return nil, err
	}
	return c, nil
}
