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
	neighborSyncTimeout       = 5 * time.Second // with no response from its neighbors for this long, a node syncs with other members
	tombstonePruneInterval    = time.Minute
	// maintenancePausePerNode, times the size of the cluster, spaces the updates of the applied index, the exchanges of member
	// lists, and the syncs without a ping.
	maintenancePausePerNode = 20 * time.Millisecond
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
		metaHash:          hashMeta(g.localMeta.Load().encode()),
	}
}

// onPingAck handles a member's ping ack, and starts anti-entropy if its version vector hash differs from this node's.
func (g *Gossip) onPingAck(id nodeID, d pingAckPayload) {
	g.lastPingAckUnixNanos.Store(time.Now().UnixNano())
	g.members.update(id, func(m *Member) {
		m.AckedAt = time.Now()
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
			g.syncWith(g.syncPartner(id))
		}
	})
}

// syncPartner returns the member to sync with in place of id. In a large cluster that is a random neighbor;
// syncing with any member would cost a TLS handshake for each pair of nodes. If no neighbor has helped for a while, it is id.
func (g *Gossip) syncPartner(id nodeID) nodeID {
	others := g.members.otherAliveIDs()
	lastInSync := time.Unix(0, max(g.lastInSyncUnixNanos.Load(), g.openedAt.UnixNano()))
	if len(others) < maxFullMeshNodes || time.Since(lastInSync) > neighborSyncTimeout {
		return id
	}
	list := neighbors(g.selfID, others)
	return list[rand.IntN(len(list))]
}

// syncWith starts an anti-entropy exchange with a member, in which each side gets the records that it lacks.
func (g *Gossip) syncWith(id nodeID) {
	if g.opts.Stream == nil || !g.members.isAlive(id) {
		return
	}
	if g.IsConverging() {
		g.syncMemberList(id)
	} else if g.syncPacer.reserve(g.pacedSize()) == 0 {
		g.senderFor(id).requestSync()
	}
}

// neighborPushLoop sends this node's version vector to its neighbors (see neighbors) over TCP streams when there are
// too many changed records for UDP packets. It runs until Close.
func (g *Gossip) neighborPushLoop() {
	pace := newForwardingPacer()
	for {
		select {
		case <-g.wakeNeighborPush:
		case <-g.ctx.Done():
			return
		}
		for delay := neighborPushDelay; delay > 0; delay = pace.reserve(g.pacedSize()) {
			select {
			case <-time.After(delay):
			case <-g.ctx.Done():
				return
			}
		}
		if g.opts.Stream == nil || g.IsConverging() {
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
	var applied uint64
	var currentAt, prunedAt, syncedAt time.Time
	for g.lateness.Await(g.ctx, maintenanceInterval) {
		now := time.Now()
		pause := maintenancePausePerNode * time.Duration(g.pacedSize())
		// All nodes publish their index after a change. The pause lets the change itself reach them first.
		switch index := g.appliedIndex.Load(); {
		case index == applied:
			currentAt = now
		case now.Sub(currentAt) >= pause:
			applied = index
			currentAt = now
			g.publishEntry(recordEntry{recordKindAndKey: recordKindAndKey{kind: kindAppliedIndex}, value: binary.AppendUvarint(nil, applied)})
		}
		if now.Sub(prunedAt) > tombstonePruneInterval {
			prunedAt = now
			g.table.pruneTombstones(now)
		}
		g.repairLocalMeta()
		g.pruneAndRestartSenders(now)
		g.receivedSeqs.pruneUnknownMembers(func(id nodeID) bool { _, known := g.members.find(id); return known })
		if now.Sub(time.Unix(0, g.lastInSyncUnixNanos.Load())) <= maxTimeWithoutSync || now.Sub(syncedAt) < pause {
			continue
		}
		if others := g.members.otherAliveIDs(); len(others) > 0 {
			syncedAt = now
			g.syncWith(g.syncPartner(others[rand.IntN(len(others))]))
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
	interval := max(minMemberListSyncInterval, maintenancePausePerNode*time.Duration(g.pacedSize()))
	if now := time.Now().UnixNano(); now-g.lastMemberSyncUnixNanos.Load() >= int64(interval) {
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
			_, _ = g.memberlist().Join([]string{m.Addr})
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

// onPullRequest sends the records that a member has requested. The request that ends a full sync (complete) follows the
// records that this node lacked, so it then has all that the member has.
func (g *Gossip) onPullRequest(t *memberStream, complete bool, wants map[nodeID]recordVersion) {
	t.sendDeltas(wants)
	if complete {
		g.markRecordsInSync()
	}
}

// onDelta merges records received over a stream. In a large cluster, new ones are pushed on to this node's neighbors.
func (g *Gossip) onDelta(d recordDelta) {
	if out := g.mergeDelta(d); out.newRecords.needsImmediateSend() && g.members.size() > maxFullMeshNodes {
		notifyChan(g.wakeNeighborPush)
	}
}
