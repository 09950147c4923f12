package vip

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover/placement"
)

// minKeepTime is how long the preparation of a move may delay the response to a failure.
const minKeepTime = 2 * leaseRenewInterval

const (
	// isolationDelay is how long a node may take to notice that it has lost its majority.
	isolationDelay = 3 * time.Second
	// maxSharedOutage is how long a gateway that answers no node counts as a sign that the whole network is down.
	maxSharedOutage = time.Minute
)

// loseIPs is drainIPs for addresses that leave without preparation. It closes only the connections that cannot be kept.
func (a *Agent) loseIPs(isLost func(*address) bool) (released func()) {
	for _, ip := range a.addresses {
		if ip.state.Held && isLost(ip) {
			ip.keepsConnections = a.opts.ConnectionKeeper != nil && a.opts.ConnectionKeeper.CanKeep(ip.Addr())
		}
	}
	return a.drainIPs(true, func(ip *address) bool { return isLost(ip) && !ip.keepsConnections })
}

// isCutOffFrom reports whether the silence of other hosts in the network of an address may be this node's fault.
func (a *Agent) isCutOffFrom(ip *address) bool {
	switch link := &ip.link; {
	case ip.state.Link.GatewayAnswers:
		return false
	case a.connectivity.maybePartitioned():
		return true
	case ip.state.Link.Problem == "" || !link.gatewayKnown:
		return false
	case !link.failing.Holds():
		return true
	case link.worse.Holds():
		return time.Since(link.failing.Since()) < isolationDelay
	}
	return time.Since(ip.link.failing.Since()) < maxSharedOutage
}

// keepConnections finds out which virtual IPs keep their connections after a planned release.
func (a *Agent) keepConnections(view *ClusterView, plan assignment, isReleased func(*address) bool) {
	successors := map[netip.Addr]string{}
	for _, ip := range a.addresses {
		if !ip.state.Held || !isReleased(ip) {
			continue
		}
		ip.keepsConnections = false
		if successor := cmp.Or(plan.owners[ip.Addr()], placement.LastResort(ip.Addr(), view.Nodes)); successor != "" {
			successors[ip.Addr()] = successor
		}
	}
	if len(successors) == 0 || a.opts.ConnectionKeeper == nil {
		return
	}
	kept := a.prepareMove(view, successors)
	for _, ip := range a.addresses {
		ip.keepsConnections = ip.keepsConnections || slices.Contains(kept, ip.Addr())
	}
}

// prepareMove calls ConnectionKeeper.Keep, and renews the addresses while it waits.
func (a *Agent) prepareMove(view *ClusterView, successors map[netip.Addr]string) (kept []netip.Addr) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	result := make(chan []netip.Addr, 1)
	go func() {
		defer close(result)
		defer a.opts.Tasks.Recover("virtual IP move")
		result <- a.opts.ConnectionKeeper.Keep(ctx, successors)
	}()
	began := time.Now()
	hasFailure := false
	for {
		select {
		case kept = <-result:
			return kept
		case <-time.After(leaseRenewInterval):
		}
		hasFailure = !a.renewUnchanged() || hasFailure
		if time.Since(began) >= minKeepTime && (hasFailure || a.hasLostNode(view)) {
			cancel()
		}
	}
}

// renewUnchanged renews the virtual IPs. It reports whether this machine can keep all of them, and no link has failed.
func (a *Agent) renewUnchanged() bool {
	isSound := func(ip *address) bool { return ip.state.Held && ip.state.Link.Problem == "" }
	before := a.selectVIPs(isSound)
	a.renewVIPs()
	return before&^a.selectVIPs(isSound) == 0
}

// hasLostNode reports whether another node that was ready in a view no longer is, or whether this node has been cut off since.
func (a *Agent) hasLostNode(before *ClusterView) bool {
	now := a.opts.GetClusterView()
	if now.Connectivity != before.Connectivity || now.IsIsolated != before.IsIsolated {
		return true
	}
	return slices.ContainsFunc(before.Nodes, func(n placement.Node) bool {
		isStillReady := slices.ContainsFunc(now.Nodes, func(other placement.Node) bool { return other.ID == n.ID && other.Ready })
		return n.Ready && n.ID != a.opts.SelfID && !isStillReady
	})
}
