package health

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// ClusterNodes lists the nodes that share the health checks. With at most one node, this node checks everything itself.
type ClusterNodes struct {
	SelfID   string
	AliveIDs []string // live nodes in any order; SelfID need not be listed
}

// maxProbers is the number of nodes that check each peer, if the cluster has that many.
const maxProbers = 3

// proberSet holds the nodeList indexes of the nodes that check a peer, highest rendezvous hash score first.
type proberSet struct {
	nodeIndexes [maxProbers]int32
	n           int
}

// nodeList is a list of cluster nodes with precomputed hashes, for choosing which nodes probe a peer.
type nodeList struct {
	ids      []string // ids[0] is the local node
	idHashes []uint64
}

// equal reports whether r and q list the same nodes.
func (r *nodeList) equal(q *nodeList) bool {
	return r.ids[0] == q.ids[0] && len(r.ids) == len(q.ids) &&
		!slices.ContainsFunc(r.ids, func(id string) bool { return !slices.Contains(q.ids, id) })
}

// newNodeList lists the nodes, this one first.
func newNodeList(n ClusterNodes) nodeList {
	r := nodeList{ids: []string{n.SelfID}, idHashes: []uint64{hashNodeID(n.SelfID)}}
	for _, id := range n.AliveIDs {
		if id != n.SelfID {
			r.ids = append(r.ids, id)
			r.idHashes = append(r.idHashes, hashNodeID(id))
		}
	}
	return r
}

// isStandalone reports whether there are no other nodes.
func (r *nodeList) isStandalone() bool { return len(r.ids) < 2 }

// hashNodeID hashes a node ID to 64 bits.
func hashNodeID(id string) uint64 {
	sum := sha256.Sum256([]byte(id))
	return binary.BigEndian.Uint64(sum[:])
}

// rendezvousScore returns a node's rendezvous hashing score for a peer. It mixes the peer's hash (key) and the node's
// hash (seed) with the SplitMix64 finalizer.
func rendezvousScore(key, seed uint64) uint64 {
	z := key ^ seed
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// probers returns the nodes that check the peer with the given key.
func (r *nodeList) probers(key uint64) proberSet {
	var p proberSet
	var best [maxProbers]uint64
	for i, seed := range r.idHashes {
		s := rendezvousScore(key, seed)
		at := p.n
		for at > 0 && (s > best[at-1] || (s == best[at-1] && r.ids[i] < r.ids[p.nodeIndexes[at-1]])) {
			at--
		}
		if at == maxProbers {
			continue
		}
		p.n = min(p.n+1, maxProbers)
		copy(best[at+1:], best[at:p.n-1])
		copy(p.nodeIndexes[at+1:], p.nodeIndexes[at:p.n-1])
		best[at] = s
		p.nodeIndexes[at] = int32(i)
	}
	return p
}

// indexOfLocalNode returns this node's index in the list of nodes that probe the peer, or -1 if it is not one of them.
func (p *proberSet) indexOfLocalNode() int { return slices.Index(p.nodeIndexes[:p.n], 0) }

// ProberNodesForPeer returns the nodes that check the peer with the given upstream.PeerID.Key: the top three by rendezvous
// hashing, best first, regardless of the order of nodes. When a node joins or leaves, only the peers that it checks are
// reassigned. It has no side effects.
func ProberNodesForPeer(key uint64, nodes []string) []string {
	if len(nodes) == 0 {
		return nil
	}
	r := newNodeList(ClusterNodes{SelfID: nodes[0], AliveIDs: nodes[1:]})
	p := r.probers(key)
	list := make([]string, p.n)
	for i := range list {
		list[i] = r.ids[p.nodeIndexes[i]]
	}
	return list
}
