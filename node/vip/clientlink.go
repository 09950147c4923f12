package vip

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/sustained"
)

// Every node publishes whether the gateway of each address answers it. One whose gateway is silent while another node's answers
// declares itself the last resort for that address. The node decides this itself, so that the assignment still depends only on claims.

const (
	// minLinkSettleTime is how long another node's link must have been better before a holder yields. When the gateway fails or
	// returns for all nodes, their probes notice within leaseRenewInterval of each other; the rest is for gossip.
	minLinkSettleTime = 1200 * time.Millisecond
	// linkSettleTimePerNode lengthens that time in a large cluster, where gossip is slower.
	linkSettleTimePerNode = 90 * time.Millisecond
)

// clientLink compares this node's link to the clients of an address with those of the other nodes.
type clientLink struct {
	gatewayKnown bool                // the gateway has answered this node or another, so its silence is a problem
	failing      sustained.Condition // the link has a problem
	worse        sustained.Condition // another node's link works meanwhile
	isWorse      bool                // that has lasted for the settle time
	problem      string              // the lasting silence of a known gateway, or ""
}

// ClientLinkProblem returns why clients cannot reach this node, as a phrase such as "cannot reach gateway 192.0.2.1 on eth1". It
// returns "" unless the links of all of its virtual IPs have failed while those of other live nodes work. a may be nil.
func (a *Agent) ClientLinkProblem() string {
	if a == nil {
		return ""
	}
	problem, _ := a.clientLinkProblem.Load().(string)
	return problem
}

// compareLinks updates a.links, and returns when to do so again at the latest.
func (a *Agent) compareLinks(view *ClusterView) (next time.Time) {
	next = time.Now().Add(time.Minute)
	alive := 0
	for i := range view.Nodes {
		if view.Nodes[i].Alive {
			alive++
		}
	}
	settleTime := max(minLinkSettleTime, time.Duration(alive)*linkSettleTimePerNode)
	for i := range a.links {
		l := &a.links[i]
		state := a.vipStates[i].Link
		isFailing := state.Problem != ""
		otherWorks := isFailing && a.otherNodeClaims(i, view, func(c VIPClaim) bool {
			return c.GatewayAnswers || (state.Down && !c.HookFailed)
		})
		l.isWorse = l.worse.Update(otherWorks) >= settleTime
		if otherWorks && !l.isWorse {
			next = earliest(next, l.worse.Since().Add(settleTime))
		}
		l.gatewayKnown = l.gatewayKnown || state.GatewayAnswers || (l.isWorse && !state.Down)
		if l.gatewayKnown {
			a.flaps.rememberGateway(a.opts.VirtualIPs[i].Addr())
		}
		isLasting := l.failing.Update(isFailing && l.gatewayKnown) >= settleTime
		problem := ""
		if !state.Down && (isLasting || l.isWorse) { // VIPState.Why reports an interface that is down
			problem = state.Problem
		}
		a.setLinkProblem(i, problem)
	}
	problem := ""
	if len(a.links) > 0 && !slices.ContainsFunc(a.links, func(l clientLink) bool { return !l.isWorse }) {
		problem = a.vipStates[0].Link.Problem
	}
	a.clientLinkProblem.Store(problem)
	return next
}

func (a *Agent) setLinkProblem(i int, problem string) {
	addr := a.opts.VirtualIPs[i].Addr()
	switch {
	case problem == a.links[i].problem:
	case problem != "":
		a.opts.Log("warn", "virtual IP %s: this node %s", addr, problem)
	case a.vipStates[i].Link.GatewayAnswers:
		a.opts.Log("notice", "virtual IP %s: the gateway answers again", addr)
	}
	a.links[i].problem = problem
}

// otherNodeClaims reports whether another live node has a matching claim on virtual IP i.
func (a *Agent) otherNodeClaims(i int, view *ClusterView, matches func(VIPClaim) bool) bool {
	return slices.ContainsFunc(view.Nodes, func(n Node) bool {
		claim, ok := n.Claim(a.opts.VirtualIPs[i].Addr())
		isOther := n.Alive && n.ID != a.opts.SelfID
		return isOther && ok && matches(claim)
	})
}

// setClaimPriority lowers the priority of this node's claim on virtual IP i if its link is worse than another's, or it has failed recently.
func (a *Agent) setClaimPriority(i int, claim *VIPClaim) {
	l := &a.links[i]
	claim.GatewayAnswers = a.vipStates[i].Link.GatewayAnswers
	isStandbyWithWorseLink := !claim.Held && l.worse.Holds() // it need not wait, because its priority moves nothing
	claim.HookFailed = claim.HookFailed || l.isWorse || isStandbyWithWorseLink
	waits := a.waitingVIPs.Has(i)
	claim.Waiting = waits && !claim.Held && !claim.HookFailed
	if waits && (!claim.Held || claim.Unconfirmed) {
		claim.NodeIsPreferred = false
	}
}
