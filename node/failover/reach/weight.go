package reach

import "github.com/weir-lb/weir/config"

const (
	// A few requests are less than fewRequests, or less than one in fewPerTotal.
	fewRequests = 20
	fewPerTotal = 1000
	// singleRequests is the use below which an upstream cannot be told from one that a visitor has tried once.
	singleRequests = 5
	// smallShare is the share of the use up to which an upstream is small.
	smallShare = 0.2

	// minWeight lets an upstream count on an idle site, and requiredWeight above any use.
	minWeight      = 0.01
	requiredWeight = 1e12
)

// standing is what decides whether an upstream counts for a node that cannot reach it.
type standing struct {
	mode   config.FailoverMode
	use    float64 // the cluster's recent requests or open connections
	ownUse float64 // this node's part of use
	total  float64 // the use of all upstreams, and the requests that need none
	served float64 // the requests that the other nodes have served in about an hour

	wasReached  bool // by this node, ever
	isMissed    bool // the upstream counts already
	reachesNone bool // this node reaches no upstream at all
}

func isSmall(use, total float64) bool { return use <= smallShare*total }

func few(total float64) float64 { return max(fewRequests, total/fewPerTotal) }

// isEvidence reports whether the use is more than a few requests beside much other use.
func (s standing) isEvidence() bool {
	use := s.use
	if s.isMissed { // a use near the limit must not move traffic back and forth
		use *= 2
	}
	isQuiet := s.total-s.use < fewRequests
	return s.mode == config.FailoverRequired || isQuiet || use >= few(s.total) || !isSmall(use, s.total)
}

// isExpected reports whether the node is meant to reach the upstream. A firewall may admit only some nodes on purpose.
func (s standing) isExpected() bool {
	isMain := !isSmall(s.use, s.total)
	switch {
	case s.mode == config.FailoverRequired, s.wasReached, s.isMissed:
		return true
	case s.served >= fewRequests:
		return isMain || s.reachesNone || s.ownUse >= fewRequests
	}
	return s.reachesNone && isMain && s.failsRequests()
}

// failsRequests reports whether more than single requests of the cluster have been in vain.
func (s standing) failsRequests() bool { return s.use-s.served >= singleRequests }

// counts reports whether the loss of the upstream is a reason to move traffic.
func (s standing) counts() bool { return s.isEvidence() && s.isExpected() }

// weight returns how much the upstream counts in a comparison of nodes.
func (s standing) weight() float64 {
	if s.mode == config.FailoverRequired {
		return requiredWeight
	}
	return max(s.use, s.served*float64(useMemory)/float64(servedMemory), minWeight)
}

// isMinor reports whether some missed upstreams together are too little used to take most nodes out of service. With isMultiTenant, a
// single one always is.
func isMinor(missed []standing, isMultiTenant bool) bool {
	var use, total float64
	for _, s := range missed {
		if s.mode == config.FailoverRequired || s.reachesNone {
			return false
		}
		use += s.use
		total = s.total
	}
	return use < singleRequests || isSmall(use, total) || (isMultiTenant && len(missed) == 1)
}
