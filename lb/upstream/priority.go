package upstream

import (
	"hash/crc32"
	"math"
	"slices"

	"github.com/weir-lb/weir/config"
)

// The SRV records after the best priority are backup peers that are tried in the order of Peer.priority, lowest first (RFC 2782).
// Ordinary backup peers have the priority 0, so the records of a line without "backup" get negative ones.

// srvPriorityOffset moves every SRV priority below 0.
const srvPriorityOffset = -1 << 16

// backupPriority returns Peer.priority for the line's SRV records of a priority other than the best.
func (s *Server) backupPriority(srvPriority uint16) int32 {
	if s.Backup {
		return int32(srvPriority)
	}
	return int32(srvPriority) + srvPriorityOffset
}

// priorityOrder restricts a method's choice among the backup peers to the best priority that can take the request.
type priorityOrder struct {
	balancingMethod
	kind     config.BalancingMethodKind
	excluded triedSet // scratch space of pick
}

// withPriorities returns method, wrapped in a priorityOrder if a server needs that.
func withPriorities(method balancingMethod, kind config.BalancingMethodKind, servers []Server) balancingMethod {
	if !slices.ContainsFunc(servers, func(s Server) bool { return s.priority != 0 }) {
		return method
	}
	return &priorityOrder{balancingMethod: method, kind: kind}
}

func (m *priorityOrder) pick(g *peerGroup, a *PickArgs, now int64) int {
	if len(g.peers) == 0 || !g.peers[0].Backup {
		return m.balancingMethod.pick(g, a, now)
	}
	best := g.bestPriority(a, now)
	m.excluded.clear()
	for i := range g.peers {
		if g.peers[i].priority > best && !a.triedPeers.has(i) {
			m.excluded.add(i)
			a.triedPeers.add(i)
		}
	}
	picked := m.pickUntried(g, a, now)
	for i := range g.peers {
		if m.excluded.has(i) {
			a.triedPeers.remove(i)
		}
	}
	return picked
}

// bestPriority returns the lowest priority of the peers that can take the request, or math.MaxInt32.
func (g *peerGroup) bestPriority(a *PickArgs, now int64) int32 {
	best := int32(math.MaxInt32)
	for i := range g.peers {
		if s := &g.pickStates[i]; s.isAvailable(s.hotState, now) && !a.triedPeers.has(i) {
			best = min(best, g.peers[i].priority)
		}
	}
	return best
}

// pickUntried applies the method to the backup peers. The tables of the hash methods span all priorities, and their limited draws
// would often miss a small one, so a key selects its peer by rendezvous hashing.
func (m *priorityOrder) pickUntried(g *peerGroup, a *PickArgs, now int64) int {
	var key uint32
	switch {
	case m.kind == config.IPHash:
		key = hashClientAddr(ipHashSeed, a.ClientAddr)
	case m.kind == config.Hash && len(a.HashKey) > 0:
		key = crc32.ChecksumIEEE(a.HashKey)
	default:
		a.pickRetries = 0 // a random method has spent them on the better priorities
		return m.balancingMethod.pick(g, a, now)
	}
	if i := g.pickSticky(a, now); i >= 0 {
		return i
	}
	return g.pickByRendezvous(key, a, now)
}

// pickByRendezvous returns the available peer with the highest weighted score for a key, or -1.
func (g *peerGroup) pickByRendezvous(key uint32, a *PickArgs, now int64) int {
	best := -1
	var bestScore float64
	for i := range g.peers {
		if s := &g.pickStates[i]; !s.isAvailable(s.hotState, now) || a.triedPeers.has(i) {
			continue
		}
		uniform := (float64(splitMix64(uint64(key)^uint64(g.peers[i].ID))>>12) + 0.5) / (1 << 52)
		if score := float64(g.peers[i].weight) / -math.Log(uniform); score > bestScore {
			best = i
			bestScore = score
		}
	}
	return best
}
