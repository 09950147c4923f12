package handover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/reach"
	"github.com/weir-lb/weir/node/failover/vip"
)

// fitness orders the nodes as successors for an address.
type fitness int

const (
	unable          fitness = iota // it cannot hold the address
	missesUpstream                 // it can, but its clients would fail
	mayMissUpstream                // a probe has failed, but may succeed once it has the address
	untested                       // it has probed nothing
	fit
)

// assessment says whether a node can take an address. The drain and the failover report both rest on it.
type assessment struct {
	fitness fitness
	reason  string // a phrase that follows the node's name; a fit node may have one too
}

func (s assessment) isAcceptable() bool { return s.fitness > missesUpstream }
func (s assessment) hasFailedCheck() bool {
	return s.fitness == missesUpstream || s.fitness == mayMissUpstream
}

const (
	reasonSilent = "does not respond, so its upstreams were not checked"
	// maxNamedUpstreams limits the length of a reason.
	maxNamedUpstreams = 3
)

// assess returns whether p can take a.
func (a address) assess(p peer) assessment {
	if reason := a.obstacle(p); reason != "" {
		return assessment{unable, reason}
	}
	failingCheck := p.failingCheck()
	switch {
	case a.isVirtualIP() && a.isServedBy(p):
		return assessment{fitness: fit}
	case failingCheck != "" && p.details.IsOutranked:
		return assessment{unable, failingCheck}
	case !a.needsCheck:
		return assessment{fit, failingCheck}
	case p.isSilent:
		return assessment{untested, reasonSilent}
	}
	if list := describeFindings(p.findings, reach.Blocks); list != "" {
		if ip, _ := p.details.virtualIP(a.ip); ip.HasHook {
			return assessment{mayMissUpstream, "cannot reach " + list + ", but has yet to run the hook of " + a.String()}
		}
		return assessment{missesUpstream, "cannot reach " + list}
	}
	if list := describeFindings(p.findings, reach.Unknown); list != "" {
		return assessment{mayMissUpstream, "cannot tell whether it reaches " + list}
	}
	if list := describeFindings(p.findings, reach.Minor); list != "" {
		return assessment{fit, "cannot reach the rarely used " + list}
	}
	return assessment{fit, failingCheck}
}

// failingCheck describes a local check that fails on p, or returns "".
func (p peer) failingCheck() string {
	if p.details == nil || p.details.FailingCheck == "" {
		return ""
	}
	return capability.FailsLocalCheck.Reason() + " (" + p.details.FailingCheck + ")"
}

func (a address) canMoveTo(p peer) bool { return a.assess(p).isAcceptable() }

// obstacle returns why p cannot get the clients of a, whatever it reaches, or "".
func (a address) obstacle(p peer) string {
	switch {
	case a.isServedBy(p):
		return ""
	case !p.Ready && (!p.isFlapping || !a.isVirtualIP()):
		return p.notReadyReason()
	case a.kind == byBGP:
		return "announces no BGP route"
	case a.kind == byDNS:
		return `has no address in the answers of the "dns" directive`
	}
	claim, canHold := p.Claim(a.ip)
	ip, isConfigured := p.details.virtualIP(a.ip)
	switch {
	case !canHold && p.details != nil && !isConfigured:
		return `has no "address" directive for it`
	case claim.HookFailed && ip.Cloud && ip.HookProblem != "":
		return "has a hook that failed: " + ip.HookProblem
	case (!canHold || claim.HookFailed) && ip.Problem != "":
		return "cannot hold it: " + ip.Problem
	case !canHold:
		return "lacks the directive or a usable interface"
	case claim.HookFailed:
		return "has a failed link or hook"
	case !p.hasMajority && a.kind == byHook:
		return "reaches no majority of the cluster, without which no hook runs"
	case !p.hasMajority && isConfigured && !ip.HasGateway:
		return "reaches no majority of the cluster, and has no gateway"
	}
	return ""
}

func (p peer) notReadyReason() string {
	reason := cmp.Or(p.NotReadyReason, "is not ready")
	if p.isFlapping && p.details != nil && !p.details.ReturnsAt.IsZero() {
		reason += ", until " + formatTime(p.details.ReturnsAt)
	}
	return reason
}

// waitReason returns why p takes a virtual IP only if no other node can, or "".
func (a address) waitReason(p peer) string {
	claim, _ := p.Claim(a.ip)
	switch {
	case !claim.Waiting && !p.isFlapping:
		return ""
	case p.details != nil && !p.details.ReturnsAt.IsZero():
		return "waits until " + formatTime(p.details.ReturnsAt) + " after a failure, unless no other node can take it"
	}
	return "takes it only if no other node can"
}

// formatTime uses UTC, because the reader of the text may be in another time zone.
func formatTime(t time.Time) string { return t.UTC().Format(time.TimeOnly) + " UTC" }

// describeFindings lists the upstreams with a verdict, or returns "".
func describeFindings(findings []reach.Finding, verdict reach.Verdict) string {
	var list []string
	for _, f := range findings {
		if f.Verdict == verdict {
			list = append(list, fmt.Sprintf("upstream %s (%s)", f.Upstream, f.Cause))
		}
	}
	return strings.Join(abbreviate(list, maxNamedUpstreams), ", ")
}

// abbreviate replaces the items beyond limit by their number.
func abbreviate(list []string, limit int) []string {
	if len(list) <= limit {
		return list
	}
	return append(list[:limit:limit], fmt.Sprintf("and %d more", len(list)-limit))
}

// withoutSharedFailures returns the findings of a successor, except for the upstreams that the holder does not reach either.
func withoutSharedFailures(findings, ofHolder []reach.Finding) []reach.Finding {
	return slices.DeleteFunc(slices.Clone(findings), func(f reach.Finding) bool { return hasFailure(ofHolder, f) })
}

// hasFailure reports whether findings show a failure at the upstream of f.
func hasFailure(findings []reach.Finding, f reach.Finding) bool {
	return slices.ContainsFunc(findings, func(other reach.Finding) bool { return other.Upstream == f.Upstream && other.Verdict != reach.Unknown })
}

// usesOf returns the uses for whose upstream there is a finding.
func usesOf(uses []reach.Use, findings []reach.Finding) []reach.Use {
	return slices.DeleteFunc(slices.Clone(uses), func(u reach.Use) bool {
		return !slices.ContainsFunc(findings, func(f reach.Finding) bool { return f.Upstream == u.Upstream })
	})
}

// mergeUses returns the upstreams that the clients of the nodes use. A node that has just taken an address has served nobody yet, so
// the uses of the other nodes count too.
func mergeUses(own []reach.Use, peers []peer) []reach.Use {
	lists := [][]reach.Use{own}
	for _, p := range peers {
		if p.details != nil {
			lists = append(lists, p.details.Uses)
		}
	}
	return reach.MergeUses(lists...)
}

// nextHolder returns the node that would get a virtual IP if there were only peers.
func (a address) nextHolder(peers []peer) (next peer, exists bool) {
	hasReadyTaker := slices.ContainsFunc(peers, func(p peer) bool { return p.Ready && a.obstacle(p) == "" })
	var nodes []vip.Node
	for _, p := range peers {
		p.Ready = p.Ready || (p.isFlapping && !hasReadyTaker)
		nodes = append(nodes, p.Node)
	}
	return findPeer(peers, vip.AssignVIPs(nodes)[a.ip])
}

func findPeer(peers []peer, id string) (peer, bool) {
	i := slices.IndexFunc(peers, func(p peer) bool { return p.ID == id })
	if i < 0 {
		return peer{}, false
	}
	return peers[i], true
}
