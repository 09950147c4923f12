package statesync

import (
	"slices"

	"github.com/weir-lb/weir/internal/buildinfo"
)

// syncPeer is a node that has responded to the startup sync.
type syncPeer struct {
	id, addr, version string
	isTooOld          bool
}

// tooOldPeers returns the sorted addresses of the nodes that cannot work together with this one.
func (s *syncRoundSummary) tooOldPeers() (addrs []string) {
	for _, p := range s.peers {
		if p.isTooOld {
			addrs = append(addrs, p.addr)
		}
	}
	slices.Sort(addrs)
	return addrs
}

func tooOldReason(addr string) string { return buildinfo.TooOldError("the node at " + addr).Error() }

// reasonToLeaveClientsToOlderNodes returns why this starting node must not serve, or "". Where the nodes that are too old are fewer than the
// others, those serve and refuse them instead. So one forgotten machine cannot keep a cluster from starting.
func (s *syncRoundSummary) reasonToLeaveClientsToOlderNodes() string {
	tooOld := s.tooOldPeers()
	numOthers := 1 + len(s.peers) - len(tooOld)
	if len(tooOld) < numOthers {
		return ""
	}
	return tooOldReason(tooOld[0])
}
