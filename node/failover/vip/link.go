package vip

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	// While the default route is missing, the clients' routes are checked at most every clientCheckInterval. The result lasts for
	// clientCheckLifetime.
	clientCheckInterval = 2 * time.Second
	clientCheckLifetime = 5 * time.Second
)

// linkState is what a machine knows about the link on which the clients of an address arrive. It is zero if there is no evidence.
type linkState struct {
	GatewayAnswers bool   `json:",omitempty"`
	Down           bool   `json:",omitempty"` // the interface is down or missing
	Problem        string `json:",omitempty"` // set if it is down or the gateway is silent; a phrase whose subject is the node

	Route routeState `json:",omitempty"`
}

// routeState says whether replies from an address have a default route through its interface.
type routeState uint8

const (
	routeUnknown routeState = iota
	routePresent
	routeMissing
)

// addressLink follows the route and the gateway of one address.
type addressLink struct {
	ifIndex    int // 0 with "mode=cloud"
	lookedUpAt time.Time
	route      routeState
	probe      *gatewayProbe // shared by the addresses with the same next hops; nil until there has been a gateway

	routeLoss        sustained.Condition // the route is missing, but was there
	hadRoute         bool
	heldAt           time.Time // when the machine last had the address
	clientsCheckedAt time.Time
	clientsRoutedAt  time.Time
}

// hasLostGateway reports whether a gateway that used to answer has been silent for long.
func (l *addressLink) hasLostGateway() bool {
	return l.probe != nil && l.probe.isLongSilent() && !l.probe.answeredAt.IsZero()
}

// hasLostRoute reports whether the route has been missing for so long that all nodes would have noticed a common change, but not for so
// long that this is intended.
func (l *addressLink) hasLostRoute() bool {
	missingFor := time.Since(l.routeLoss.Since())
	return missingFor > 2*gatewaySilenceTimeout && missingFor < routeMemory
}

// checkLink looks up the route of virtual IP i and probes its gateway if that is due, and returns the state of the link. l is zero with
// "mode=cloud".
func (m *VIPManager) checkLink(i int, l netif.Interface, found netif.AddrStatus) linkState {
	v := &m.vips[i]
	link := &m.links[i]
	if !v.Cloud && !l.Up {
		return linkState{Down: true, Problem: "has no link on " + cmp.Or(l.Name, v.Interface, v.Prefix.Masked().String())}
	}
	if link.ifIndex != l.Index {
		*link = addressLink{ifIndex: l.Index}
	}
	if time.Since(link.lookedUpAt) >= gatewayProbeInterval {
		isPresent := found != 0 && (v.Cloud || found != netif.OnlyOnLoopback)
		m.followRoute(i, l, isPresent)
	}
	state := linkState{Route: link.route}
	p := link.probe
	if p == nil || !m.kernel.CanProbe() || !p.poll() {
		return state
	}
	state.GatewayAnswers = p.answers
	if !p.answers {
		state.Problem = fmt.Sprintf("cannot reach gateway %s on %s", p.hop().Gateway, p.hop().Interface.Name)
	}
	return state
}

// followRoute updates the route of virtual IP i. If there is no gateway, it keeps the previous one, because learned routes expire on a
// dead link.
func (m *VIPManager) followRoute(i int, l netif.Interface, isPresent bool) {
	link := &m.links[i]
	link.lookedUpAt = time.Now()
	hops, route := m.routes.find(&m.vips[i], l, isPresent)
	link.hadRoute = link.hadRoute || route == routePresent
	if v := &m.vips[i]; v.Run != "" && !v.Cloud {
		route = link.allowForHook(route, isPresent)
	}
	if route == routeMissing && isPresent && m.servesClientsWithoutRoute(i) {
		route = routePresent
	}
	link.route = route
	link.routeLoss.Update(link.hadRoute && route == routeMissing)
	if len(hops) > 0 && !link.probe.hasHops(hops) {
		link.probe = m.gatewayProbeFor(i, hops)
	}
}

// allowForHook returns the state of a route that the address's hook may add with the address, and remove with it.
func (l *addressLink) allowForHook(route routeState, isPresent bool) routeState {
	if isPresent {
		l.heldAt = time.Now()
	} else if time.Since(l.heldAt) < hookTimeout && l.route != routeMissing {
		l.hadRoute = false
	}
	if route == routeMissing && !l.hadRoute {
		return routeUnknown
	}
	return route
}

// servesClientsWithoutRoute reports whether narrower routes have replaced the default route for the clients of virtual IP i. Traffic
// through the gateway does not show that by itself, because it may be that of the servers.
func (m *VIPManager) servesClientsWithoutRoute(i int) bool {
	link := &m.links[i]
	if !link.hadRoute || link.probe == nil {
		return false
	}
	if time.Since(link.clientsCheckedAt) >= clientCheckInterval && link.probe.carriesTraffic() {
		link.clientsCheckedAt = time.Now()
		if m.kernel.HasRoutedClients(m.vips[i].Addr()) {
			link.clientsRoutedAt = time.Now()
		}
	}
	return time.Since(link.clientsRoutedAt) < clientCheckLifetime
}

// gatewayProbeFor returns the probe for the new next hops of virtual IP i. A new probe starts with the verdict on the previous hops.
func (m *VIPManager) gatewayProbeFor(i int, hops []netif.NextHop) *gatewayProbe {
	if other := slices.IndexFunc(m.links, func(l addressLink) bool { return l.probe.hasHops(hops) }); other >= 0 {
		p := m.links[other].probe
		p.isCloud = p.isCloud || m.vips[i].Cloud
		return p
	}
	p := &gatewayProbe{manager: m, hops: hops, isCloud: m.vips[i].Cloud}
	if previous := m.links[i].probe; previous != nil {
		p.answers = previous.answers
		p.answeredAt = previous.answeredAt
	}
	return p
}
