package vip

import (
	"slices"

	"github.com/weir-lb/weir/node/failover/placement"
)

// A node that joins before the first version of the shared configuration serves its own file, which may have only a welcome page.
// While Options.HasOtherSites says so, it is the last choice for every address, and returns those that it took for lack of another node.
// It keeps an address that it held before, so that files can be edited one node at a time. An address that prefers it is exempt, because
// the sites may differ on purpose.

// updateSubstitute records whether this node holds an address only in place of a node with the cluster's sites, and whether one is back.
func (a *Agent) updateSubstitute(ip *address, view *ClusterView, hasOtherSites bool) {
	isHere := ip.isHeld() || ip.state.isPresent()
	switch {
	case !hasOtherSites:
		ip.isSubstitute = false
	case !isHere:
		ip.isSubstitute = ip.waits // otherwise the others have left it unheld, and returning it would move it back and forth
	}
	ip.givesBack = isHere && ip.isSubstitute && slices.ContainsFunc(view.Nodes, func(n placement.Node) bool {
		claim, ok := n.Claim(ip.Addr())
		isCandidate := ok && n.Ready && n.ID != a.opts.SelfID
		return isCandidate && !claim.IsLastResort() && !claim.Waiting
	})
}
