package state

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"encoding/base64"
	"slices"
)

// NodeID identifies a node for as long as it keeps its data directory. It is 16 random bytes in hexadecimal.
type NodeID string

// Valid reports whether id consists of 32 hexadecimal digits.
func (id NodeID) Valid() bool { return isHexID(string(id)) }

// Node describes one cluster member in the replicated node table.
type Node struct {
	Name      string `json:"name"`
	PublicKey []byte `json:"public_key"` // Ed25519 key; cannot change after the node first joins
	Addr      string `json:"addr"`       // host:port at which other nodes reach this node
	// Boot counts the node's process starts, and Run distinguishes two starts with the same count. If a count repeats,
	// the node's data directory was restored from an older copy, which could let it vote twice.
	Boot     uint64 `json:"boot"`
	Run      uint64 `json:"run"`
	Level    uint16 `json:"level"`  // highest feature level (Raft command format version) that the node's binary supports
	Joined   uint64 `json:"joined"` // log index of the node's first join
	Modified uint64 `json:"modified"`
	Epoch    uint32 `json:"epoch,omitempty"`   // Cluster.Epoch (the count of forced recoveries) when the node last joined
	Removed  bool   `json:"removed,omitempty"` // permanently removed from the cluster
}

// EachNode calls f for every member and the last maxRemovedNodes removed nodes, sorted by ID.
func (s *State) EachNode(f func(NodeID, Node)) { s.nodes.Each(f) }

// Node returns the node with the given ID.
func (s *State) Node(id NodeID) (Node, bool) { return s.nodes.Get(id) }

// IsMemberWithKey reports whether id is in the node table, has not been removed, and joined with publicKey.
func (s *State) IsMemberWithKey(id NodeID, publicKey []byte) bool {
	n, ok := s.nodes.Get(id)
	return ok && !n.Removed && bytes.Equal(n.PublicKey, publicKey)
}

// NodeByName returns the ID of the member with the given name.
func (s *State) NodeByName(name string) (NodeID, bool) {
	for id, n := range s.nodes.All() {
		if n.Name == name && !n.Removed {
			return id, true
		}
	}
	return "", false
}

// MemberCount returns the number of nodes that have not been removed.
func (s *State) MemberCount() int {
	n := 0
	for _, node := range s.nodes.All() {
		if !node.Removed {
			n++
		}
	}
	return n
}

// JoinNode adds a node to the node table or records its restart. A node is permanently bound to the key that it first
// joined with.
type JoinNode struct {
	ID        NodeID `json:"id"`
	Name      string `json:"name"`
	PublicKey []byte `json:"public_key"`
	Addr      string `json:"addr"`
	Boot      uint64 `json:"boot"`
	Run       uint64 `json:"run"`
	Level     uint16 `json:"level"`
}

func (j *JoinNode) apply(d *draftState) *rejection {
	if !j.ID.Valid() || j.Name == "" || j.Addr == "" || len(j.PublicKey) != ed25519.PublicKeySize {
		return reject(Invalid, "join request requires a node ID, name, address and Ed25519 public key")
	}
	if r := j.checkIdentity(d); r != nil {
		return r
	}
	next := Node{
		Name:      j.Name,
		PublicKey: bytes.Clone(j.PublicKey),
		Addr:      j.Addr,
		Boot:      j.Boot,
		Run:       j.Run,
		Level:     j.Level,
		Joined:    d.appliedIndex,
		Modified:  d.appliedIndex,
		Epoch:     d.cluster.Epoch,
	}
	if old, ok := d.nodes.Get(j.ID); ok {
		if j.Boot < old.Boot || (j.Boot == old.Boot && j.Run != old.Run) {
			return reject(Forbidden, "the data directory of node %q was restored from an old copy "+
				"(the cluster has already seen start number %d)", j.Name, old.Boot)
		}
		next.Joined = old.Joined
	}
	d.nodes = withEntry(d.nodes, j.ID, next)
	return nil
}

// checkIdentity rejects a removed node, and one that uses another node's ID, name or key.
func (j *JoinNode) checkIdentity(d *draftState) *rejection {
	for id, n := range d.nodes.All() {
		sameID := id == j.ID
		sameKey := bytes.Equal(n.PublicKey, j.PublicKey)
		switch {
		case n.Removed && (sameID || sameKey):
			return reject(Forbidden, "node %q was removed from the cluster", n.Name)
		case sameID && !sameKey:
			return reject(Forbidden, "public key mismatch: node %q first joined with a key other than %s",
				n.Name, base64.RawStdEncoding.EncodeToString(j.PublicKey))
		case !sameID && sameKey:
			return reject(Forbidden, "public key is already used by node %q", n.Name)
		case !sameID && !n.Removed && n.Name == j.Name:
			return reject(Forbidden, "node name %q is already in use", j.Name)
		}
	}
	return nil
}

// RemoveNode permanently removes a node. Its name can then be reused.
type RemoveNode struct {
	ID NodeID `json:"id"`
}

func (c *RemoveNode) apply(d *draftState) *rejection {
	n, ok := d.nodes.Get(c.ID)
	switch {
	case !ok:
		return reject(NotFound, "node %q not found", c.ID)
	case n.Removed:
		return nil
	}
	n.Removed = true
	n.Modified = d.appliedIndex
	d.nodes = withEntry(d.nodes, c.ID, n)
	d.dropOldestRemovedNodes()
	return nil
}

// maxRemovedNodes limits the removed nodes in the node table. Their entries keep them from joining again with their old data.
const maxRemovedNodes = 1000

func (d *draftState) dropOldestRemovedNodes() {
	var removed []NodeID
	removedAt := map[NodeID]uint64{}
	for id, n := range d.nodes.All() {
		if n.Removed {
			removed = append(removed, id)
			removedAt[id] = n.Modified
		}
	}
	slices.SortStableFunc(removed, func(a, b NodeID) int { return cmp.Compare(removedAt[a], removedAt[b]) })
	for _, id := range removed[:max(0, len(removed)-maxRemovedNodes)] {
		d.nodes = withoutEntry(d.nodes, id)
	}
}
