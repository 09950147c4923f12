package vip

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/node/failover/placement"
)

// address is what an Agent knows about one virtual IP.
type address struct {
	*config.VirtualIP
	index int // in Options.VirtualIPs

	state VIPState
	link  clientLink
	hook  hookStatus
	cloud *cloudIP // nil unless the address has "mode=cloud"

	problem      string    // why this node cannot hold or acquire the address
	pendingSince time.Time // since when it has been trying to acquire it

	keepsConnections bool // they were left open at the last release

	lastHolder    placement.Node
	acquireReason string
	acquiredAt    time.Time

	isProven  bool                // this process has been able to hold the address
	hasFailed bool                // it has, and cannot serve it now
	waits     bool                // the address must not move to this node yet
	unheld    sustained.Condition // no live node holds it

	isSubstitute, givesBack bool // see updateSubstitute
}

func (ip *address) isHeld() bool {
	if ip.cloud != nil {
		return ip.cloud.held
	}
	return ip.state.Held
}

// claim returns this node's claim, without the fields of "mode=cloud".
func (ip *address) claim(nodeName string) placement.Claim {
	return placement.Claim{
		Addr:            ip.Addr(),
		Held:            ip.state.isPresent(),
		NodeIsPreferred: ip.Prefer == nodeName,
		GatewayAnswers:  ip.link.works(ip.state.Link),
	}
}

// lowerPriority lowers the priority of a claim if the link is worse than another node's, or this node is the last choice.
func (ip *address) lowerPriority(claim *placement.Claim) {
	isStandbyWithWorseLink := !claim.Held && ip.link.worse.Holds() // it need not wait, because its priority moves nothing
	claim.LinkFailed = ip.link.isWorse || isStandbyWithWorseLink
	claim.Waiting = ip.waits && !claim.Held && !claim.IsLastResort()
	if ip.waits && (!claim.Held || claim.Unconfirmed) {
		claim.NodeIsPreferred = false
	}
}

// status returns the status of the address. nodeProblem applies unless the node holds it.
func (ip *address) status(nodeProblem string) Status {
	s := Status{
		Problem:        cmp.Or(ip.problem, ip.link.problem),
		HookProblem:    ip.hook.Problem,
		HookFailures:   ip.hook.Failures,
		GatewayWarning: ip.link.warning,
	}
	if !ip.isHeld() {
		s.Problem = cmp.Or(s.Problem, nodeProblem)
		return s
	}
	s.AcquireReason = ip.acquireReason
	s.HoldsSince = ip.acquiredAt
	return s
}

// isClaimedByOther reports whether another live node has a matching claim on the address.
func (ip *address) isClaimedByOther(view *ClusterView, selfID string, matches func(placement.Claim) bool) bool {
	return slices.ContainsFunc(view.Nodes, func(n placement.Node) bool {
		claim, ok := n.Claim(ip.Addr())
		isOther := n.Alive && n.ID != selfID
		return isOther && ok && matches(claim)
	})
}

// warnIfVIPNotAcquiredAfter is how long acquiring a virtual IP may keep failing before it is a problem.
const warnIfVIPNotAcquiredAfter = 3 * time.Second

// updateProblem records why this node cannot hold the address, or acquire it although it is assigned.
func (ip *address) updateProblem(s VIPState, isAssigned bool) {
	switch {
	case !s.Able:
		ip.pendingSince = time.Time{}
		ip.problem = s.Why
	case s.Held || !isAssigned:
		ip.pendingSince = time.Time{}
		ip.problem = ""
	case ip.pendingSince.IsZero():
		ip.pendingSince = time.Now()
		ip.problem = ""
	case time.Since(ip.pendingSince) > warnIfVIPNotAcquiredAfter:
		ip.problem = s.Why
	}
}

// isPending reports whether this node is trying to acquire the address.
func (ip *address) isPending() bool { return !ip.pendingSince.IsZero() }
