package consensus

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
)

// NodeID identifies a node for as long as it keeps its data directory. It is 16 random bytes in hexadecimal.
type NodeID string

// Node is an entry of the node table.
type Node struct {
	Name      string `json:"name"`
	PublicKey []byte `json:"public_key"` // Ed25519; pinned at the first join
	Addr      string `json:"addr"`       // host:port at which other nodes reach it
	// Boot counts the node's starts, and Run distinguishes two starts with the same count. A repeated count means that
	// the data was rolled back, which could let the node vote twice.
	Boot     uint64 `json:"boot"`
	Run      uint64 `json:"run"`
	Level    uint16 `json:"level"`  // highest feature level that it supports
	Joined   uint64 `json:"joined"` // log index of its first join
	Modified uint64 `json:"modified"`
	Epoch    uint32 `json:"epoch,omitempty"`   // cluster epoch at its last join
	Removed  bool   `json:"removed,omitempty"` // permanently removed from the cluster
}

// Nodes calls f for every node that ever joined, sorted by ID.
func (s *State) Nodes(f func(NodeID, Node)) {
	for id, n := range s.nodes.All() {
		f(id, *n)
	}
}

// Node returns the node with the given ID.
func (s *State) Node(id NodeID) (Node, bool) { return s.nodes.Get(id) }

// Admits reports whether id is in the node table, has not been removed, and joined with publicKey.
func (s *State) Admits(id NodeID, publicKey []byte) bool {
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

// memberCount returns the number of nodes that have not been removed.
func (s *State) memberCount() int {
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

func (j *JoinNode) apply(d *draft) *refusal {
	if !isID(string(j.ID)) || j.Name == "" || j.Addr == "" || len(j.PublicKey) != ed25519.PublicKeySize {
		return refuse(Invalid, "a node has an id, a name, an address and an Ed25519 key")
	}
	if r := j.checkIdentity(d); r != nil {
		return r
	}
	next := Node{Name: j.Name, PublicKey: bytes.Clone(j.PublicKey), Addr: j.Addr, Boot: j.Boot, Run: j.Run, Level: j.Level, Joined: d.index, Modified: d.index, Epoch: d.cluster.Epoch}
	if old, ok := d.nodes.Get(j.ID); ok {
		if j.Boot < old.Boot || j.Boot == old.Boot && j.Run != old.Run {
			return refuse(Forbidden, "node %q started for the %d. time already: its data is an old copy", j.Name, old.Boot)
		}
		next.Joined = old.Joined
	}
	d.nodes = d.nodes.with(j.ID, next)
	return nil
}

// checkIdentity rejects a removed node, and one that uses another node's ID, name or key.
func (j *JoinNode) checkIdentity(d *draft) *refusal {
	for id, n := range d.nodes.All() {
		sameID, sameKey := id == j.ID, bytes.Equal(n.PublicKey, j.PublicKey)
		switch {
		case n.Removed && (sameID || sameKey):
			return refuse(Forbidden, "node %q was removed", n.Name)
		case sameID && !sameKey:
			return refuse(Forbidden, "node %q joined with another key, not %s", n.Name, base64.RawStdEncoding.EncodeToString(j.PublicKey))
		case !sameID && sameKey:
			return refuse(Forbidden, "this is the key of node %q", n.Name)
		case !sameID && !n.Removed && n.Name == j.Name:
			return refuse(Forbidden, "the name %q is that of another node", j.Name)
		}
	}
	return nil
}

// RemoveNode permanently removes a node. Its name can then be reused.
type RemoveNode struct {
	ID NodeID `json:"id"`
}

func (c *RemoveNode) apply(d *draft) *refusal {
	n, ok := d.nodes.Get(c.ID)
	switch {
	case !ok:
		return refuse(Missing, "no node %q", c.ID)
	case n.Removed:
		return nil
	}
	n.Removed, n.Modified = true, d.index
	d.nodes = d.nodes.with(c.ID, n)
	return nil
}
