package statesync

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/internal/buildinfo"
)

// syncPeer is a node that has responded to the startup sync.
type syncPeer struct {
	id, addr, version string
	isTooOld          bool
	hasServed         bool // it had open client ports
}

// syncPeers holds what each node has said last during the startup of this one, by ID or else by address. A node stays in it while it is
// silent, because it comes back with the same version after a pause or a partition.
type syncPeers map[string]syncPeer

// update records the responses of a round, and forgets the nodes that the cluster has removed.
func (peers syncPeers) update(responses []syncPeer, s *state.State) {
	for _, p := range responses {
		key := cmp.Or(p.id, p.addr)
		p.hasServed = p.hasServed || peers[key].hasServed
		maps.DeleteFunc(peers, func(_ string, known syncPeer) bool { return known.addr == p.addr })
		peers[key] = p
	}
	maps.DeleteFunc(peers, func(_ string, p syncPeer) bool {
		n, _ := s.Node(state.NodeID(p.id))
		return n.Removed
	})
}

// addrs returns the sorted addresses of the nodes that match.
func (peers syncPeers) addrs(match func(syncPeer) bool) (list []string) {
	for _, p := range peers {
		if match(p) {
			list = append(list, p.addr)
		}
	}
	slices.Sort(list)
	return list
}

// tooOldReason returns why this node must leave the clients to one that is too old to run beside it, or "". One that has never served is no
// reason: the first node that serves refuses it.
func (peers syncPeers) tooOldReason() string {
	addrs := peers.addrs(func(p syncPeer) bool { return p.isTooOld && p.hasServed })
	if len(addrs) == 0 {
		return ""
	}
	return buildinfo.TooOldError("the node at " + addrs[0]).Error()
}
