package steering

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	// lingerPeriod is how long a node that is no longer active still passes packets on, because its peers may not know that yet.
	lingerPeriod = time.Second
	// joinTimeout limits how long a node waits for its peers before it offers to take a share.
	joinTimeout = 1500 * time.Millisecond
)

// address is this node's state for a shared address.
type address struct {
	addr        netip.Addr
	isRouted    bool // BGP announces it
	distributes bool
	hasHook     bool

	isHeld        bool
	isAssigned    bool      // the node holds it, or is about to
	acquiredAt    time.Time // when isHeld has last become true
	joinedAt      time.Time // since when the node has wanted a share, or zero
	serves        bool      // it offers to take one
	servedAt      time.Time // when serves was last true
	kept          *keeping  // nil unless connections remain that the node no longer attracts
	hasHadClients bool      // since the node has started
	activeAt      time.Time // when isActive was last true
	offeringAt    time.Time // when isOffering was last true
	closeReason   string    // why the last move has closed the connections, or ""

	link          netif.SteeringLink
	hasRoute      bool      // to clients in other networks
	linkAt        time.Time // zero until readOwnState has succeeded
	ports         portLists
	borrowedPorts map[uint16]bool // see sources
	quicIDs       []uint32

	paths    map[string]*path // by node ID
	probedAt time.Time
	isCutOff bool      // the silence of others may be this node's fault
	cutOffAt time.Time // when that was last true

	plan       netif.SteeringPlan // the last one that was applied
	isInKernel bool
	appliedAt  time.Time
	changedAt  time.Time
	sessions   listedSessions
	err        error // why the plan is not in effect
	failing    sustained.Condition

	lists   map[string]*connectionList // of other nodes, by their ID
	prompts []*promptJob

	orphanedFor time.Duration // no node has passed packets to this one, although it was not cut off
	halfOpen    halfOpenLog
	comparison  comparison
	fault       pathFault
	acks        ackCheck
}

func addressesOf(cfg *config.Config) (list []*address) {
	if cfg.Cluster == nil {
		return nil
	}
	for _, v := range cfg.Cluster.Addresses {
		if v.KeepsConnections() {
			list = append(list, &address{addr: v.Addr(), distributes: v.Distribute, hasHook: v.Run != ""})
		}
	}
	if cfg.BGP != nil {
		for _, addr := range cfg.BGP.Distributed {
			list = append(list, &address{addr: addr, isRouted: true, distributes: true})
		}
	}
	return list
}

func (s *Service) findAddress(addr netip.Addr) *address {
	if i := slices.IndexFunc(s.addresses, func(a *address) bool { return a.addr == addr }); i >= 0 {
		return s.addresses[i]
	}
	return nil
}

func (a *address) String() string {
	if a.isRouted {
		return "address " + a.addr.String()
	}
	return "virtual IP " + a.addr.String()
}

// isActive reports whether the node may have connections whose packets arrive elsewhere.
func (a *address) isActive() bool {
	return a.kept != nil || !a.joinedAt.IsZero() || (a.distributes && a.isHeld)
}

// holds reports whether the node holds the virtual IP, and is not about to release it.
func (a *address) holds() bool { return a.isHeld && a.kept == nil }

// isOffering reports whether the other nodes need this one's offer.
func (a *address) isOffering() bool { return a.isActive() || a.holds() }

// getsClients reports whether routers send the clients' packets to this node.
func (a *address) getsClients() bool { return a.holds() || (a.isRouted && a.serves) }

// updateRole follows the agent of the virtual IPs and the node's readiness.
func (s *Service) updateRole(a *address, f *facts) {
	wasHeld := a.isHeld
	a.isHeld = slices.Contains(f.holding.Held, a.addr)
	a.isAssigned = a.isHeld || slices.Contains(f.assigned, a.addr)
	switch {
	case a.isHeld && !wasHeld:
		a.acquiredAt = time.Now()
		a.closeReason = ""
		a.fault = pathFault{}
	case wasHeld && !a.isHeld && a.kept == nil && slices.Contains(f.holding.Kept, a.addr):
		s.beginKeeping(a, f)
		a.kept.IsUnplanned = true
	}
	a.hasHadClients = a.hasHadClients || a.isHeld || a.serves || a.kept != nil
	s.updateCutOff(a, f)
	if a.distributes {
		s.updateShare(a, f)
	}
}

func (s *Service) updateShare(a *address, f *facts) {
	if !s.canServe(a, f) {
		mayHaveClients := !a.joinedAt.IsZero() && a.hasHadClients // also before it serves, because joining ends the keeping
		if mayHaveClients && !a.isHeld && a.kept == nil {
			s.beginKeeping(a, f)
			a.kept.IsUnplanned = a.fault.excludes()
		}
		a.joinedAt = time.Time{}
		a.serves = false
		return
	}
	if a.joinedAt.IsZero() {
		a.joinedAt = time.Now()
	}
	// A server passes on the packets of older connections, so it must know all nodes first.
	a.serves = a.serves || s.knowsAllPeers(a) || time.Since(a.joinedAt) > joinTimeout
	if a.serves {
		a.servedAt = time.Now()
	}
	if a.serves && a.isRouted {
		s.isPrepared.Store(true)
	}
}

func (s *Service) canServe(a *address, f *facts) bool {
	if !f.decision.IsReady() || a.fault.excludes() {
		return false
	}
	if s.obstacle(a) != "" && !a.isHeld {
		s.isPrepared.Store(true)
		return false
	}
	if a.isRouted || a.isHeld {
		return true
	}
	self := f.self()
	claim, canHold := self.Claim(a.addr)
	return canHold && !claim.IsLastResort()
}

func (s *Service) knowsAllPeers(a *address) bool {
	for _, p := range s.peers {
		if p.isAlive && p.attemptedAt.Before(a.joinedAt) {
			return false
		}
	}
	return !slices.ContainsFunc(slices.Collect(maps.Values(a.paths)), func(p *path) bool { return !p.IsVerified })
}

// offer returns what this node tells the others.
func (a *address) offer() offer {
	return offer{
		Addr:        a.addr,
		NodeAddr:    a.link.Addr,
		MAC:         a.link.MAC,
		Ports:       a.ports.without(a.borrowedPorts),
		QUICIDs:     a.quicIDs,
		IsActive:    a.isActive(),
		IsNew:       !a.hasHadClients && !a.serves && a.kept == nil,
		Holds:       a.holds(),
		Stands:      a.holds(),
		Distributes: a.distributes,
		Serves:      a.serves,
		HasRoute:    a.hasRoute,
	}
}
