package upstream

import (
	"hash/crc32"
	"slices"

	"github.com/weir-lb/weir/config"
)

// With config.HashByName, the ring selects a server name, and rendezvous hashing one of its addresses. An address that comes, goes or
// fails thus moves only its own keys. All nodes must compute the same scores, so they must never change.

// hashAddresses fills r.addrHashes for the names with several addresses.
func (r *hashRing) hashAddresses(g *peerGroup) {
	r.addrHashes = make([][]uint64, len(r.serverNames))
	for name, members := range r.peerIndexesByServer {
		if len(members) == 1 {
			continue
		}
		for _, i := range members {
			r.addrHashes[name] = append(r.addrHashes[name], uint64(crc32.ChecksumIEEE([]byte(g.peers[i].AddrText))))
		}
	}
}

// pickPeerOfServer returns an available peer of the server name with the given index, or -1.
func (r *hashRing) pickPeerOfServer(g *peerGroup, name int, a *PickArgs, now int64) int {
	members := r.peerIndexesByServer[name]
	if r.addrHashes == nil || r.addrHashes[name] == nil {
		return g.roundRobinAmong(members, a, now)
	}
	keyHash := uint64(crc32.ChecksumIEEE(a.HashKey))
	best := -1
	var bestScore uint64
	for n, i := range members {
		if s := &g.pickStates[i]; !s.isAvailable(s.hotState, now) || a.triedPeers.has(int(i)) {
			continue
		}
		if score := splitMix64(keyHash<<32 | r.addrHashes[name][n]); best < 0 || score > bestScore {
			best = int(i)
			bestScore = score
		}
	}
	return best
}

// splitMix64 is the output function of the generator SplitMix64.
func splitMix64(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// DependsOnDefaultHashMapping reports whether the upstream has a consistent hash without by=, whose keys by=address would move. A host
// name counts even before it is resolved, and an SRV record only if its target has several addresses.
//
// COMPAT(0.3.0): by=address is the default of that release.
func (u *Upstream) DependsOnDefaultHashMapping() bool {
	p := u.Pool()
	if !p.methodConfig.Consistent || p.methodConfig.Mapping != "" || len(p.Peers()) == 1 {
		return false
	}
	isAddressQuery := func(q config.Question) bool { return isHostNameQuery(q) && q.Service == "" }
	hasSeveralAddresses := func(s Server) bool { return s.needsDNS() && len(s.Addrs) > 1 }
	return slices.ContainsFunc(u.DNSQueries(), isAddressQuery) || slices.ContainsFunc(p.serverLines, hasSeveralAddresses)
}

// isHostNameQuery reports whether q yields servers that are not named after their addresses.
func isHostNameQuery(q config.Question) bool { return q.Discovery.IsZero() }

// describeHashMapping returns the parameter by= with a leading space, if it is configured or makes a difference.
func (p *Pool) describeHashMapping() string {
	isResolvedName := func(s Server) bool { return s.needsDNS() && isHostNameQuery(s.DNSQuery) }
	switch {
	case p.methodConfig.Mapping != "":
		return " by=" + string(p.methodConfig.Mapping)
	case p.methodConfig.Consistent && slices.ContainsFunc(p.serverLines, isResolvedName):
		return " by=name (default)"
	}
	return ""
}
