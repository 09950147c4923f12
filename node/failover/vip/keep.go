package vip

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover/placement"
)

// minKeepTime is how long the preparation of a move may delay the response to a failure.
const minKeepTime = 2 * leaseRenewInterval

// keepConnections returns the virtual IPs whose connections survive their release. It renews the addresses while it waits.
func (a *Agent) keepConnections(view *ClusterView, plan assignment, isReleased func(*address) bool) (kept []netip.Addr) {
	successors := map[netip.Addr]string{}
	for _, ip := range a.addresses {
		if successor := plan.owners[ip.Addr()]; ip.state.Held && isReleased(ip) && successor != "" {
			successors[ip.Addr()] = successor
		}
	}
	if len(successors) == 0 || a.opts.ConnectionKeeper == nil {
		return nil
	}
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
