package gossip

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// recordVersion is a position in the sequence of records that one node publishes: the node's start count, and a
// sequence number within that start.
type recordVersion struct{ bootCount, seq uint64 }

// before reports whether m is older than o.
func (m recordVersion) before(o recordVersion) bool {
	return m.bootCount < o.bootCount || (m.bootCount == o.bootCount && m.seq < o.seq)
}

// nodeRecords holds the newest records that one node has published since its last restart. A merge keeps the record
// with the highest sequence number for each kind and key, and a higher boot number replaces all earlier records.
// Merging is thus idempotent, commutative, associative and independent of clocks, so duplicate, late and reordered
// messages are harmless.
type nodeRecords struct {
	bootCount             uint64
	created               time.Time
	highestContiguousSeq  uint64 // all records up to this sequence number are present or superseded
	outOfOrderSeqs        map[uint64]bool
	entries               map[recordKindAndKey]*storedEntry
	maxPrunedTombstoneSeq uint64 // highest sequence number of a deletion marker (tombstone) that has been pruned
}

// storedEntry is a stored gossip record with its arrival time, which distinguishes a normal retransmission from a much
// later replay.
type storedEntry struct {
	recordEntry
	receivedAt time.Time
}

// Limits on the records stored for one node. A node that reports on 10,000 servers stays far below them.
const (
	maxOutOfOrderSeqs = 1024
	maxRecordsPerNode = 1 << 16
	tombstoneTTL      = 10 * time.Minute // how long the marker of a deleted record (an entry with an empty value) is kept
)

// recordTable holds the records that each node has published, including this node's own. It is safe for concurrent use.
type recordTable struct {
	mu            sync.Mutex
	self          nodeID
	recordsByNode map[nodeID]*nodeRecords
}

func newRecordTable(self nodeID, boot uint64) *recordTable {
	return &recordTable{self: self, recordsByNode: map[nodeID]*nodeRecords{self: newNodeRecords(boot)}}
}

func newNodeRecords(boot uint64) *nodeRecords {
	return &nodeRecords{bootCount: boot, created: time.Now(), outOfOrderSeqs: map[uint64]bool{}, entries: map[recordKindAndKey]*storedEntry{}}
}

// mergeResult describes the effect of merging a batch.
type mergeResult struct {
	newRecords  recordBatch // the new entries, in sequence order
	numReplayed int         // duplicates that arrived too late to be normal retransmissions, and so count as replays
	numDropped  int         // records dropped because the publishing node already has the maximum number stored
}

// countPreRestartReplay counts a record as replayed because its publishing node has restarted since. It counts nothing
// if l, that node's records since the restart, is so new that the record may just have been delayed.
func (o *mergeResult) countPreRestartReplay(l *nodeRecords) {
	if time.Since(l.created) > maxRetransmitAge {
		o.numReplayed++
	}
}

// publish stores a record of this node and assigns its sequence number. Publishing an unchanged value is a no-op. full
// reports that the node's record limit is reached.
func (t *recordTable) publish(e recordEntry) (b recordBatch, changed, full bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.recordsByNode[t.self]
	if known := l.entries[e.recordKindAndKey]; (known != nil && slices.Equal(known.value, e.value)) || (known == nil && len(e.value) == 0) {
		return recordBatch{}, false, false
	}
	e.seq = l.highestContiguousSeq + 1
	if !l.put(e, time.Now()) {
		return recordBatch{}, false, true
	}
	return recordBatch{t.self, l.bootCount, []recordEntry{e}}, true, false
}

// get returns the value that node writer has published for a kind and key, or nil.
func (t *recordTable) get(writer nodeID, at recordKindAndKey) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.recordsByNode[writer]; l != nil && l.entries[at] != nil {
		return l.entries[at].value
	}
	return nil
}

// selectRecords returns the records of the other nodes that match.
func (t *recordTable) selectRecords(match func(recordKindAndKey) bool) (list []Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for writer, l := range t.recordsByNode {
		if writer == t.self {
			continue
		}
		batch := recordBatch{originNode: writer, originBootCount: l.bootCount}
		for at, stored := range l.entries {
			if match(at) {
				batch.entries = append(batch.entries, stored.recordEntry)
			}
		}
		list = append(list, batch.records()...)
	}
	return list
}

// localSeq returns the sequence number of this node's last record.
func (t *recordTable) localSeq() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.recordsByNode[t.self].highestContiguousSeq
}

// nodeRecordsFor returns the records that node writer has published while its start count was boot, creating an empty
// set if necessary. It returns nil if that node is known to have restarted since, or if it is the local node.
func (t *recordTable) nodeRecordsFor(writer nodeID, boot uint64) *nodeRecords {
	l := t.recordsByNode[writer]
	if writer == t.self || (l != nil && boot < l.bootCount) {
		return nil
	}
	if l == nil || boot > l.bootCount {
		l = newNodeRecords(boot)
		t.recordsByNode[writer] = l
	}
	return l
}

func (l *nodeRecords) merge(entries []recordEntry, out *mergeResult) {
	now := time.Now()
	slices.SortFunc(entries, func(a, b recordEntry) int { return cmp.Compare(a.seq, b.seq) })
	for _, e := range entries {
		if known := l.entries[e.recordKindAndKey]; known != nil && known.seq >= e.seq {
			if now.Sub(known.receivedAt) > maxRetransmitAge {
				out.numReplayed++
			}
			l.markSeen(e.seq)
			continue
		}
		// Ignore the entry: it may have been deleted by a tombstone that has since been pruned.
		if e.seq <= l.maxPrunedTombstoneSeq && l.entries[e.recordKindAndKey] == nil {
			continue
		}
		if l.put(e, now) {
			out.newRecords.entries = append(out.newRecords.entries, e)
		} else {
			out.numDropped++
		}
	}
}

// maxRetransmitAge is the age after which no legitimate node still retransmits a record in packets.
const maxRetransmitAge = time.Minute

// put stores an entry. It returns false if the node already has the maximum number of records.
func (l *nodeRecords) put(e recordEntry, now time.Time) bool {
	if l.entries[e.recordKindAndKey] == nil && len(l.entries) >= maxRecordsPerNode {
		return false
	}
	l.entries[e.recordKindAndKey] = &storedEntry{e, now}
	l.markSeen(e.seq)
	return true
}

// markSeen notes that the node's record numbered seq has been received, and advances highestContiguousSeq if no earlier one is
// missing.
func (l *nodeRecords) markSeen(seq uint64) {
	switch {
	case seq <= l.highestContiguousSeq:
	case seq == l.highestContiguousSeq+1:
		l.highestContiguousSeq = seq
		l.advanceContiguousSeq()
	case len(l.outOfOrderSeqs) < maxOutOfOrderSeqs:
		l.outOfOrderSeqs[seq] = true
	}
}

func (l *nodeRecords) advanceContiguousSeq() {
	for l.outOfOrderSeqs[l.highestContiguousSeq+1] {
		l.highestContiguousSeq++
	}
	maps.DeleteFunc(l.outOfOrderSeqs, func(seq uint64, _ bool) bool { return seq <= l.highestContiguousSeq })
}

// recordDelta holds one node's current records with sequence numbers in (from, to]. A full delta also implies that the
// records it omits are deleted.
type recordDelta struct {
	recordBatch
	afterSeq, throughSeq uint64
	isFullState          bool
}

// apply merges another node's records into the table. For records that came in a UDP packet, d's sequence numbers
// are zero.
func (t *recordTable) apply(d recordDelta) (out mergeResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	out.newRecords = recordBatch{originNode: d.originNode, originBootCount: d.originBootCount}
	l := t.nodeRecordsFor(d.originNode, d.originBootCount)
	if l == nil {
		out.countPreRestartReplay(t.recordsByNode[d.originNode])
		return out
	}
	if d.isFullState {
		d.entries = append(d.entries, l.tombstonesForOmitted(d)...)
	}
	l.merge(d.entries, &out)
	if l.highestContiguousSeq >= d.afterSeq && l.highestContiguousSeq < d.throughSeq && out.numDropped == 0 {
		l.highestContiguousSeq = d.throughSeq
		l.advanceContiguousSeq()
	}
	return out
}

// tombstonesForOmitted returns deletion markers for the stored records that d, a complete list of the node's current records,
// no longer includes.
func (l *nodeRecords) tombstonesForOmitted(d recordDelta) (tombstones []recordEntry) {
	listed := make(map[recordKindAndKey]bool, len(d.entries))
	for _, e := range d.entries {
		listed[e.recordKindAndKey] = true
	}
	for s, h := range l.entries {
		if h.seq > d.afterSeq && h.seq < d.throughSeq && !listed[s] && len(h.value) > 0 {
			tombstones = append(tombstones, recordEntry{recordKindAndKey: s, seq: d.throughSeq})
		}
	}
	return tombstones
}

// deltaSince returns the records that node writer has published after version m, or false if there are none.
func (t *recordTable) deltaSince(writer nodeID, m recordVersion) (d recordDelta, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.recordsByNode[writer]
	if l == nil || !m.before(recordVersion{l.bootCount, l.highestContiguousSeq}) {
		return recordDelta{}, false
	}
	d = recordDelta{recordBatch: recordBatch{originNode: writer, originBootCount: l.bootCount}, afterSeq: m.seq, throughSeq: l.highestContiguousSeq}
	if m.bootCount != l.bootCount || m.seq < l.maxPrunedTombstoneSeq {
		d.afterSeq = 0
		d.isFullState = true
	}
	for _, h := range l.entries {
		if h.seq > d.afterSeq && h.seq <= d.throughSeq {
			d.entries = append(d.entries, h.recordEntry)
		}
	}
	slices.SortFunc(d.entries, func(a, b recordEntry) int { return cmp.Compare(a.seq, b.seq) })
	return d, true
}

// versionVector returns the latest known record version of each node in writers, which maps node IDs to their current
// start counts. A node without records has sequence number 0.
func (t *recordTable) versionVector(writers map[nodeID]uint64) map[nodeID]recordVersion {
	t.mu.Lock()
	defer t.mu.Unlock()
	v := make(map[nodeID]recordVersion, len(writers))
	for id, boot := range writers {
		v[id] = recordVersion{bootCount: boot}
		if l := t.recordsByNode[id]; l != nil && l.bootCount >= boot {
			v[id] = recordVersion{l.bootCount, l.highestContiguousSeq}
		}
	}
	return v
}

// dropNodeRecords drops all records that node writer has published, unless they carry the start count given in except.
func (t *recordTable) dropNodeRecords(writer nodeID, except uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.recordsByNode[writer]; l != nil && writer != t.self && l.bootCount != except {
		delete(t.recordsByNode, writer)
	}
}

// pruneTombstones drops tombstones older than tombstoneTTL.
func (t *recordTable) pruneTombstones(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.recordsByNode {
		for s, h := range l.entries {
			if len(h.value) == 0 && now.Sub(h.receivedAt) > tombstoneTTL && h.seq <= l.highestContiguousSeq {
				l.maxPrunedTombstoneSeq = max(l.maxPrunedTombstoneSeq, h.seq)
				delete(l.entries, s)
			}
		}
	}
}
