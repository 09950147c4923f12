package handover

import (
	"slices"

	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/reach"
)

// withoutSharedFailures returns the findings of a successor, except for the upstreams that the holder does not reach either.
func withoutSharedFailures(findings, ofHolder []placement.Finding) []placement.Finding {
	return slices.DeleteFunc(slices.Clone(findings), func(f placement.Finding) bool { return hasFailure(ofHolder, f) })
}

// hasFailure reports whether findings show a failure at the upstream of f.
func hasFailure(findings []placement.Finding, f placement.Finding) bool {
	return slices.ContainsFunc(findings, func(other placement.Finding) bool {
		return other.Upstream == f.Upstream && other.Verdict != placement.Unknown
	})
}

// usesOf returns the uses for whose upstream there is a finding.
func usesOf(uses []placement.Use, findings []placement.Finding) []placement.Use {
	return slices.DeleteFunc(slices.Clone(uses), func(u placement.Use) bool {
		return !slices.ContainsFunc(findings, func(f placement.Finding) bool { return f.Upstream == u.Upstream })
	})
}

// mergeUses returns the upstreams that the clients of the nodes use. A node that has just taken an address has served nobody yet, so
// the uses of the other nodes count too.
func mergeUses(own []placement.Use, peers []placement.Node) []placement.Use {
	lists := [][]placement.Use{own}
	for _, p := range peers {
		if p.Details != nil {
			lists = append(lists, p.Details.Uses)
		}
	}
	return reach.MergeUses(lists...)
}
