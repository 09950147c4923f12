package steering

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	planLease     = 5 * time.Second
	renewInterval = 2 * time.Second
	// retryInterval is the time between attempts to apply a plan that has failed.
	retryInterval = 500 * time.Millisecond
	// lingerPeriod is how long a node that is no longer active still passes packets on, because its peers may not know that yet.
	lingerPeriod = time.Second
	// joinTimeout limits how long a node waits for its peers before it offers to take a share.
	joinTimeout      = 1500 * time.Millisecond
	sessionsInterval = netif.SessionMemory / 2

	// After this many probes without an answer, a peer gets no new connections, and then no packets at all.
	missesUntilNoShare = 2
	missesUntilSilent  = 8
)

// address is this node's state for a shared address.
type address struct {
	addr        netip.Addr
	isRouted    bool // BGP announces it
	distributes bool
	hasHook     bool

	isHeld        bool
	joinedAt      time.Time // since when the node has wanted a share, or zero
	serves        bool      // it offers to take one
	servedAt      time.Time // when serves was last true
	kept          *keeping  // nil unless connections remain that the node no longer attracts
	hasHadClients bool      // since the node has started
	activeAt      time.Time // when isActive was last true
	closeReason   string    // why the last move has closed the connections, or ""

	link     netif.SteeringLink
	hasRoute bool      // to clients in other networks
	linkAt   time.Time // zero until readOwnState has succeeded
	ports    portLists
	quicIDs  []uint32
	paths    map[string]*path // by node ID
	probedAt time.Time

	plan          netif.SteeringPlan // the last one that was applied
	isInKernel    bool
	appliedAt     time.Time
	changedAt     time.Time
	sessionsSetAt time.Time
	err           error // why the plan is not in effect
	failing       sustained.Condition

	lists   map[string]*connectionList // of other nodes, by their ID
	prompts []*promptJob
}

// path is the way to a peer, as the probes show it.
type path struct {
	Addr       netip.Addr `json:"address"`
	IsVerified bool       `json:"verified"` // a probe has returned
	Misses     int        `json:"misses"`   // the probes without an answer since
}

func (p *path) works() bool { return p != nil && p.IsVerified && p.Misses < missesUntilNoShare }

// restart makes the path count as new, which is probed more often. p may be nil.
func (p *path) restart() {
	if p != nil {
		*p = path{Addr: p.Addr}
	}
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

// updateRole follows the agent of the virtual IPs and the node's readiness.
func (s *Service) updateRole(a *address, f *facts) {
	wasHeld := a.isHeld
	a.isHeld = slices.Contains(f.held.addrs, a.addr)
	if a.isHeld && !wasHeld {
		a.closeReason = ""
	}
	a.hasHadClients = a.hasHadClients || a.isHeld || a.serves || a.kept != nil
	if !a.distributes {
		return
	}
	if !s.canServe(a, f) {
		if a.serves && !a.isHeld && a.kept == nil {
			s.beginKeeping(a, f)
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
	if !f.decision.IsReady() {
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

// isWanted reports whether this node or another is active for the address, or has just been.
func (s *Service) isWanted(a *address) bool {
	if a.isActive() {
		a.activeAt = time.Now()
	}
	for _, p := range s.peers {
		if p.offerFor(a.addr).IsActive {
			return true
		}
	}
	return len(a.prompts) > 0 || time.Since(a.activeAt) < lingerPeriod
}

// updateKernel applies the plan of an address, probes its paths, and applies what follows from that.
func (s *Service) updateKernel(a *address, f *facts) {
	if !s.isWanted(a) {
		a.paths = nil
		a.linkAt = time.Time{}
		a.err = nil
		a.failing.Update(false)
		s.removeUnneededPlan(a)
		return
	}
	if a.err != nil && time.Since(a.appliedAt) < retryInterval {
		return
	}
	err := s.readOwnState(a, f)
	if err == nil {
		err = s.applyPlan(a)
	}
	if err == nil && a.plan.Addr.IsValid() {
		s.probe(a)
		err = s.applyPlan(a)
	}
	failingFor := a.failing.Update(err != nil)
	switch {
	case err == nil:
		a.err = nil
	case !a.plan.Addr.IsValid() || failingFor >= renewInterval: // until then, the last plan is in effect
		s.recordFailure(a, err)
	}
}

func (s *Service) recordFailure(a *address, err error) {
	if a.err == nil && a.distributes {
		s.logf(errorlog.Warn, a, "cannot pass on packets: %v", err)
	}
	if a.plan.OnLoopback && !a.isHeld {
		s.closeConnections(a)
	}
	s.removePlan(a)
	a.err = err
	a.appliedAt = time.Now()
	a.linkAt = time.Time{}
}

func (s *Service) readOwnState(a *address, f *facts) error {
	if err := s.openSteerer(); err != nil {
		return err
	}
	if !s.isStopping || a.ports.isEmpty() { // a shutdown closes the listeners before the connections
		a.ports = portsOf(a.addr, f.listeners())
	}
	a.quicIDs = nil
	if len(a.ports.QUIC) > 0 {
		ids := s.balancer.QUICIDs()
		a.quicIDs = ids[:min(len(ids), netif.MaxQUICIDsPerNode)]
	}
	if a.hasHook && a.kept != nil {
		a.hasRoute = s.hasRoute(a)
	}
	if time.Since(a.linkAt) < renewInterval {
		return nil
	}
	link, err := s.steerer.Link(a.addr)
	if err != nil {
		return err
	}
	a.link = link
	a.hasRoute = s.hasRoute(a)
	a.linkAt = time.Now()
	return nil
}

// hasRoute reports whether replies from the address have a default route. A hook may add it only with the address.
func (s *Service) hasRoute(a *address) bool {
	sources := []netip.Addr{netip.IPv6Unspecified()}
	if a.addr.Is4() {
		sources = []netip.Addr{netip.IPv4Unspecified(), a.addr}
	}
	return slices.ContainsFunc(sources, func(source netip.Addr) bool {
		hops, _ := s.kernel.DefaultRoute(source) // it fails if the machine lacks the source
		return len(hops) > 0
	})
}

// applyPlan applies the plan if it has changed or must be renewed.
func (s *Service) applyPlan(a *address) error {
	own := a.offer()
	plan := makePlan(&own, s.neighborsOf(a))
	plan.Lease = planLease
	if a.isRouted { // the routers send packets to a node that hangs until their hold time has passed
		plan.Lease = netif.MaxSteeringLease
	}
	plan.OnLoopback = !a.isRouted && (a.kept != nil || (a.isActive() && !a.isHeld))
	plan.IsHidden = plan.OnLoopback && !a.isHeld // until then, ARP replies keep the successor from acquiring the address
	isDue := !reflect.DeepEqual(plan, a.plan) || time.Since(a.appliedAt) >= renewInterval
	if isDue { // also if no plan follows, because the table of a process that has crashed may still be in effect
		if err := s.balancer.EachListenerOf(a.addr, s.opts.MarkListener); err != nil {
			return fmt.Errorf("mark a listening socket: %w", err)
		}
	}
	if s.awaitsPeers(a) {
		return nil
	}
	if len(plan.Peers) == 0 && a.kept == nil && len(a.prompts) == 0 {
		s.removeUnneededPlan(a)
		return nil
	}
	if isDue {
		a.isInKernel = true
		if err := s.steerer.Apply(plan); err != nil {
			return err
		}
		if !reflect.DeepEqual(plan, a.plan) {
			a.changedAt = time.Now()
		}
		a.plan = plan
		a.appliedAt = time.Now()
	}
	s.updateSessions(a)
	return nil
}

// awaitsPeers reports whether the first plan of a BGP address would lack nodes. The plan of a killed process still has them, and its
// peers may still pass packets through this machine.
func (s *Service) awaitsPeers(a *address) bool {
	if !a.isRouted || a.plan.Addr.IsValid() || time.Since(s.beganAt) >= joinTimeout {
		return false
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(s.peers)), func(p *peer) bool { return p.isAlive && p.heardAt.IsZero() })
}

// updateSessions lists the UDP sessions in the kernel. It does so often after a change, because a firewall reload makes the kernel forget
// the sessions that it has added itself, and this node may no longer be the server of their buckets.
func (s *Service) updateSessions(a *address) {
	interval := sessionsInterval
	if time.Since(a.changedAt) < time.Second {
		interval = updateInterval / 2
	}
	if len(a.ports.UDP) == 0 || time.Since(a.sessionsSetAt) < interval {
		return
	}
	if err := s.steerer.SetSessions(a.addr, s.sessionsOf(a)); err == nil { // otherwise the table is being restored
		a.sessionsSetAt = time.Now()
	}
}

func (s *Service) sessionsOf(a *address) (flows []netif.Flow) {
	for _, c := range s.balancer.UDPSessions() {
		flow := netif.Flow{Client: c.Remote, Port: c.Local.Port()}
		_, isListed := slices.BinarySearch(a.ports.UDP, flow.Port)
		if c.Local.Addr() == a.addr && isListed && flow.IsValidFor(a.addr) {
			flows = append(flows, flow)
		}
	}
	return flows[:min(len(flows), netif.MaxSessions)]
}

// removeUnneededPlan is like removePlan, but spares that of a killed process while the machine still has the address. Its peers need
// time to find this process, and the kernel would reset the packets that they pass on until then.
func (s *Service) removeUnneededPlan(a *address) {
	if isInherited := (a.isHeld || a.isRouted) && !a.plan.Addr.IsValid(); !isInherited || time.Since(s.beganAt) >= planLease {
		s.removePlan(a)
	}
}

func (s *Service) removePlan(a *address) {
	if a.isInKernel && s.openSteerer() == nil {
		_ = s.steerer.Remove(a.addr) // what remains expires
	}
	a.isInKernel = false
	a.plan = netif.SteeringPlan{}
	a.sessionsSetAt = time.Time{}
}

// neighborsOf returns the peers in this node's subnet with which it may exchange packets, and updates the list of their paths.
func (s *Service) neighborsOf(a *address) (list []neighbor) {
	paths := map[string]*path{}
	for _, id := range s.peersByNeed(a) {
		p := s.peers[id]
		o := p.offerFor(a.addr)
		isNeeded := o.IsActive || time.Since(a.activeAt) < lingerPeriod
		isKnown := slices.ContainsFunc(list, func(n neighbor) bool { return n.NodeAddr == o.NodeAddr }) // as after a change of identity
		if !isNeeded || isKnown || a.checkOffer(&o) != "" || len(list) == netif.MaxSteeringPeers {
			continue
		}
		way := a.paths[id]
		if way == nil || way.Addr != o.NodeAddr {
			way = &path{Addr: o.NodeAddr}
		}
		paths[id] = way
		list = append(list, neighbor{
			offer:        o,
			isSilent:     p.isSilent(way),
			isReachable:  way.works(),
			isResponsive: p.isAlive && p.err == nil,
		})
	}
	a.paths = paths
	return list
}

// peersByNeed returns the IDs of the peers, first of those that must be in a plan even if it has no room for all.
func (s *Service) peersByNeed(a *address) []string {
	var holders, active, standbys []string
	for _, id := range slices.Sorted(maps.Keys(s.peers)) {
		switch o := s.peers[id].offerFor(a.addr); {
		case o.Holds || (a.kept != nil && a.kept.successorID == id):
			holders = append(holders, id)
		case o.IsActive:
			active = append(active, id)
		default:
			standbys = append(standbys, id)
		}
	}
	return slices.Concat(holders, active, standbys)
}

// checkOffer returns why no packets can be exchanged with the node of an offer, as a phrase that follows its name, or "".
func (a *address) checkOffer(o *offer) string {
	switch {
	case o.Problem != "":
		return "cannot pass on packets: " + o.Problem
	case !o.Addr.IsValid():
		return `does not have the address, or has "keep_connections=off"`
	case !slices.ContainsFunc(a.link.Networks, func(p netip.Prefix) bool { return p.Contains(o.NodeAddr) }):
		return "is in another subnet"
	case o.NodeAddr == a.link.Addr:
		return "has the same IP address"
	}
	return ""
}

// probe probes the paths. Those that are new are probed at every update. A miss counts only at the regular interval, so a process that
// has stalled does not take its peers for silent.
func (s *Service) probe(a *address) {
	isDue := time.Since(a.probedAt) >= updateInterval*9/10
	isNew := func(p *path) bool { return !p.IsVerified && p.Misses < missesUntilSilent }
	if len(a.paths) == 0 || (!isDue && !slices.ContainsFunc(slices.Collect(maps.Values(a.paths)), isNew)) {
		return
	}
	answered, err := s.steerer.Probe(a.addr)
	if err != nil {
		return
	}
	if isDue {
		a.probedAt = time.Now()
	}
	for _, p := range a.paths {
		if slices.Contains(answered, p.Addr) {
			p.IsVerified = true
			p.Misses = 0
		} else if isDue {
			p.Misses++
		}
	}
}

// offer returns what this node tells the others.
func (a *address) offer() offer {
	return offer{
		Addr:        a.addr,
		NodeAddr:    a.link.Addr,
		MAC:         a.link.MAC,
		Ports:       a.ports,
		QUICIDs:     a.quicIDs,
		IsActive:    a.isActive(),
		IsNew:       !a.hasHadClients && !a.serves && a.kept == nil,
		Holds:       a.holds(),
		Distributes: a.distributes,
		Serves:      a.serves,
		HasRoute:    a.hasRoute,
	}
}
