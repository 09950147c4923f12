package simlan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

// The times of package steerer.
const (
	hidingMargin   = 3 * time.Second
	promptedMemory = 2 * time.Second
)

// TCPStack is the part of a machine's kernel that has its connections. Its methods are called with no lock held.
type TCPStack interface {
	// Connections returns the connections to a local address that may still carry data.
	Connections(addr netip.Addr) []netif.Flow
	// Prompt makes the client of a connection send a segment.
	Prompt(addr netip.Addr, connection netif.Flow)
}

// SetTCPStack must precede Open. Without it, the machine has no connections, and its prompts reach no client.
func (n *NIC) SetTCPStack(stack TCPStack) { n.tcp = stack }

// table is the kernel's state for an address that has a plan. It outlasts the process.
type table struct {
	netif.SteeringPlan
	expires     time.Time
	hiddenUntil time.Time                // from ARP
	answeredAt  map[netip.Addr]time.Time // by peer
	promptedAt  map[netif.Flow]time.Time
	awaited     map[netip.Addr]netif.AwaitedConnections // by peer
}

// liveTable returns nil unless addr has a plan whose lease has not expired. The caller holds n.mu.
func (n *NIC) liveTable(addr netip.Addr) *table {
	if t := n.tables[addr]; t != nil && time.Now().Before(t.expires) {
		return t
	}
	return nil
}

// returnsProbes reports whether the machine passes the probes of a peer back.
func (n *NIC) returnsProbes(addr, peer netip.Addr) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	t := n.liveTable(addr)
	return t != nil && t.hasPeer(peer)
}

func (t *table) hasPeer(addr netip.Addr) bool {
	return slices.ContainsFunc(t.Peers, func(p netif.SteeringPeer) bool { return p.Addr == addr })
}

// steerer implements netif.Steerer for TCP.
type steerer struct {
	process *process
	nic     *NIC
	applied map[netip.Addr]bool // guarded by nic.mu
}

// OpenSteerer returns a Steerer that has not changed anything yet.
func (p *process) OpenSteerer() netif.Steerer {
	return &steerer{process: p, nic: p.nic, applied: map[netip.Addr]bool{}}
}

func (s *steerer) Link(netip.Addr) (netif.SteeringLink, error) {
	if s.process.killed.Load() {
		return netif.SteeringLink{}, errKilled
	}
	return netif.SteeringLink{Addr: s.nic.own.Addr(), MAC: s.nic.MAC(), Networks: []netip.Prefix{s.nic.own.Masked()}}, nil
}

func (s *steerer) Apply(plan netif.SteeringPlan) error {
	return s.process.change(func() {
		t := s.nic.tables[plan.Addr]
		if t == nil || !s.applied[plan.Addr] {
			t = &table{answeredAt: map[netip.Addr]time.Time{}, promptedAt: map[netif.Flow]time.Time{}}
			t.awaited = map[netip.Addr]netif.AwaitedConnections{}
			s.nic.tables[plan.Addr] = t
		}
		s.applied[plan.Addr] = true
		t.SteeringPlan = plan
		t.expires = time.Now().Add(plan.Lease)
		t.hiddenUntil = time.Time{}
		maps.DeleteFunc(t.answeredAt, func(peer netip.Addr, _ time.Time) bool { return !t.hasPeer(peer) })
		maps.DeleteFunc(t.awaited, func(peer netip.Addr, _ netif.AwaitedConnections) bool { return !t.hasPeer(peer) })
		delete(s.nic.lo, plan.Addr)
		if plan.OnLoopback {
			s.nic.lo[plan.Addr] = t.expires
		}
		if plan.IsHidden {
			t.hiddenUntil = t.expires.Add(hidingMargin)
		}
	})
}

// withTable runs f with the NIC locked, unless the address lacks a live plan of this Steerer.
func (s *steerer) withTable(addr netip.Addr, f func(*table)) error {
	var t *table
	err := s.process.change(func() {
		if s.applied[addr] {
			t = s.nic.liveTable(addr)
		}
		if t != nil {
			f(t)
		}
	})
	if err == nil && t == nil {
		return fmt.Errorf("%s has no nftables table", addr)
	}
	return err
}

func (s *steerer) SetSessions(addr netip.Addr, _ []netif.Flow) error {
	return s.withTable(addr, func(*table) {})
}

func (s *steerer) Await(addr netip.Addr, connections netif.AwaitedConnections) error {
	return s.withTable(addr, func(t *table) { t.awaited[connections.Peer] = connections })
}

// CountBytes counts nothing, because the LAN loses no packet for its size.
func (s *steerer) CountBytes(netip.Addr) (netif.ByteCounts, error) { return netif.ByteCounts{}, nil }

// HalfOpen finds none, because a handshake is one step.
func (s *steerer) HalfOpen(netip.Addr, []uint16) ([]netif.Flow, error) { return nil, nil }

// Probe does not report the answers to its own probes, because on a real network they arrive after it has returned.
func (s *steerer) Probe(addr netip.Addr) (answers netif.ProbeAnswers, err error) {
	var peers []netif.SteeringPeer
	err = s.withTable(addr, func(t *table) {
		peers = t.Peers
		for _, p := range peers {
			if time.Since(t.answeredAt[p.Addr]) < netif.ProbeMemory {
				answers.Returned = append(answers.Returned, p.Addr)
			}
		}
	})
	own := s.nic.own.Addr()
	for _, p := range peers {
		peer := s.nic.lan.nicOf(p.Addr)
		if peer == nil || peer.MAC() != p.MAC || !s.nic.lan.passesBothWays(own, p.Addr) {
			continue
		}
		if p.IsAwaited {
			answers.Present = append(answers.Present, p.Addr)
		}
		if peer.returnsProbes(addr, own) {
			err = s.withTable(addr, func(t *table) { t.answeredAt[p.Addr] = time.Now() })
		}
	}
	return answers, err
}

func (s *steerer) Prompt(addr netip.Addr, connections []netif.Flow) error {
	if !slices.Contains(s.nic.Addrs(), addr) {
		return fmt.Errorf("bind: the machine does not have %s", addr)
	}
	err := s.withTable(addr, func(t *table) {
		for _, c := range connections {
			t.promptedAt[c] = time.Now()
		}
	})
	if err != nil || s.nic.tcp == nil {
		return err
	}
	for _, c := range connections {
		s.nic.tcp.Prompt(addr, c)
	}
	return nil
}

// Connections never returns handshakes.
func (s *steerer) Connections(addr netip.Addr, ports []uint16, _ bool) ([]netif.Flow, error) {
	if s.process.killed.Load() {
		return nil, errKilled
	}
	if s.nic.tcp == nil {
		return nil, nil
	}
	return slices.DeleteFunc(s.nic.tcp.Connections(addr), func(f netif.Flow) bool { return !slices.Contains(ports, f.Port) }), nil
}

// FindObstacles finds none, because the machine has no NAT and no routes with a source.
func (s *steerer) FindObstacles(map[netip.Addr][]uint16) (map[netip.Addr]string, error) {
	return nil, nil
}

func (s *steerer) HasLocalClients(netip.Addr) (bool, error) { return false, nil }

func (s *steerer) Remove(addr netip.Addr) error {
	return s.process.change(func() { s.removeLocked(addr) })
}

func (s *steerer) removeLocked(addr netip.Addr) {
	delete(s.applied, addr)
	delete(s.nic.tables, addr)
	delete(s.nic.lo, addr)
}

func (s *steerer) Detach() error { return s.process.change(func() { clear(s.applied) }) }

func (s *steerer) Close() error {
	return s.process.change(func() {
		for addr := range s.applied {
			s.removeLocked(addr)
		}
	})
}
