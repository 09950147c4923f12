package vip

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/node/failover/placement"
)

// Every node publishes whether the gateway of each address answers it. One whose gateway is silent while another node's answers
// declares itself the last resort for that address. The node decides this itself, so that the assignment still depends only on claims.
// A default route that the node has lost counts as a silent gateway.

const (
	// minLinkSettleTime is how long another node's link must have been better before a holder yields. When the gateway fails or
	// returns for all nodes, their probes notice within leaseRenewInterval of each other; the rest is for gossip.
	minLinkSettleTime = 1200 * time.Millisecond
	// linkSettleTimePerNode lengthens that time in a large cluster, where gossip is slower.
	linkSettleTimePerNode = 90 * time.Millisecond
	// routeMemory is how long no node must have had a route before its absence counts as intended.
	routeMemory = time.Hour
)

const problemNoRoute = "has lost the default route for replies to its clients"

// clientLink compares this node's link to the clients of an address with those of the other nodes.
type clientLink struct {
	gatewayKnown bool                // the gateway has answered this node or another, so its silence is a problem
	routeKnown   bool                // this node has had a default route, so its absence is a problem
	routeless    sustained.Condition // no node has one
	failing      sustained.Condition // the link has a problem
	worse        sustained.Condition // another node's link works meanwhile
	isWorse      bool                // that has lasted for the settle time
	problem      string              // the lasting silence of a known gateway or the loss of a route, or ""
	warning      string              // the lasting silence of a gateway that has never answered, or ""
}

func (l *clientLink) hasLostRoute(s linkState) bool {
	return l.routeKnown && s.Route == routeMissing && !s.Down
}

func (l *clientLink) works(s linkState) bool { return s.GatewayAnswers && !l.hasLostRoute(s) }

// failure returns what is wrong with the link now, or "".
func (l *clientLink) failure(s linkState) string {
	if l.hasLostRoute(s) {
		return problemNoRoute
	}
	return s.Problem
}

// update compares the link with those of the others, of which one works if otherWorks is set.
func (l *clientLink) update(s linkState, otherWorks bool, settleTime time.Duration) {
	l.routeKnown = l.routeKnown || s.Route == routePresent
	if l.routeless.Update(l.hasLostRoute(s) && !otherWorks) >= routeMemory {
		l.routeKnown = false
	}
	failure := l.failure(s)
	l.isWorse = l.worse.Update(failure != "" && otherWorks) >= settleTime
	l.gatewayKnown = l.gatewayKnown || s.GatewayAnswers || (l.isWorse && !s.Down)
	isLasting := l.failing.Update(failure != "") >= settleTime
	l.problem = ""
	l.warning = ""
	switch {
	case s.Down || !isLasting: // VIPState.Why reports an interface that is down
	case l.isExpectedToWork(s):
		l.problem = failure
	default:
		l.warning = "this node " + failure + ", which has never answered, so it cannot notice a failure of that link"
	}
}

func (l *clientLink) isExpectedToWork(s linkState) bool { return l.gatewayKnown || l.hasLostRoute(s) }

// ClientLinkProblem returns why clients cannot reach this node, as a phrase such as "cannot reach gateway 192.0.2.1 on eth1". It
// returns "" unless the links of all of its virtual IPs have failed while those of other live nodes work. a may be nil.
func (a *Agent) ClientLinkProblem() string {
	if a == nil {
		return ""
	}
	return a.opts.Readiness.Facts().Addresses.LinkProblem
}

func (a *Agent) clientLinkProblem() string {
	if len(a.addresses) == 0 || slices.ContainsFunc(a.addresses, func(ip *address) bool { return !ip.link.isWorse }) {
		return ""
	}
	first := a.addresses[0]
	return first.link.failure(first.state.Link)
}

// compareLinks updates the link of each address, and returns when to do so again at the latest.
func (a *Agent) compareLinks(view *ClusterView) (next time.Time) {
	next = time.Now().Add(time.Minute)
	alive := 0
	for i := range view.Nodes {
		if view.Nodes[i].Alive {
			alive++
		}
	}
	settleTime := max(minLinkSettleTime, time.Duration(alive)*linkSettleTimePerNode)
	for _, ip := range a.addresses {
		state := ip.state.Link
		otherWorks := ip.link.failure(state) != "" && ip.isClaimedByOther(view, a.opts.SelfID, func(c placement.Claim) bool {
			return c.GatewayAnswers || (state.Down && !c.IsLastResort())
		})
		before := ip.link.problem
		ip.link.update(state, otherWorks, settleTime)
		if otherWorks && !ip.link.isWorse {
			next = earliest(next, ip.link.worse.Since().Add(settleTime))
		}
		a.logLinkProblem(ip, before)
	}
	return next
}
