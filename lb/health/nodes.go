package health

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// Nodes lists the nodes that share the health checks. With at most one node, this node checks everything itself.
type Nodes struct {
	Self  string
	Alive []string // in any order; Self is implied
}

// maxProbers is the number of nodes that check each peer, if the cluster has that many.
const maxProbers = 3

// probers holds the nodeList indexes of the nodes that check a peer, highest score first.
type probers struct {
	indexes [maxProbers]int32
	n       int
}

// nodeList is a list of nodes with precomputed hashes for choosing probers.
type nodeList struct {
	ids   []string // this node is first
	seeds []uint64
}

// equal reports whether r and q list the same nodes.
func (r *nodeList) equal(q *nodeList) bool {
	if r.ids[0] != q.ids[0] || len(r.ids) != len(q.ids) {
		return false
	}
	for _, id := range r.ids {
		if !slices.Contains(q.ids, id) {
			return false
		}
	}
	return true
}

// newNodeList lists the nodes, this one first.
func newNodeList(n Nodes) nodeList {
	r := nodeList{ids: []string{n.Self}, seeds: []uint64{nodeSeed(n.Self)}}
	for _, id := range n.Alive {
		if id != n.Self {
			r.ids, r.seeds = append(r.ids, id), append(r.seeds, nodeSeed(id))
		}
	}
	return r
}

// isStandalone reports whether there are no other nodes.
func (r *nodeList) isStandalone() bool { return len(r.ids) < 2 }

// nodeSeed hashes a node ID to 64 bits.
func nodeSeed(id string) uint64 {
	sum := sha256.Sum256([]byte(id))
	return binary.BigEndian.Uint64(sum[:])
}

// rendezvousScore returns a node's score for a peer: the SplitMix64 finalizer applied to both hashes.
func rendezvousScore(key, seed uint64) uint64 {
	z := key ^ seed
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// probers returns the nodes that check the peer with the given key.
func (r *nodeList) probers(key uint64) probers {
	var p probers
	var best [maxProbers]uint64
	for i, seed := range r.seeds {
		s := rendezvousScore(key, seed)
		at := p.n
		for at > 0 && (s > best[at-1] || s == best[at-1] && r.ids[i] < r.ids[p.indexes[at-1]]) {
			at--
		}
		if at == maxProbers {
			continue
		}
		p.n = min(p.n+1, maxProbers)
		copy(best[at+1:], best[at:p.n-1])
		copy(p.indexes[at+1:], p.indexes[at:p.n-1])
		best[at], p.indexes[at] = s, int32(i)
	}
	return p
}

// rank returns this node's position among the probers, or -1.
func (p *probers) rank() int {
	for i, idx := range p.indexes[:p.n] {
		if idx == 0 {
			return i
		}
	}
	return -1
}

// Probers returns the nodes that check the peer with the given upstream.PeerID.Key: the top three by rendezvous
// hashing, best first, regardless of the order of nodes. When a node joins or leaves, only its own share moves. It has
// no side effects.
func Probers(key uint64, nodes []string) []string {
	if len(nodes) == 0 {
		return nil
	}
	r := newNodeList(Nodes{Self: nodes[0], Alive: nodes[1:]})
	p := r.probers(key)
	list := make([]string, p.n)
	for i := range list {
		list[i] = r.ids[p.indexes[i]]
	}
	return list
}
