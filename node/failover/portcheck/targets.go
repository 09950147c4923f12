package portcheck

import (
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/placement"
)

const (
	maxCheckers = 2  // per address
	maxPorts    = 16 // per address
	// settleTime precedes the first probe on a holder, so that the previous one does not answer it.
	settleTime = time.Second
)

// addresses returns the virtual IPs that move by ARP or NDP. Every node has a cloud address itself, and would answer its own probes.
func (s *Service) addresses() (list []netip.Addr) {
	if conf := s.env.Cluster.Config(); conf != nil {
		for i := range conf.Addresses {
			if v := &conf.Addresses[i]; !v.Cloud {
				list = append(list, v.Addr())
			}
		}
	}
	return list
}

// portsOf returns the lowest maxPorts TCP ports on which a configuration listens at an address.
func portsOf(cfg *config.Config, addr netip.Addr) (ports []uint16) {
	for _, block := range cfg.HTTPAndStreamBlocks() {
		for _, server := range block.Servers {
			for i := range server.Listens {
				if l := &server.Listens[i]; !l.UDP && covers(l, addr) {
					ports = append(ports, l.Addr.Port())
				}
			}
		}
	}
	slices.Sort(ports)
	ports = slices.Compact(ports)
	return slices.Clone(ports[:min(len(ports), maxPorts)])
}

func covers(l *config.Listen, addr netip.Addr) bool {
	switch l.Addr.Addr() {
	case netip.IPv4Unspecified():
		return addr.Is4()
	case netip.IPv6Unspecified():
		return addr.Is6() || (l.OptionsSet && !l.Options.IPv6Only)
	}
	return l.Addr.Addr() == addr
}

// holderToProbe returns the holder of an address, if self is one of the nodes that probe it. others is sorted by ID. Nobody probes
// an address that is about to move.
func holderToProbe(addr netip.Addr, self placement.Node, others []placement.Node) (holder placement.Node, ok bool) {
	numHolders := 0
	for _, n := range others {
		if claim, _ := n.Claim(addr); n.Alive && claim.Held {
			holder = n
			numHolders++
		}
	}
	if numHolders != 1 || !serves(&holder, addr) {
		return holder, false
	}
	held, _ := holder.Claim(addr)
	canProbe := func(n *placement.Node) bool {
		claim, hasLink := n.Claim(addr)
		return hasLink && !claim.Held && !claim.HookFailed && claim.GatewayAnswers == held.GatewayAnswers
	}
	rank := 0
	for i := range others {
		if n := &others[i]; n.ID < self.ID && n.Alive && canProbe(n) {
			rank++
		}
	}
	return holder, canProbe(&self) && rank < maxCheckers
}

func serves(n *placement.Node, addr netip.Addr) bool {
	claim, _ := n.Claim(addr)
	return n.Ready && claim.Held && !claim.HookFailed
}

// currentTargets returns what this node has to probe, with the names of the holders.
func (s *Service) currentTargets() map[target]string {
	self, others := s.failover.Nodes()
	targets := map[target]string{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for addr, ports := range s.ports {
		if holder, ok := holderToProbe(addr, self, others); ok {
			for _, port := range ports {
				targets[target{addr: netip.AddrPortFrom(addr, port), holderID: holder.ID}] = holder.Name
			}
		}
	}
	return targets
}

// updateTargets follows the holders and the configuration. It returns the targets that are due, and the time until its next call.
func (s *Service) updateTargets() (due []target, wait time.Duration) {
	current := s.currentTargets()
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for t, h := range s.targets {
		if _, ok := current[t]; ok {
			continue
		}
		h.isProbed = false
		h.finding = nil
		if !h.isRunning && !h.usedToBeReached() {
			delete(s.targets, t)
		}
	}
	wait = viewInterval
	for t, holderName := range current {
		h := s.targets[t]
		if h == nil {
			h = &history{}
			s.targets[t] = h
		}
		if settledAt := now.Add(settleTime); !h.isProbed && h.dueAt.Before(settledAt) {
			h.dueAt = settledAt
		}
		h.holderName = holderName
		h.isProbed = true
		switch {
		case h.isRunning:
		case now.Before(h.dueAt):
			wait = min(wait, h.dueAt.Sub(now))
		default:
			h.isRunning = true
			due = append(due, t)
		}
	}
	return due, wait
}
