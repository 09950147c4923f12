package vip

import (
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// warnIfVIPNotAcquiredAfter is how long acquiring a virtual IP may keep failing before a warning.
const warnIfVIPNotAcquiredAfter = 3 * time.Second

// logVIPStateChange logs state changes of virtual IP i, and reports whether this node wants it but has not acquired it
// yet.
func (a *Agent) logVIPStateChange(i int, held bool, view *ClusterView, owners map[netip.Addr]string) (pending bool) {
	s := &a.vipStates[i]
	addr := a.opts.VirtualIPs[i].Addr()
	switch {
	case s.Held && !held:
		a.opts.Log("notice", "virtual IP %s acquired: %s", addr, a.acquireReason(addr, view))
	case !s.Held && held:
		a.opts.Log("notice", "virtual IP %s released: %s", addr, a.releaseReason(i, view, owners))
	}
	return a.logProblem(i, *s, a.assignedVIPs.Has(i), held)
}

// logProblem records and logs why this node cannot hold or acquire virtual IP i. It reports whether the node is trying to acquire it.
func (a *Agent) logProblem(i int, s VIPState, assigned, wasHeld bool) (pending bool) {
	addr := a.opts.VirtualIPs[i].Addr()
	if !s.Able {
		if s.Why != a.loggedProblems[i] && !wasHeld {
			a.opts.Log("warn", "virtual IP %s cannot be held by this node: %s", addr, s.Why)
		}
		a.acquirePendingSince[i] = time.Time{}
		a.loggedProblems[i] = s.Why
		return false
	}
	if s.Held || !assigned {
		a.acquirePendingSince[i] = time.Time{}
		a.loggedProblems[i] = ""
		return false
	}
	if a.acquirePendingSince[i].IsZero() {
		a.acquirePendingSince[i] = time.Now()
		a.loggedProblems[i] = ""
	}
	if time.Since(a.acquirePendingSince[i]) > warnIfVIPNotAcquiredAfter && s.Why != a.loggedProblems[i] {
		a.loggedProblems[i] = s.Why
		a.opts.Log("warn", "virtual IP %s is assigned to this node but cannot be acquired: %s", addr, s.Why)
	}
	return true
}

// acquireReason explains, for the log, why this node acquired an address.
func (a *Agent) acquireReason(addr netip.Addr, view *ClusterView) string {
	former, known := a.lastHolderByVIP[addr]
	if !known || former.ID == a.opts.SelfID {
		return "no other node holds the virtual IP"
	}
	i := slices.IndexFunc(view.Nodes, func(n Node) bool { return n.ID == former.ID })
	switch {
	case i < 0:
		return fmt.Sprintf("the virtual IP's previous holder, node %q, has left the cluster", former.Name)
	case view.Nodes[i].Ready && hasFailedHook(&view.Nodes[i], addr):
		return fmt.Sprintf("the link or the hook of the virtual IP's previous holder, node %q, has failed", former.Name)
	case !view.Nodes[i].Ready:
		return fmt.Sprintf("the virtual IP's previous holder, node %q, %s", former.Name, view.Nodes[i].NotReadyReason)
	}
	return fmt.Sprintf("node %q handed the virtual IP over to this node", former.Name)
}

func hasFailedHook(n *Node, addr netip.Addr) bool {
	claim, _ := n.Claim(addr)
	return claim.HookFailed
}

// releaseReason explains, for the log, why this node released an address.
func (a *Agent) releaseReason(i int, view *ClusterView, owners map[netip.Addr]string) string {
	if reason := a.vipStates[i].Why; reason != "" {
		return reason
	}
	if l := &a.links[i]; l.isWorse && l.problem != "" {
		return "this node " + l.problem
	}
	self := Node{NotReadyReason: "is not a cluster member"}
	next := Node{}
	for _, n := range view.Nodes {
		switch n.ID {
		case a.opts.SelfID:
			self = n
		case owners[a.opts.VirtualIPs[i].Addr()]:
			next = n
		}
	}
	if !self.Ready {
		return "this node " + self.NotReadyReason
	}
	return fmt.Sprintf("the virtual IP was reassigned to node %q", next.Name)
}

// recordHolders records which node holds each virtual IP.
func (a *Agent) recordHolders(view *ClusterView) {
	for _, n := range view.Nodes {
		for _, c := range n.Claims {
			if c.Held && n.Ready {
				a.lastHolderByVIP[c.Addr] = n
			}
		}
	}
}
