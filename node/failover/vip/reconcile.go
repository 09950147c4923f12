package vip

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
)

// assignment is the result of Agent.assign.
type assignment struct {
	owners map[netip.Addr]string
	want   VIPIndexSet // the argument for VIPHolder.Hold
	// isContested means that another node may take an address from this one, which must notice that quickly.
	isContested bool
}

// reconcile acquires and releases virtual IPs to match the current assignment, and returns when to run next.
func (a *Agent) reconcile() time.Time {
	view, next := a.observe()
	plan := a.assign(&view)
	if a.apply(&view, plan) {
		next = time.Now()
	}
	a.publish(&view)
	if plan.isContested {
		next = earliest(next, a.lastVIPSyncTime.Add(acquireRetryInterval))
	}
	return earliest(next, a.nextVIPSyncTime)
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// observe compares this node with the others. It returns its view of them, and when to observe again at the latest.
func (a *Agent) observe() (view ClusterView, next time.Time) {
	view = a.opts.GetClusterView()
	next = a.compareLinks(&view)
	a.reportFacts(&view)
	a.updateWaits(&view)
	return view, next
}

// assign corrects the claims in view by what this node knows better, and assigns the addresses.
func (a *Agent) assign(view *ClusterView) (plan assignment) {
	isIsolated := view.IsIsolated || view.Connectivity == Isolated
	for i := range view.Nodes {
		if n := &view.Nodes[i]; n.ID == a.opts.SelfID {
			n.Claims = a.ownClaims()
		} else if isIsolated && n.Ready {
			// This node is isolated, so treat node n as unreachable now: without a third node to confirm it, gossip
			// takes 7 s to declare n dead. ARP or NDP probes still keep this node from taking a virtual IP that n
			// holds.
			n.Ready = false
			n.NotReadyReason = "is unreachable"
		} else if claims := a.clearConflictingClaims(n.Claims); !slices.Equal(claims, n.Claims) {
			n.Claims = claims
			plan.isContested = plan.isContested || n.Ready
		}
	}
	a.doubtStaleClaims(view)
	plan.owners = placement.AssignVIPs(view.Nodes)
	plan.want = a.selectVIPs(func(ip *address) bool { return ip.cloud == nil && plan.owners[ip.Addr()] == a.opts.SelfID })
	plan.want |= a.planCloudIPs(view, plan.owners)
	plan.isContested = plan.isContested || (view.Connectivity.maybePartitioned() && plan.want != 0)
	return plan
}

// apply makes the machine hold its addresses, if they have changed or their renewal is due. It reports whether a link has changed.
func (a *Agent) apply(view *ClusterView, plan assignment) (hasLinkChanged bool) {
	if plan.isContested {
		a.nextVIPSyncTime = earliest(a.nextVIPSyncTime, a.lastVIPSyncTime.Add(acquireRetryInterval))
	}
	now := time.Now()
	if plan.want == a.assignedVIPs && view.Connectivity == a.connectivity && now.Before(a.nextVIPSyncTime) {
		return false
	}
	var before []VIPState
	for _, ip := range a.addresses {
		before = append(before, ip.state)
	}
	// No move can be prepared over a link that has failed.
	closed := a.loseIPs(func(ip *address) bool { return !plan.want.Has(ip.index) && ip.link.isWorse })
	isPlanned := func(ip *address) bool { return !plan.want.Has(ip.index) && !ip.link.isWorse }
	a.keepConnections(view, plan, isPlanned)
	plan.want &^= a.selectVIPs(func(ip *address) bool { return ip.cloud != nil && !ip.cloud.calling }) // its hook has ended meanwhile
	released := a.drainIPs(false, func(ip *address) bool { return isPlanned(ip) && !ip.keepsConnections })
	a.syncHeldVIPs(plan.want, view.Connectivity)
	released()
	closed()
	a.lastVIPSyncTime = now
	a.nextVIPSyncTime = now.Add(leaseRenewInterval)
	for i, ip := range a.addresses {
		hasLinkChanged = hasLinkChanged || before[i].Link != ip.state.Link || before[i].RivalYields != ip.state.RivalYields
		var isPending bool
		if ip.cloud != nil {
			isPending = a.followCloudHook(ip, view)
		} else {
			isPending = a.followHold(ip, &before[i], view, plan)
		}
		if isPending {
			a.nextVIPSyncTime = now.Add(acquireRetryInterval)
		}
	}
	a.vipClaimsWithdrawn = a.vipClaimsWithdrawn && view.Connectivity.maybePartitioned()
	return hasLinkChanged
}

// followHold updates an address that moves by ARP or NDP after a call of VIPHolder.Hold. It reports whether to call that again soon.
func (a *Agent) followHold(ip *address, before *VIPState, view *ClusterView, plan assignment) (isPending bool) {
	problem := ip.problem
	ip.updateProblem(ip.state, a.assignedVIPs.Has(ip.index))
	switch {
	case ip.state.Held == before.Held:
		a.logProblem(ip, problem)
	case ip.state.Held:
		a.vipClaimsWithdrawn = false
		a.recordAcquisition(ip, view, before.Left)
	default:
		a.vipClaimsWithdrawn = plan.want.Has(ip.index)
		a.opts.Log("notice", "virtual IP %s released: %s", ip.Addr(), a.releaseReason(ip, view, plan.owners[ip.Addr()]))
	}
	return ip.isPending()
}

// recordAcquisition records and logs why this node has acquired an address. If it has adopted it in an upgrade, the old reason stays.
func (a *Agent) recordAcquisition(ip *address, view *ClusterView, isAdopted bool) {
	reason := a.acquireReason(ip, view)
	if !isAdopted || ip.acquiredAt.IsZero() {
		ip.acquireReason = reason
		ip.acquiredAt = time.Now()
	}
	a.opts.Log("notice", "virtual IP %s acquired: %s", ip.Addr(), reason)
}

func (a *Agent) publish(view *ClusterView) {
	a.publishStatuses()
	a.publishClaims()
	a.saveHistory(true)
	for _, ip := range a.addresses {
		for _, n := range view.Nodes {
			if claim, _ := n.Claim(ip.Addr()); claim.Held && n.Ready {
				ip.lastHolder = n
			}
		}
	}
}

// drainIPs drains the client connections to each held virtual IP for which isReleased returns true.
func (a *Agent) drainIPs(lost bool, isReleased func(*address) bool) (released func()) {
	addrs := a.selectAddrs(func(ip *address) bool { return ip.state.Held && isReleased(ip) })
	if addrs == nil {
		return func() {}
	}
	return a.opts.DrainIPs(addrs, lost)
}

func anyAddress(*address) bool { return true }

// syncHeldVIPs makes the machine hold the virtual IPs in want.
func (a *Agent) syncHeldVIPs(want VIPIndexSet, connectivity Connectivity) {
	a.assignedVIPs = want
	a.connectivity = connectivity
	keeper := a.opts.ConnectionKeeper
	if keeper == nil {
		a.renewVIPs()
		return
	}
	keeper.SetAssigned(a.selectAddrs(func(ip *address) bool { return want.Has(ip.index) }))
	a.renewVIPs()
	keeper.SetHolding(Holding{
		Held:   a.selectAddrs(func(ip *address) bool { return ip.state.isPresent() }),
		Kept:   a.selectAddrs(func(ip *address) bool { return ip.keepsConnections }),
		CutOff: a.selectAddrs(a.isCutOffFrom),
	})
}

// renewVIPs makes the machine hold its assigned virtual IPs. Before removing an IP that was lost, it closes the connections that
// cannot be kept, while the machine can still send from it.
func (a *Agent) renewVIPs() {
	a.holdAssignedVIPs()
	isLost := func(ip *address) bool { return ip.state.isLost() }
	for slices.ContainsFunc(a.addresses, isLost) {
		released := a.loseIPs(isLost)
		a.holdAssignedVIPs()
		released()
	}
}

func (a *Agent) holdAssignedVIPs() {
	if holder, ok := a.opts.Holder.(interface{ SetLoss(readiness.Loss) }); ok {
		holder.SetLoss(a.opts.Readiness.Decision().Loss)
	}
	states, err := a.opts.Holder.Hold(a.assignedVIPs, a.connectivity)
	if err != nil || len(states) != len(a.addresses) {
		a.loseIPs(anyAddress)() // the virtual IPs could not be renewed, and will expire
		states = make([]VIPState, len(a.addresses))
		for i := range states {
			states[i].Why = fmt.Sprintf("cannot add or remove virtual IPs: %v", err)
		}
	}
	isFirst := a.statuses.Load() == nil
	for i, ip := range a.addresses {
		if states[i].isPresent() && !ip.state.isPresent() && !isFirst {
			a.markAcquiredLast(ip)
			ip.keepsConnections = false
		}
		ip.state = states[i]
	}
	a.recordHookResults(states)
}

func (a *Agent) markAcquiredLast(ip *address) {
	a.acquisitionOrder = append(slices.DeleteFunc(a.acquisitionOrder, func(other *address) bool { return other == ip }), ip)
}
