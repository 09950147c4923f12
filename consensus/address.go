package consensus

import (
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
)

// addrBook holds the addresses that nodes reported in their hellos. The node table may lack them: if all nodes have
// moved, there is no leader to commit the new addresses. The zero value is ready to use.
type addrBook struct {
	mu    sync.Mutex
	nodes map[NodeID]hello
}

func (p *addrBook) record(h hello) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.nodes == nil {
		p.nodes = map[NodeID]hello{}
	}
	if h.Boot >= p.nodes[h.ID].Boot {
		p.nodes[h.ID] = h
	}
}

// resolveAddr returns a node's current address. It prefers a hello from a newer start, then the node table, and finally
// addr, from the Raft configuration.
func (c *Consensus) resolveAddr(id NodeID, addr string) string {
	n, known := c.State().Node(id)
	if known {
		addr = n.Addr
	}
	c.addrs.mu.Lock()
	defer c.addrs.mu.Unlock()
	if h, reported := c.addrs.nodes[id]; reported && h.Boot > n.Boot {
		addr = h.Addr
	}
	return addr
}

// dialTarget returns the address passed to streamLayer.Dial: the node's ID and its address in the Raft configuration.
func dialTarget(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + addr
}

// verifyRemoteID returns an error if c does not lead to node id. Another node may have taken over the address, and its
// responses must not count for id.
func (m *streamMux) verifyRemoteID(c net.Conn, id NodeID) error {
	if m.remoteID == nil || m.remoteID(c) == id {
		return nil
	}
	return fmt.Errorf("node %s is now where %s was", m.remoteID(c), id)
}

func splitDialTarget(to raft.ServerAddress) (NodeID, string) {
	id, addr, _ := strings.Cut(string(to), "@")
	return NodeID(id), addr
}

// desiredAddr returns the address that a node should have in the Raft configuration. Addresses must be unique there, so
// the node that registered one last gets it, and the other gets its ID as a dummy address.
func (s *State) desiredAddr(id NodeID, n *Node) string {
	for other, o := range s.nodes.All() {
		if other != id && !o.Removed && o.Addr == n.Addr && o.Modified > n.Modified {
			return string(id)
		}
	}
	return n.Addr
}

// nextAddrChange returns the next address update for the Raft configuration. Only first-level binaries need these
// updates. Later ones resolve nodes by ID and avoid them, because hashicorp/raft reads an address while it changes it.
// A server whose address now belongs to another node is first moved to a dummy address.
func nextAddrChange(s *State, servers []server) (next server, needed bool) {
	for _, at := range servers {
		n, known := s.Node(at.id)
		to := s.desiredAddr(at.id, &n)
		if !known || n.Removed || to == at.addr {
			continue
		}
		for _, other := range servers {
			if other.addr == to {
				return server{other.id, string(other.id), other.voter}, true
			}
		}
		return server{at.id, to, at.voter}, true
	}
	return next, false
}
