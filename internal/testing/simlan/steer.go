package simlan

import (
	"cmp"
	"hash/maphash"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

// Segment is a TCP segment from a client to a virtual IP.
type Segment struct {
	netif.Flow
	Addr  netip.Addr // the virtual IP
	Owner netip.Addr // the machine that has the connection; zero for a SYN
}

// stage is how far a segment has come; see rules.go in package steerer.
type stage uint8

const (
	stageFinal stage = iota
	stageSearching
	stagePrompted
	stageDirected
	stageFromClient
)

// Steer returns the machine whose TCP stack gets a segment, or the zero Addr if the segment is lost. The client sends it to the machine
// that Resolve names, and the machines pass it on by their plans. The result need not have the virtual IP.
func (l *LAN) Steer(s Segment) netip.Addr {
	machine, responds := l.Resolve(s.Client.Addr(), s.Addr)
	if !responds && (!machine.IsValid() || !l.passesBothWays(l.neighborFor(s.Client.Addr()), machine)) {
		return netip.Addr{}
	}
	for at := stageFromClient; ; {
		next, nextStage := l.nicOf(machine).nextHop(s, at)
		if next == machine {
			return machine
		}
		if l.nicOf(next) == nil || !l.passesBothWays(machine, next) {
			return netip.Addr{}
		}
		machine = next
		at = nextStage
	}
}

// nextHop returns the machine to which this one passes a segment, or its own address if it keeps or resets it.
func (n *NIC) nextHop(s Segment, at stage) (netip.Addr, stage) {
	n.mu.Lock()
	defer n.mu.Unlock()
	own := n.own.Addr()
	t := n.liveTable(s.Addr)
	if t == nil || s.Owner == own {
		return own, at
	}
	if at == stageFinal {
		return t.keeperOfUnknown(own), at
	}
	i := slices.IndexFunc(t.Groups, func(g netif.PortGroup) bool { return g.Protocol == netif.TCP && slices.Contains(g.Ports, s.Port) })
	if i < 0 {
		return own, at
	}
	group := t.Groups[i]
	server := cmp.Or(serverOf(group.Servers, s.Client), own)
	first := cmp.Or(lowestAbove(group.Search, netip.Addr{}), own)
	next := lowestAbove(group.Search, own)
	isSYN := !s.Owner.IsValid()
	isPrompted := time.Since(t.promptedAt[s.Flow]) < promptedMemory
	var awaitedPeer netip.Addr
	for peer, connections := range t.awaited {
		isPrompted = isPrompted || slices.Contains(connections.Idle, s.Flow)
		if slices.Contains(connections.Long, s.Flow) {
			awaitedPeer = peer
		}
	}
	switch {
	case at == stageFromClient && server != own:
		return server, stageDirected
	case isSYN:
		return own, at
	case awaitedPeer.IsValid():
		return awaitedPeer, stageFinal
	case at == stagePrompted || (isPrompted && at == stageSearching):
		return cmp.Or(next, own), stagePrompted
	case isPrompted:
		return first, stagePrompted
	case at == stageSearching && next.IsValid():
		return next, stageSearching
	case at == stageSearching && server != own:
		return server, stageFinal
	case at == stageSearching || first == own:
		return t.keeperOfUnknown(own), at
	}
	return first, stageSearching
}

// keeperOfUnknown returns own, or the zero Addr if the plan drops a segment whose connection no machine has.
func (t *table) keeperOfUnknown(own netip.Addr) netip.Addr {
	if t.DropsUnknown {
		return netip.Addr{}
	}
	return own
}

func lowestAbove(ascending []netip.Addr, addr netip.Addr) netip.Addr {
	if i := slices.IndexFunc(ascending, addr.Less); i >= 0 {
		return ascending[i]
	}
	return netip.Addr{}
}

var hashSeed = maphash.MakeSeed()

// serverOf chooses by rendezvous hashing. It returns the zero Addr if there are no servers.
func serverOf(servers []netip.Addr, client netip.AddrPort) netip.Addr {
	if len(servers) == 0 {
		return netip.Addr{}
	}
	score := func(server netip.Addr) uint64 {
		return maphash.Comparable(hashSeed, [2]netip.AddrPort{client, netip.AddrPortFrom(server, 0)})
	}
	return slices.MaxFunc(servers, func(a, b netip.Addr) int { return cmp.Compare(score(a), score(b)) })
}
