package vip

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/node/failover/placement"
)

// logProblem logs the problem of an address if it is no longer the one before.
func (a *Agent) logProblem(ip *address, before string) {
	switch {
	case ip.problem == before || ip.problem == "":
	case ip.isPending():
		a.opts.Log("warn", "virtual IP %s is assigned to this node but cannot be acquired: %s", ip.Addr(), ip.problem)
	default:
		a.opts.Log("warn", "virtual IP %s cannot be held by this node: %s", ip.Addr(), ip.problem)
	}
}

// logLinkProblem is like logProblem for the link.
func (a *Agent) logLinkProblem(ip *address, before string) {
	switch {
	case ip.link.problem == before:
	case ip.link.problem != "":
		a.opts.Log("warn", "virtual IP %s: this node %s", ip.Addr(), ip.link.problem)
	case before == problemNoRoute && ip.state.Link.Route == routePresent:
		a.opts.Log("notice", "virtual IP %s: this node has a default route again", ip.Addr())
	case ip.state.Link.GatewayAnswers:
		a.opts.Log("notice", "virtual IP %s: the gateway answers again", ip.Addr())
	}
}

// acquireReason explains why this node has acquired an address.
func (a *Agent) acquireReason(ip *address, view *ClusterView) string {
	former := ip.lastHolder
	if former.ID == "" || former.ID == a.opts.SelfID {
		return "no other node holds the virtual IP"
	}
	i := slices.IndexFunc(view.Nodes, func(n placement.Node) bool { return n.ID == former.ID })
	switch {
	case i < 0:
		return fmt.Sprintf("the virtual IP's previous holder, node %q, has left the cluster", former.Name)
	case view.Nodes[i].Ready && isLastResort(&view.Nodes[i], ip.Addr()):
		return fmt.Sprintf("the link or the hook of the virtual IP's previous holder, node %q, has failed", former.Name)
	case !view.Nodes[i].Ready:
		return fmt.Sprintf("the virtual IP's previous holder, node %q, %s", former.Name, view.Nodes[i].NotReadyReason)
	}
	return fmt.Sprintf("node %q handed the virtual IP over to this node", former.Name)
}

func isLastResort(n *placement.Node, addr netip.Addr) bool {
	claim, _ := n.Claim(addr)
	return claim.IsLastResort()
}

// releaseReason explains why this node has released an address.
func (a *Agent) releaseReason(ip *address, view *ClusterView, ownerID string) string {
	if ip.state.Why != "" {
		return ip.state.Why
	}
	if ip.link.isWorse && ip.link.problem != "" {
		return "this node " + ip.link.problem
	}
	self := placement.Node{NotReadyReason: "is not a cluster member"}
	next := placement.Node{}
	for _, n := range view.Nodes {
		switch n.ID {
		case a.opts.SelfID:
			self = n
		case ownerID:
			next = n
		}
	}
	if !self.Ready {
		return "this node " + self.NotReadyReason
	}
	return fmt.Sprintf("the virtual IP was reassigned to node %q", next.Name)
}
