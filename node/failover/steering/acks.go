package steering

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/node/failover/netif"
)

// A kept connection may be idle, so the node asks its client for acknowledgments. It asks a sample of each group, and the whole group if
// none answers. One answer shows that the path works for the group.

const (
	ackCheckInterval = 5 * time.Second
	ackSampleSize    = 4
	// ackSampleTimeout is the time that a sample gets.
	ackSampleTimeout = 3 * time.Second
	// ackTimeout is the time that a group gets. After an outage of 8 s, TCP repeats a segment at 12.6 s.
	ackTimeout = 13 * time.Second
	// minSilentClients is the number of clients whose silence is no coincidence.
	minSilentClients = 3
)

// ackGroup is the connections whose packets take the same way.
type ackGroup struct {
	port     uint16
	isRouted bool // the clients are in other networks
}

// ackCheck is one round of questions.
type ackCheck struct {
	probes  map[ackGroup][]client.AckProbe // of the groups that have not answered
	beganAt time.Time
	readAt  time.Time
	isWide  bool // all connections of those groups are asked
	holder  comparisonResponse

	dueAt   time.Time // of the next round
	ackedAt time.Time // when any connection has last answered
}

func (a *address) ackGroupOf(c lb.Client) (group ackGroup, isPassedOn bool) {
	flow := netif.Flow{Client: c.Remote, Port: c.Local.Port()}
	isOnLink := slices.ContainsFunc(a.link.Networks, func(p netip.Prefix) bool { return p.Contains(c.Remote.Addr()) })
	return ackGroup{port: flow.Port, isRouted: !isOnLink}, c.Local.Addr() == a.addr && flow.IsValidFor(a.addr)
}

func (c *ackCheck) stopGroup(group ackGroup) {
	for _, p := range c.probes[group] {
		p.Stop()
	}
	delete(c.probes, group)
}

func (c *ackCheck) stop() {
	for group := range c.probes {
		c.stopGroup(group)
	}
}

// checkAcks advances the check. It returns the clients that have been silent since a time, once they are under suspicion.
func (s *Service) checkAcks(a *address, results []comparisonResult) (since time.Time, clients []netip.Addr) {
	c := &a.acks
	isNeeded := a.orphanedFor >= time.Second || (a.kept != nil && a.kept.hasBeenReplaced && !a.kept.isYoung())
	switch {
	case !isNeeded:
		c.stop()
	case len(c.probes) == 0 && !time.Now().Before(c.dueAt):
		*c = ackCheck{probes: map[ackGroup][]client.AckProbe{}, beganAt: time.Now(), ackedAt: c.ackedAt}
		c.dueAt = time.Now().Add(ackCheckInterval)
		numAsked := map[ackGroup]int{}
		s.probeAcks(a, func(group ackGroup) bool {
			numAsked[group]++
			return numAsked[group] <= ackSampleSize
		})
	}
	for _, r := range results {
		if r.beganAt.After(c.beganAt) && len(r.request.Clients) > 0 {
			c.holder = r.comparisonResponse
		}
	}
	if len(c.probes) == 0 || time.Since(c.readAt) < time.Second/2 {
		return c.beganAt, c.silentClients()
	}
	c.readAt = time.Now()
	a.stopAnsweredGroups()
	switch age := time.Since(c.beganAt); {
	case age >= ackTimeout:
		for _, group := range slices.Collect(maps.Keys(c.probes)) {
			s.closeSilentGroup(a, group)
		}
		c.stop()
	case age >= ackSampleTimeout && !c.isWide:
		c.isWide = true
		silent := maps.Clone(c.probes)
		c.stop()
		s.probeAcks(a, func(group ackGroup) bool { return silent[group] != nil })
	}
	return c.beganAt, c.silentClients()
}

func (s *Service) probeAcks(a *address, isAsked func(ackGroup) bool) {
	matches := func(c lb.Client) bool {
		group, isPassedOn := a.ackGroupOf(c)
		return isPassedOn && isAsked(group)
	}
	for _, p := range s.balancer.ProbeAcks(matches) {
		group, _ := a.ackGroupOf(p.Flow)
		a.acks.probes[group] = append(a.acks.probes[group], p)
	}
}

// stopAnsweredGroups ends the questions to the groups that have answered, or of which nothing can be known.
func (a *address) stopAnsweredGroups() {
	c := &a.acks
	for group, probes := range c.probes {
		hasAnswered := false
		isSilent := false
		for _, p := range probes {
			silence, isKnown := p.Silence()
			isSilent = isSilent || isKnown
			hasAnswered = isKnown && silence < time.Since(c.beganAt)
			if hasAnswered {
				break
			}
		}
		if hasAnswered {
			c.ackedAt = time.Now()
			a.kept.noteAck(group)
		}
		if hasAnswered || !isSilent {
			c.stopGroup(group)
		}
	}
}

// noteAck does nothing if k is nil.
func (k *keeping) noteAck(group ackGroup) {
	if k == nil {
		return
	}
	if k.ackedGroups == nil {
		k.ackedGroups = map[ackGroup]bool{}
	}
	k.ackedGroups[group] = true
}

func (c *ackCheck) silentClients() (clients []netip.Addr) {
	if !c.isWide {
		return nil
	}
	for _, probes := range c.probes {
		clients = append(clients, clientsOf(probes[:min(len(probes), maxComparedClients)])...)
	}
	return clients
}

func clientsOf(probes []client.AckProbe) (clients []netip.Addr) {
	for _, p := range probes {
		clients = append(clients, p.Remote.Addr())
	}
	return distinct(clients)
}

// closeSilentGroup resets the connections of a group that has not answered, unless their clients may be at fault.
func (s *Service) closeSilentGroup(a *address, group ackGroup) {
	probes := a.acks.probes[group]
	cause := a.blameFor(group, clientsOf(probes))
	if cause == "" {
		return
	}
	var flows []netif.Flow
	for _, p := range probes {
		if _, isKnown := p.Silence(); isKnown {
			p.Reset()
			flows = append(flows, netif.Flow{Client: p.Remote, Port: group.port})
		}
	}
	reason := fmt.Sprintf("no client of port %d has answered for %v, and %s", group.port, ackTimeout, cause)
	s.logf(errorlog.Error, a, "closing %d connections whose packets other nodes pass on: %s", len(flows), reason)
	a.fault.noteClosing(reason)
	if id := s.referenceOf(a); id != "" {
		s.reportLostConnections(a, id, flows)
	}
}

// blameFor returns why the silence of a group is a fault of the path, or "".
func (a *address) blameFor(group ackGroup, clients []netip.Addr) string {
	holder := &a.acks.holder
	isKnown := func(client netip.Addr) bool { return slices.Contains(holder.KnownClients, client) }
	switch k := a.kept; {
	case a.orphanedFor >= awayLimit:
		return "no node passes their packets on"
	case k == nil:
		return ""
	case group.isRouted && k.HadRoute && !a.hasRoute:
		return "this node has lost its default route"
	case slices.ContainsFunc(clients, isKnown):
		return "the same clients reach the holder"
	case len(clients) >= minSilentClients && holder.Completed >= minKnownCompleted:
		return "other clients reach the holder"
	case !k.ackedGroups[group]:
		return "none has since the move; a firewall or a switch may drop the packets that are passed on, or this node's replies"
	}
	return ""
}
