package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/capability"
)

// Fitness orders the nodes as successors for an address.
type Fitness int

// The values of Fitness.
const (
	Unable          Fitness = iota // it cannot hold the address
	MissesUpstream                 // it can, but its clients would fail
	MayMissUpstream                // a probe has failed, but may succeed once it has the address
	Untested                       // it has probed nothing
	Fit
)

// Assessment says whether a node can take an address. The drain and the failover report both rest on it.
type Assessment struct {
	Fitness Fitness
	Reason  string // a phrase that follows the node's name; a fit node may have one too
}

// IsAcceptable reports whether the address may move to the node.
func (s Assessment) IsAcceptable() bool { return s.Fitness > MissesUpstream }

// HasFailedCheck reports whether a probe of the node has failed.
func (s Assessment) HasFailedCheck() bool {
	return s.Fitness == MissesUpstream || s.Fitness == MayMissUpstream
}

const (
	reasonSilent = "does not respond, so its upstreams were not checked"
	// maxNamedUpstreams limits the length of a reason.
	maxNamedUpstreams = 3
)

// Assess returns whether n can take a.
func (a Address) Assess(n Node) Assessment {
	if reason := a.Obstacle(n); reason != "" {
		return Assessment{Unable, reason}
	}
	failingCheck := n.failingCheck()
	switch {
	case a.IsVirtualIP() && a.IsServedBy(n):
		return Assessment{Fitness: Fit}
	case failingCheck != "" && n.Details.IsOutranked:
		return Assessment{Unable, failingCheck}
	case !a.NeedsCheck:
		return Assessment{Fit, failingCheck}
	case n.IsSilent:
		return Assessment{Untested, reasonSilent}
	}
	if list := describeFindings(n.Findings, Blocks); list != "" {
		if ip, _ := n.Details.VirtualIP(a.IP); ip.HasHook {
			return Assessment{MayMissUpstream, "cannot reach " + list + ", but has yet to run the hook of " + a.String()}
		}
		return Assessment{MissesUpstream, "cannot reach " + list}
	}
	if list := describeFindings(n.Findings, Unknown); list != "" {
		return Assessment{MayMissUpstream, "cannot tell whether it reaches " + list}
	}
	if list := describeFindings(n.Findings, Minor); list != "" {
		return Assessment{Fit, "cannot reach the rarely used " + list}
	}
	return Assessment{Fit, failingCheck}
}

// failingCheck describes a local check that fails on n, or returns "".
func (n Node) failingCheck() string {
	if n.Details == nil || n.Details.FailingCheck == "" {
		return ""
	}
	return capability.FailsLocalCheck.Reason() + " (" + n.Details.FailingCheck + ")"
}

// CanMoveTo reports whether n is acceptable for a.
func (a Address) CanMoveTo(n Node) bool { return a.Assess(n).IsAcceptable() }

// Obstacle returns why n cannot get the clients of a, whatever it reaches, or "".
func (a Address) Obstacle(n Node) string {
	switch {
	case a.IsServedBy(n):
		return ""
	case !n.Ready && (!n.IsFlapping || !a.IsVirtualIP()):
		return n.DescribeNotReady()
	case a.Kind == ByBGP:
		return "announces no BGP route"
	case a.Kind == ByDNS:
		return `has no address in the answers of the "dns" directive`
	}
	claim, canHold := n.Claim(a.IP)
	ip, isConfigured := n.Details.VirtualIP(a.IP)
	switch {
	case !canHold && n.Details != nil && !isConfigured:
		return `has no "address" directive for it`
	case claim.HookFailed && ip.Cloud && ip.HookProblem != "":
		return "has a hook that failed: " + ip.HookProblem
	case (!canHold || claim.HookFailed) && ip.Problem != "":
		return "cannot hold it: " + ip.Problem
	case !canHold:
		return "lacks the directive or a usable interface"
	case claim.HookFailed:
		return "has a failed link or hook"
	case !n.HasMajority && a.Kind == ByHook:
		return "reaches no majority of the cluster, without which no hook runs"
	case !n.HasMajority && isConfigured && !ip.HasGateway:
		return "reaches no majority of the cluster, and has no gateway"
	}
	return ""
}

// DescribeNotReady returns why n is not ready, and until when if that is known.
func (n Node) DescribeNotReady() string {
	reason := cmp.Or(n.NotReadyReason, "is not ready")
	if n.IsFlapping && n.Details != nil && !n.Details.ReturnsAt.IsZero() {
		reason += ", until " + formatTime(n.Details.ReturnsAt)
	}
	return reason
}

// WaitReason returns why n takes a virtual IP only if no other node can, or "".
func (a Address) WaitReason(n Node) string {
	claim, _ := n.Claim(a.IP)
	switch {
	case !claim.Waiting && !n.IsFlapping:
		return ""
	case n.Details != nil && !n.Details.ReturnsAt.IsZero():
		return "waits until " + formatTime(n.Details.ReturnsAt) + " after a failure, unless no other node can take it"
	}
	return "takes it only if no other node can"
}

// formatTime uses UTC, because the reader of the text may be in another time zone.
func formatTime(t time.Time) string { return t.UTC().Format(time.TimeOnly) + " UTC" }

// describeFindings lists the upstreams with a verdict, or returns "".
func describeFindings(findings []Finding, verdict Verdict) string {
	var list []string
	for _, f := range findings {
		if f.Verdict == verdict {
			list = append(list, fmt.Sprintf("upstream %s (%s)", f.Upstream, f.Cause))
		}
	}
	return strings.Join(Abbreviate(list, maxNamedUpstreams), ", ")
}

// Abbreviate replaces the items beyond limit by their number.
func Abbreviate(list []string, limit int) []string {
	if len(list) <= limit {
		return list
	}
	return append(list[:limit:limit], fmt.Sprintf("and %d more", len(list)-limit))
}

// ReasonOf returns the reason of Assess.
func (a Address) ReasonOf(n Node) string { return a.Assess(n).Reason }

// NextHolder returns the node that would get a virtual IP if there were only nodes.
func (a Address) NextHolder(nodes []Node) (next Node, exists bool) {
	hasReadyTaker := slices.ContainsFunc(nodes, func(n Node) bool { return n.Ready && a.Obstacle(n) == "" })
	var takers []Node
	for _, n := range nodes {
		n.Ready = n.Ready || (n.IsFlapping && !hasReadyTaker)
		takers = append(takers, n)
	}
	return FindNode(nodes, AssignVIPs(takers)[a.IP])
}

// FindNode returns the node with an ID.
func FindNode(nodes []Node, id string) (Node, bool) {
	i := slices.IndexFunc(nodes, func(n Node) bool { return n.ID == id })
	if i < 0 {
		return Node{}, false
	}
	return nodes[i], true
}
