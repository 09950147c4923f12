package steering

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	planLease     = 5 * time.Second
	renewInterval = 2 * time.Second
	// retryInterval is the time between attempts to apply a plan that has failed.
	retryInterval    = 500 * time.Millisecond
	sessionsInterval = netif.SessionMemory / 2
)

// isWanted reports whether this node or another is active for the address, or has just been.
func (s *Service) isWanted(a *address) bool {
	if a.isActive() {
		a.activeAt = time.Now()
	}
	for id := range s.peers {
		if s.offerOf(a, id).IsActive {
			return true
		}
	}
	return len(a.prompts) > 0 || time.Since(a.activeAt) < lingerPeriod
}

// updateKernel applies the plan of an address, probes its paths, and applies what follows from that.
func (s *Service) updateKernel(a *address, f *facts) {
	if a.isOffering() {
		a.offeringAt = time.Now()
	}
	if !s.isWanted(a) {
		s.standBy(a, f)
		return
	}
	if a.err != nil && time.Since(a.appliedAt) < retryInterval {
		return
	}
	err := s.readOwnState(a, f, renewInterval)
	if err == nil {
		err = s.applyPlan(a)
	}
	if s.hasPlan(a) {
		s.probe(a)
		if err == nil {
			err = s.applyPlan(a)
		}
	}
	failingFor := a.failing.Update(err != nil)
	mayHaveConnections := a.plan.Addr.IsValid() || (a.kept != nil && a.kept.IsUnplanned)
	switch {
	case err == nil:
		a.err = nil
	case errors.Is(err, netif.ErrBusy):
	case !mayHaveConnections || failingFor >= awayLimit: // it may be a link that is down
		s.recordFailure(a, err)
	}
}

// hasPlan reports whether the Steerer may be asked about an address.
func (s *Service) hasPlan(a *address) bool { return a.plan.Addr.IsValid() && s.steerer != nil }

// standBy removes the plan. It keeps this node's offer up to date while any node holds the address.
func (s *Service) standBy(a *address, f *facts) {
	a.paths = nil
	a.err = nil
	a.failing.Update(false)
	s.removeUnneededPlan(a)
	isNeeded := a.holds()
	for _, p := range s.peers {
		isNeeded = isNeeded || p.offerFor(a.addr).Stands
	}
	if !isNeeded {
		a.linkAt = time.Time{}
		return
	}
	_ = s.readOwnState(a, f, idleInterval) // the last offer stays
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

func (s *Service) readOwnState(a *address, f *facts, maxLinkAge time.Duration) error {
	if err := s.openSteerer(); err != nil {
		return err
	}
	if !s.isStopping || a.ports.isEmpty() { // a shutdown closes the listeners before the connections
		a.ports = portsOf(a.addr, f.listeners())
	}
	a.borrowedPorts = s.currentSources().borrowedPorts
	a.quicIDs = nil
	if len(a.ports.QUIC) > 0 {
		ids := s.balancer.QUICIDs()
		a.quicIDs = ids[:min(len(ids), netif.MaxQUICIDsPerNode)]
	}
	if a.hasHook && a.kept != nil {
		a.hasRoute = s.hasRoute(a)
	}
	if time.Since(a.linkAt) < maxLinkAge {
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
	own.Ports = a.ports
	plan := makePlan(&own, s.neighborsOf(a))
	plan.Lease = planLease
	if a.isRouted { // the routers send packets to a node that hangs until their hold time has passed
		plan.Lease = netif.MaxSteeringLease
	}
	plan.GetsClients = a.getsClients()
	plan.DropsUnknown = s.awaitsStalledPeer(a) || s.awaitsUnlistedPeer(a)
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
			a.sessions.isStale = true
		}
		a.plan = plan
		a.appliedAt = time.Now()
	}
	s.updateSessions(a)
	return nil
}

// awaitsPeers reports whether the first plan of a node that gets the clients' packets may lack nodes. The plan of a killed process still
// has them, and its peers may still pass packets through this machine.
func (s *Service) awaitsPeers(a *address) bool {
	mayHaveInherited := a.isRouted || (a.isHeld && a.distributes && !s.opts.IsUpgrade)
	if !mayHaveInherited || a.plan.Addr.IsValid() || time.Since(s.beganAt) >= joinTimeout {
		return false
	}
	if !a.isRouted { // it has the address before gossip has found all nodes
		return true
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(s.peers)), func(p *peer) bool { return p.isAlive && p.heardAt.IsZero() })
}

// listedSessions is the list of UDP sessions in the kernel.
type listedSessions struct {
	flows   map[netif.Flow]bool
	setAt   time.Time
	isStale bool // the plan has changed since
}

// updateSessions lists the UDP sessions in the kernel that have existed at the last change of the plan. The later ones are in this node's
// buckets. It does so often after a change, because a firewall reload makes the kernel forget the sessions that it has added itself.
func (s *Service) updateSessions(a *address) {
	listed := &a.sessions
	isChanging := listed.isStale || time.Since(a.changedAt) < time.Second
	interval := sessionsInterval
	if isChanging {
		interval = updateInterval / 2
	}
	if len(a.ports.UDP) == 0 || time.Since(listed.setAt) < interval {
		return
	}
	flows := map[netif.Flow]bool{}
	for _, f := range s.sessionsOf(a) {
		if isChanging || listed.flows[f] {
			flows[f] = true
		}
	}
	if listed.isStale || !maps.Equal(flows, listed.flows) {
		if err := s.steerer.SetSessions(a.addr, slices.Collect(maps.Keys(flows))); err != nil { // the table is being restored
			return
		}
	}
	*listed = listedSessions{flows: flows, setAt: time.Now()}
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
	if a.isInKernel { // after other errors, what remains expires
		a.isInKernel = s.openSteerer() == nil && errors.Is(s.steerer.Remove(a.addr), netif.ErrBusy)
	}
	a.plan = netif.SteeringPlan{}
	a.sessions = listedSessions{}
}
