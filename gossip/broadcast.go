package gossip

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// fanout is the number of members that get a new record immediately in a large cluster. Each forwards it in the same
// way. Up to meshLimit nodes, the writer sends to all members.
const fanout = 4

// Publish broadcasts this node's health report on a peer. It fills in Node, Boot and Seq, and does not block.
func (g *Gossip) Publish(r Report) { g.publishEntry(r.entry()) }

// Put publishes a record, which stays until it is replaced; an empty value deletes it. Put does not block. It returns
// an error if kind is below KindCustom or value is longer than MaxValueSize.
func (g *Gossip) Put(kind uint8, key uint64, value []byte) error {
	if kind < KindCustom || len(value) > MaxValueSize {
		return fmt.Errorf("gossip: kind %d with %d bytes cannot be told", kind, len(value))
	}
	g.publishEntry(entry{slot: slot{kind, key}, value: value})
	return nil
}

// Get returns the value that a node, which may be this one, has published with Put; nil if there is none. The caller
// must not modify it.
func (g *Gossip) Get(node string, kind uint8, key uint64) []byte {
	id, err := parseID(node)
	if err != nil {
		return nil
	}
	return g.table.get(id, slot{kind, key})
}

func (g *Gossip) publishEntry(e entry) {
	b, changed, full := g.table.publish(e)
	if full {
		g.reportOverflow(batch{writer: g.self}, mergeResult{dropped: 1})
	}
	if !changed || len(g.members.others()) == 0 { // a joining node pulls all records
		return
	}
	now := time.Now()
	byPacket := g.broadcasts.add(b, now, true)
	if byPacket {
		signal(g.wakeBroadcast)
	}
	if !byPacket || now.UnixNano()-g.lastAck.Load() > int64(packetLossTimeout) {
		signal(g.wakePush)
	}
}

// receiveLoop handles incoming packets until Close.
func (g *Gossip) receiveLoop() {
	for {
		select {
		case packet := <-g.inbox:
			g.handlePacket(packet)
		case <-g.ctx.Done():
			return
		}
	}
}

func (g *Gossip) handlePacket(packet []byte) {
	b, err := decodeBatch(packet)
	if err != nil {
		g.logger.reject(&g.counts.malformed, "a member", "a malformed packet")
		return
	}
	out := g.merge(delta{batch: b})
	if out.replayed > 0 {
		g.counts.replayed.Add(uint64(out.replayed))
		g.logger.logLimited("warn", "replay"+b.writer.String(), fmt.Sprintf(
			"gossip: old packets of node %s come again, of its run %d; they change nothing", b.writer, b.boot))
	}
	g.rebroadcast(out.added)
}

// rebroadcast forwards records received in a packet. In a large cluster it sends them immediately. In a small one the
// writer has already sent them to all members, so they are only piggybacked.
func (g *Gossip) rebroadcast(b batch) {
	large := len(g.members.others()) >= meshLimit
	switch {
	case len(b.entries) == 0:
	case !g.broadcasts.add(b, time.Now(), large):
		if large {
			signal(g.wakePush)
		}
	case large:
		signal(g.wakeBroadcast)
	}
}

// merge applies records from a packet or a stream, and delivers the new ones.
func (g *Gossip) merge(d delta) mergeResult {
	if d.writer == g.self || !g.members.isAlive(d.writer) {
		g.rejectBatch(d.batch)
		return mergeResult{}
	}
	out := g.table.apply(d)
	g.reportOverflow(d.batch, out)
	g.deliverRecords(out.added)
	return out
}

// rejectBatch counts records whose writer is not a live member. Echoes of this node's own records are ignored, but one
// that it never published is logged: it is forged, or two nodes share a data directory.
func (g *Gossip) rejectBatch(b batch) {
	if b.writer == g.self {
		own := version{g.o.Meta.Boot, g.table.localSeq()}
		if !slices.ContainsFunc(b.entries, func(e entry) bool { return own.before(version{b.boot, e.seq}) }) {
			return
		}
		g.logger.logLimited("error", "twin", fmt.Sprintf(
			"gossip: someone else speaks as this node, in run %d, while this is run %d: is there a copy of the data folder?", b.boot, g.o.Meta.Boot))
	}
	g.counts.unknown.Add(1)
}

// reportOverflow counts and logs records that did not fit in the writer's state.
func (g *Gossip) reportOverflow(b batch, out mergeResult) {
	if out.dropped > 0 {
		g.counts.full.Add(uint64(out.dropped))
		g.logger.logLimited("warn", "full"+b.writer.String(), fmt.Sprintf("gossip: node %s says more than can be kept; the rest is left out", b.writer))
	}
}

// deliverRecords updates the writer's applied index and queues new records for the callbacks.
func (g *Gossip) deliverRecords(b batch) {
	for _, e := range b.entries {
		if e.kind != kindApplied {
			continue
		}
		r := reader{rest: e.value}
		if applied := r.uvarint(); !r.failed {
			g.members.update(b.writer, func(m *Member) { m.Applied = max(m.Applied, applied) })
			g.dispatcher.queueMembers()
		}
	}
	g.dispatcher.queueRecords(b)
}

// broadcastLoop sends new records immediately, until Close.
func (g *Gossip) broadcastLoop() {
	for {
		select {
		case <-g.wakeBroadcast:
		case <-g.ctx.Done():
			return
		}
		messages := encodePackets(coalesce(g.broadcasts.popImmediate()))
		for _, id := range g.broadcastTargets() {
			m, known := g.members.find(id)
			if !known {
				continue
			}
			for _, message := range messages {
				// Treat an error like a lost packet: other members will deliver the records.
				_ = g.list.SendToAddress(memberlist.Address{Addr: m.Addr, Name: m.ID}, message)
			}
		}
	}
}

// broadcastTargets returns the members that get a new record directly.
func (g *Gossip) broadcastTargets() []nodeID {
	others := g.members.others()
	if len(others) < meshLimit {
		return others
	}
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return others[:fanout]
}
