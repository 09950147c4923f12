package gossip

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"time"
)

const (
	neighborPushDelay = 30 * time.Millisecond // delay that batches changed records before they are pushed to neighbor nodes over TCP
	// Delay before syncing with a member whose version vector hash differs; packets in flight may resolve the difference.
	hashMismatchSyncDelay     = 100 * time.Millisecond
	recordPullDedupWindow     = 500 * time.Millisecond // for this long, records requested from one member are not requested from others
	minMemberListSyncInterval = time.Second
	maintenanceInterval       = 500 * time.Millisecond
	assumePacketLossAfter     = 4 * time.Second // with no ping ack for this long, assume UDP loss and also push new records over TCP
	maxTimeWithoutSync        = 2 * time.Second // with no confirmation for this long that it has all records, a node syncs with a random member
)

// pendingRecordPull is a version of a node's records that has been requested from a member and has not arrived yet.
type pendingRecordPull struct {
	recordVersion
	expiry time.Time
}

// versionVector returns, for each live member, the latest version of its records that this node has.
func (g *Gossip) versionVector() map[nodeID]recordVersion {
	return g.table.versionVector(g.members.aliveBootCounts())
}

// ackPayload returns this node's status for a ping ack.
func (g *Gossip) ackPayload() pingAckPayload {
	return pingAckPayload{
		bootCount:         g.opts.Meta.Boot,
		versionVectorHash: hashVersionVector(g.versionVector()),
		appliedIndex:      g.appliedIndex.Load(),
		clientConns:       uint16(g.localClientConns.Load()),
	}
}

// onPingAck handles a member's ping ack, and starts anti-entropy if its version vector hash differs from this node's.
func (g *Gossip) onPingAck(id nodeID, d pingAckPayload) {
	g.lastPingAckUnixNanos.Store(time.Now().UnixNano())
	g.members.update(id, func(m *Member) {
		if m.Boot == d.bootCount {
			m.ClientConns = d.clientConns
			m.AppliedIndex = max(m.AppliedIndex, d.appliedIndex)
		}
	})
	if hashVersionVector(g.versionVector()) == d.versionVectorHash {
		g.markRecordsInSync()
		return
	}
	time.AfterFunc(hashMismatchSyncDelay, func() {
		defer g.opts.Tasks.Recover("gossip sync")
		switch {
		case g.ctx.Err() != nil:
		case hashVersionVector(g.versionVector()) == d.versionVectorHash:
			g.markRecordsInSync()
		default:
			g.syncWith(id)
		}
	})
}

// syncWith starts an anti-entropy exchange with a member, in which each side gets the records that it lacks.
func (g *Gossip) syncWith(id nodeID) {
	if g.opts.Stream == nil || !g.members.isAlive(id) {
		return
	}
	g.senderFor(id).requestSync()
}

// neighborPushLoop sends this node's version vector to its neighbors (see neighbors) over TCP streams when there are
// too many changed records for UDP packets. It runs until Close.
func (g *Gossip) neighborPushLoop() {
	for {
		select {
		case <-g.wakeNeighborPush:
		case <-g.ctx.Done():
			return
		}
		select {
		case <-time.After(neighborPushDelay):
		case <-g.ctx.Done():
			return
		}
		if g.opts.Stream == nil {
			continue
		}
		others := g.members.otherAliveIDs()
		vector := g.versionVector()
		if len(others) < maxFullMeshNodes { // small cluster: all nodes are neighbors, so each announces only its own records
			vector = map[nodeID]recordVersion{g.selfID: vector[g.selfID]}
		}
		for _, id := range neighbors(g.selfID, others) {
			g.senderFor(id).pushVersionVector(vector)
		}
	}
}

// maintenanceLoop runs the periodic gossip maintenance until Close.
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
		if now := g.appliedIndex.Load(); now != applied {
			applied = now
			g.publishEntry(recordEntry{recordKindAndKey: recordKindAndKey{kind: kindAppliedIndex}, value: binary.AppendUvarint(nil, applied)})
		}
		now := time.Now()
		g.table.pruneTombstones(now)
		g.pruneAndRestartSenders(now)
		g.receivedSeqs.pruneUnknownMembers(func(id nodeID) bool { _, known := g.members.find(id); return known })
		if others := g.members.otherAliveIDs(); len(others) > 0 && now.UnixNano()-g.lastInSyncUnixNanos.Load() > int64(maxTimeWithoutSync) {
			g.syncWith(others[rand.IntN(len(others))])
		}
	}
}

// onVersionVector compares a member's version vector with this node's. It sends the records that the member lacks and
// requests those that this node lacks.
func (g *Gossip) onVersionVector(t *memberStream, complete bool, theirs map[nodeID]recordVersion) {
	ours := g.versionVector()
	wants := map[nodeID]recordVersion{}
	toSend := map[nodeID]recordVersion{}
	behind := false
	differ := false
	for id, m := range theirs {
		o, alive := ours[id]
		switch {
		case !alive:
			differ = true
		case id != g.selfID && o.before(m):
			behind = true
			if g.shouldPullRecords(id, m) {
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
			g.syncMemberList(t.remoteHello.id)
		case !behind:
			g.markRecordsInSync()
		}
	}
	t.sendDeltas(toSend)
	if complete || len(wants) > 0 {
		t.send(encodeVersionVectorFrame(framePullRequest, complete, wants))
	}
}

// syncMemberList exchanges member lists with a member whose view of the live nodes differs. On its own, memberlist would
// take half a minute or more to recover from lost packets.
func (g *Gossip) syncMemberList(id nodeID) {
	if now := time.Now().UnixNano(); now-g.lastMemberSyncUnixNanos.Load() >= int64(minMemberListSyncInterval) {
		g.lastMemberSyncUnixNanos.Store(now)
		g.exchangeMemberLists(id)
	}
}

// exchangeMemberLists exchanges member lists with a member over TCP, in the background. It returns a channel that is closed
// when the exchange has ended. memberlist logs any error.
func (g *Gossip) exchangeMemberLists(id nodeID) <-chan struct{} {
	done := make(chan struct{})
	// Gossip.Close does not wait for this goroutine, which can take TCPTimeout if the member is down.
	go g.opts.Tasks.Do("gossip join", func() {
		defer close(done)
		if m, known := g.members.find(id); known {
			_, _ = g.memberlist.Join([]string{m.Addr})
		}
	})
	return done
}

// shouldPullRecords reports whether to request the records that node id has published, up to version m. It returns
// false if the same records were just requested from another member.
func (g *Gossip) shouldPullRecords(id nodeID, m recordVersion) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if a := g.pendingPulls[id]; !a.before(m) && now.Before(a.expiry) {
		return false
	}
	maps.DeleteFunc(g.pendingPulls, func(_ nodeID, a pendingRecordPull) bool { return now.After(a.expiry) })
	g.pendingPulls[id] = pendingRecordPull{m, now.Add(recordPullDedupWindow)}
	return true
}

// onPullRequest sends the records that a member has requested. At the end of a full sync (complete), an empty request means
// that both nodes are in sync.
func (g *Gossip) onPullRequest(t *memberStream, complete bool, wants map[nodeID]recordVersion) {
	t.sendDeltas(wants)
	if complete && len(wants) == 0 {
		g.markRecordsInSync()
	}
}

// onDelta merges records received over a stream. In a large cluster, new ones are pushed on to this node's neighbors.
func (g *Gossip) onDelta(d recordDelta) {
	if out := g.mergeDelta(d); out.newRecords.needsImmediateSend() && len(g.members.otherAliveIDs()) >= maxFullMeshNodes {
		notifyChan(g.wakeNeighborPush)
	}
}
