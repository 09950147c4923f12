package gossip

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"time"
)

const (
	pushDelay             = 30 * time.Millisecond  // batches changes before they are pushed to neighbors by stream
	mismatchGrace         = 100 * time.Millisecond // a differing hash may just be ahead of packets in flight
	pullDedupWindow       = 500 * time.Millisecond // a version requested from one member is not requested from others
	minMemberSyncInterval = time.Second
	maintenanceInterval   = 500 * time.Millisecond
	packetLossTimeout     = 4 * time.Second // with no ping ack for this long, assume that packets are lost
	forceSyncAfter        = 2 * time.Second // if not in sync for this long, sync by stream even without a hash
)

// pendingPull is a version that has been requested from a member.
type pendingPull struct {
	version
	until time.Time
}

// vector returns the version vector of the live members.
func (g *Gossip) vector() map[nodeID]version { return g.table.vector(g.members.aliveBoots()) }

// ackPayload returns this node's status for a ping ack.
func (g *Gossip) ackPayload() ackPayload {
	return ackPayload{boot: g.o.Meta.Boot, hash: hashVector(g.vector()), applied: g.applied.Load(), load: uint16(g.load.Load())}
}

// onAck handles a member's ping ack, and starts anti-entropy if the hashes differ.
func (g *Gossip) onAck(id nodeID, d ackPayload) {
	g.lastAck.Store(time.Now().UnixNano())
	g.members.update(id, func(m *Member) {
		if m.Boot == d.boot {
			m.Load, m.Applied = d.load, max(m.Applied, d.applied)
		}
	})
	if hashVector(g.vector()) == d.hash {
		g.markInSync()
		return
	}
	time.AfterFunc(mismatchGrace, func() {
		switch {
		case g.ctx.Err() != nil:
		case hashVector(g.vector()) == d.hash:
			g.markInSync()
		default:
			g.syncWith(id)
		}
	})
}

// syncWith starts an anti-entropy exchange with a member.
func (g *Gossip) syncWith(id nodeID) {
	if g.o.Stream == nil || !g.members.isAlive(id) {
		return
	}
	g.senderFor(id).requestSync()
}

// pushLoop notifies neighbors by stream of changes that are too many for packets, until Close.
func (g *Gossip) pushLoop() {
	for {
		select {
		case <-g.wakePush:
		case <-g.ctx.Done():
			return
		}
		select {
		case <-time.After(pushDelay):
		case <-g.ctx.Done():
			return
		}
		if g.o.Stream == nil {
			continue
		}
		others := g.members.others()
		vector := g.vector()
		if len(others) < meshLimit { // full mesh: each node pushes only its own records
			vector = map[nodeID]version{g.self: vector[g.self]}
		}
		for _, id := range neighbors(g.self, others) {
			g.senderFor(id).pushVector(vector)
		}
	}
}

// maintenanceLoop runs periodic tasks until Close.
func (g *Gossip) maintenanceLoop() {
	ticker := time.NewTicker(maintenanceInterval)
	defer ticker.Stop()
	var applied uint64
	for {
		select {
		case <-ticker.C:
		case <-g.ctx.Done():
			return
		}
		if now := g.applied.Load(); now != applied {
			applied = now
			g.publishEntry(entry{slot: slot{kind: kindApplied}, value: binary.AppendUvarint(nil, applied)})
		}
		now := time.Now()
		g.table.pruneTombstones(now)
		g.maintainSenders(now)
		g.received.retain(func(id nodeID) bool { _, known := g.members.find(id); return known })
		if others := g.members.others(); len(others) > 0 && now.UnixNano()-g.lastInSync.Load() > int64(forceSyncAfter) {
			g.syncWith(others[rand.IntN(len(others))])
		}
	}
}

// onVector responds to a version vector with deltas for what the sender lacks, and a pull for what this node lacks.
func (g *Gossip) onVector(t *stream, complete bool, theirs map[nodeID]version) {
	ours := g.vector()
	wants, toSend := map[nodeID]version{}, map[nodeID]version{}
	behind, differ := false, false
	for id, m := range theirs {
		o, alive := ours[id]
		switch {
		case !alive:
			differ = true
		case id != g.self && o.before(m):
			behind = true
			if g.shouldPull(id, m) {
				wants[id] = o
			}
		case m.before(o):
			toSend[id] = m
		}
	}
	if complete {
		for id := range ours {
			if _, listed := theirs[id]; !listed {
				differ = true
			}
		}
		switch {
		case differ:
			g.syncMembers(t.remote.id)
		case !behind:
			g.markInSync()
		}
	}
	t.sendDeltas(toSend)
	if complete || len(wants) > 0 {
		t.send(vectorFrame(framePull, complete, wants))
	}
}

// syncMembers exchanges member lists with a member whose view of the live nodes differs. On its own, memberlist would
// take half a minute or more to recover from lost packets.
func (g *Gossip) syncMembers(id nodeID) {
	m, known := g.members.find(id)
	if !known || time.Now().UnixNano()-g.lastMemberSync.Load() < int64(minMemberSyncInterval) {
		return
	}
	g.lastMemberSync.Store(time.Now().UnixNano())
	go func() { // Close does not wait: this takes up to TCPTimeout if the member is down
		// memberlist logs the error, and the next hash mismatch retries.
		_, _ = g.list.Join([]string{m.Addr})
	}()
}

// shouldPull reports whether to request node id's records up to version m. It returns false if they were just requested
// from another member.
func (g *Gossip) shouldPull(id nodeID, m version) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if a := g.pendingPulls[id]; !a.before(m) && now.Before(a.until) {
		return false
	}
	maps.DeleteFunc(g.pendingPulls, func(_ nodeID, a pendingPull) bool { return now.After(a.until) })
	g.pendingPulls[id] = pendingPull{m, now.Add(pullDedupWindow)}
	return true
}

// onPull sends the requested deltas. The pull that ends a full sync lists what the sender still lacks; if it is empty,
// both nodes are in sync.
func (g *Gossip) onPull(t *stream, complete bool, wants map[nodeID]version) {
	t.sendDeltas(wants)
	if complete && len(wants) == 0 {
		g.markInSync()
	}
}

// onDelta merges a delta. In a large cluster, new records are pushed on to the neighbors.
func (g *Gossip) onDelta(d delta) {
	if out := g.merge(d); out.added.isUrgent() && len(g.members.others()) >= meshLimit {
		signal(g.wakePush)
	}
}
