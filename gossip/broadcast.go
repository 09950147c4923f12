package gossip

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// broadcastFanout is the number of members that get a new record immediately in a large cluster. Each forwards it in
// the same way. In a cluster of up to maxFullMeshNodes nodes, the publishing node sends to all members.
const broadcastFanout = 4

// PublishReport broadcasts this node's health report on an upstream peer. It fills in ReporterNode, BootCount and Seq,
// and does not block.
func (g *Gossip) PublishReport(r HealthReport) { g.publishEntry(r.toEntry()) }

// PutRecord publishes a record, which stays until it is replaced; an empty value deletes it. It does not block. It
// returns an error if kind is below MinCustomRecordKind or value is longer than MaxRecordValueSize.
func (g *Gossip) PutRecord(kind uint8, key uint64, value []byte) error {
	if kind < MinCustomRecordKind || len(value) > MaxRecordValueSize {
		return fmt.Errorf("gossip: cannot publish a record (kind %d, %d bytes): the kind is reserved or the record is too large", kind, len(value))
	}
	g.publishEntry(recordEntry{recordKindAndKey: recordKindAndKey{kind, key}, value: value})
	return nil
}

// GetRecord returns the value that a node, which may be this one, has published with PutRecord, or nil if there is
// none. The caller must not modify it.
func (g *Gossip) GetRecord(node string, kind uint8, key uint64) []byte {
	id, err := parseID(node)
	if err != nil {
		return nil
	}
	return g.table.get(id, recordKindAndKey{kind, key})
}

func (g *Gossip) publishEntry(e recordEntry) {
	b, changed, full := g.table.publish(e)
	if full {
		g.reportRecordLimitExceeded(recordBatch{originNode: g.selfID}, mergeResult{numDropped: 1})
	}
	if !changed || g.members.size() == 1 { // with no other member, skip the broadcast: a node that joins later pulls all records
		return
	}
	now := time.Now()
	byPacket := g.broadcasts.add(b, now, true)
	if byPacket {
		notifyChan(g.wakeBroadcast)
	}
	if !byPacket || now.UnixNano()-g.lastPingAckUnixNanos.Load() > int64(assumePacketLossAfter) {
		notifyChan(g.wakeNeighborPush)
	}
}

// receiveLoop handles incoming packets until Close.
func (g *Gossip) receiveLoop() {
	for {
		select {
		case packet := <-g.receivedPackets:
			g.handlePacket(packet)
		case <-g.ctx.Done():
			return
		}
	}
}

func (g *Gossip) handlePacket(packet []byte) {
	b, err := decodeBatch(packet)
	if err != nil {
		g.logger.logRejection(&g.counters.malformedMessages, "a member", "malformed packet")
		return
	}
	out := g.mergeDelta(recordDelta{recordBatch: b})
	if out.numReplayed > 0 && !g.IsCongested() { // congestion delays ordinary duplicates too
		g.counters.replayedRecords.Add(uint64(out.numReplayed))
		g.logger.logThrottled("warn", "replay"+b.originNode.String(), fmt.Sprintf(
			"gossip: ignoring replayed packets from node %s (boot number %d)", b.originNode, b.originBootCount))
	}
	g.rebroadcast(out.newRecords)
}

// rebroadcast forwards records received in a packet. In a large cluster it sends them immediately. In a small one the
// publishing node has already sent them to all members, so they are only piggybacked on other packets.
func (g *Gossip) rebroadcast(b recordBatch) {
	large := g.members.size() > maxFullMeshNodes
	switch {
	case len(b.entries) == 0:
	case !g.broadcasts.add(b, time.Now(), large):
		if large {
			notifyChan(g.wakeNeighborPush)
		}
	case large:
		notifyChan(g.wakeBroadcast)
	}
}

// mergeDelta stores records received in a packet or on a stream, and queues the new ones for the callbacks in Options.
func (g *Gossip) mergeDelta(d recordDelta) mergeResult {
	if d.originNode == g.selfID || !g.members.isAlive(d.originNode) {
		g.rejectNonMemberBatch(d.recordBatch)
		return mergeResult{}
	}
	out := g.table.apply(d)
	g.reportRecordLimitExceeded(d.recordBatch, out)
	g.deliverRecords(out.newRecords)
	return out
}

// rejectNonMemberBatch counts a batch whose publishing node is not a live member. Echoes of this node's own records are ignored,
// but a record with this node's ID that it never published is logged: it is forged, or two nodes share a data
// directory.
func (g *Gossip) rejectNonMemberBatch(b recordBatch) {
	if b.originNode == g.selfID {
		own := recordVersion{g.opts.Meta.Boot, g.table.localSeq()}
		if !slices.ContainsFunc(b.entries, func(e recordEntry) bool { return own.before(recordVersion{b.originBootCount, e.seq}) }) {
			return
		}
		g.logger.logThrottled("error", "twin", fmt.Sprintf(
			"gossip: another process uses this node's ID (its boot number is %d, ours %d); check whether the data directory was copied",
			b.originBootCount, g.opts.Meta.Boot))
	}
	g.counters.unknownSender.Add(1)
}

// reportRecordLimitExceeded counts and logs records that were dropped because their node reached the record limit.
func (g *Gossip) reportRecordLimitExceeded(b recordBatch, out mergeResult) {
	if out.numDropped > 0 {
		g.counters.droppedRecords.Add(uint64(out.numDropped))
		g.logger.logThrottled("warn", "full"+b.originNode.String(),
			fmt.Sprintf("gossip: node %s exceeds the per-node record limit; dropping its excess records", b.originNode))
	}
}

// deliverRecords queues newly received records for the callbacks in Options. If one of them reports its node's applied
// Raft index, it also updates Member.AppliedIndex.
func (g *Gossip) deliverRecords(b recordBatch) {
	for _, e := range b.entries {
		if e.kind != kindAppliedIndex {
			continue
		}
		r := wireReader{unread: e.value}
		applied := r.uvarint()
		if !r.failed {
			g.members.update(b.originNode, func(m *Member) { m.AppliedIndex = applied }) // it can fall after a forced recovery
		}
	}
	g.dispatcher.queueRecords(b)
}

// broadcastLoop sends new records immediately, until Close. Those that exceed the pace are only piggybacked.
func (g *Gossip) broadcastLoop() {
	pace := newForwardingPacer()
	for {
		select {
		case <-g.wakeBroadcast:
		case <-g.ctx.Done():
			return
		}
		messages := encodePackets(coalesceBatches(g.broadcasts.popImmediateBatches()))
		if len(messages) == 0 || pace.reserve(g.pacedSize()) > 0 {
			continue
		}
		for _, id := range g.broadcastTargets() {
			m, known := g.members.find(id)
			if !known {
				continue
			}
			for _, message := range messages {
				// Treat an error like a lost packet: other members will deliver the records.
				_ = g.memberlist().SendToAddress(memberlist.Address{Addr: m.Addr, Name: m.ID}, message)
			}
		}
	}
}

// broadcastTargets returns the members that get a new record directly.
func (g *Gossip) broadcastTargets() []nodeID {
	others := g.members.otherAliveIDs()
	if len(others) < maxFullMeshNodes {
		return others
	}
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return others[:broadcastFanout]
}
