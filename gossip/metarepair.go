package gossip

import (
	"hash/fnv"
	"time"
)

// A metadata update can be lost: its broadcast is unreliable, and its TCP exchanges fail in a short outage and miss a member that is
// just joining. The others would then take a ready node for a starting one, or miss a drain, until memberlist's next exchange of
// member lists, half a minute later. Each ping ack therefore has a hash of the sender's metadata.

// metaRepairDelayPerNode, times the size of the cluster, is how long a broadcast gets to resolve a difference of the hashes.
const metaRepairDelayPerNode = 50 * time.Millisecond

// hashMeta hashes encoded metadata, including the fields that only a newer version knows.
func hashMeta(encoded []byte) uint64 {
	h := fnv.New64a()
	h.Write(encoded)
	return h.Sum64()
}

// repairMemberMeta exchanges member lists with a member whose ack shows other metadata than known, unless an update arrives first.
func (g *Gossip) repairMemberMeta(id nodeID, known []byte, ack pingAckPayload) {
	if ack.metaHash == hashMeta(known) {
		return
	}
	before, _ := g.members.find(id)
	time.AfterFunc(metaRepairDelayPerNode*time.Duration(g.pacedSize()), func() {
		defer g.opts.Tasks.Recover("gossip sync")
		now, _ := g.members.find(id)
		if g.ctx.Err() == nil && now.Alive && now.NodeMeta == before.NodeMeta {
			g.syncMemberList(id)
		}
	})
}

// repairLocalMeta repeats this node's last update if memberlist has dropped it. That happens when memberlist refutes a suspicion at
// the same moment, with a higher incarnation number and the previous metadata.
func (g *Gossip) repairLocalMeta() {
	want, _ := decodeMeta(g.localMeta.Load().encode()) // encode may truncate, and its result always decodes
	if self, _ := g.members.find(g.selfID); self.NodeMeta != want {
		g.memberlist().publishMeta(noWait)
	}
}
