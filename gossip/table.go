package gossip

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// version identifies a prefix of a node's records: those of run boot up to sequence number seq.
type version struct{ boot, seq uint64 }

// before reports whether m is older than o.
func (m version) before(o version) bool {
	return m.boot < o.boot || m.boot == o.boot && m.seq < o.seq
}

// nodeState holds the newest records of one writer's latest run.
//
// A merge keeps the record with the highest sequence number in each slot, and a later run replaces an earlier one
// entirely. Merging is thus idempotent, commutative, associative and independent of clocks, so duplicate, late and
// reordered messages are harmless.
type nodeState struct {
	boot       uint64
	created    time.Time
	contiguous uint64 // all records up to this number are present or superseded
	outOfOrder map[uint64]bool
	entries    map[slot]*storedEntry
	pruned     uint64 // highest sequence number of a pruned tombstone
}

// storedEntry is an entry with its arrival time, which distinguishes a normal duplicate from a replay.
type storedEntry struct {
	entry
	receivedAt time.Time
}

// Limits of one node's state. A node that reports on 10,000 servers stays far below them.
const (
	maxOutOfOrder = 1024
	maxEntries    = 1 << 16
	tombstoneTTL  = 10 * time.Minute // how long an entry with an empty value is kept
)

// table holds the states of all writers, including this node. It is safe for concurrent use.
type table struct {
	mu     sync.Mutex
	self   nodeID
	states map[nodeID]*nodeState
}

func newTable(self nodeID, boot uint64) *table {
	return &table{self: self, states: map[nodeID]*nodeState{self: newNodeState(boot)}}
}

func newNodeState(boot uint64) *nodeState {
	return &nodeState{boot: boot, created: time.Now(), outOfOrder: map[uint64]bool{}, entries: map[slot]*storedEntry{}}
}

// mergeResult describes the effect of merging a batch.
type mergeResult struct {
	added    batch // the new entries, in sequence order
	replayed int   // duplicates that arrived too late to be retransmissions
	dropped  int   // entries that did not fit in the state
}

// countEarlierRun counts data from a run before l's as a replay, unless l is so recent that such data may still be in
// flight.
func (o *mergeResult) countEarlierRun(l *nodeState) {
	if time.Since(l.created) > replayAfter {
		o.replayed++
	}
}

// publish stores a local entry and assigns its sequence number. Publishing an unchanged value is a no-op.
func (t *table) publish(e entry) (b batch, changed, full bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.states[t.self]
	if known := l.entries[e.slot]; known != nil && slices.Equal(known.value, e.value) || known == nil && len(e.value) == 0 {
		return batch{}, false, false
	}
	e.seq = l.contiguous + 1
	if !l.put(e, time.Now()) {
		return batch{}, false, true
	}
	return batch{t.self, l.boot, []entry{e}}, true, false
}

// get returns the value in a slot of a writer, or nil.
func (t *table) get(writer nodeID, at slot) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.states[writer]; l != nil && l.entries[at] != nil {
		return l.entries[at].value
	}
	return nil
}

// localSeq returns the sequence number of this node's last record.
func (t *table) localSeq() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.states[t.self].contiguous
}

// stateFor returns the state of a writer's run, creating it if necessary. It returns nil if a later run is known or the
// writer is this node.
func (t *table) stateFor(writer nodeID, boot uint64) *nodeState {
	l := t.states[writer]
	if writer == t.self || l != nil && boot < l.boot {
		return nil
	}
	if l == nil || boot > l.boot {
		l = newNodeState(boot)
		t.states[writer] = l
	}
	return l
}

func (l *nodeState) merge(entries []entry, out *mergeResult) {
	now := time.Now()
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(a.seq, b.seq) })
	for _, e := range entries {
		if known := l.entries[e.slot]; known != nil && known.seq >= e.seq {
			if now.Sub(known.receivedAt) > replayAfter {
				out.replayed++
			}
			l.markSeen(e.seq)
			continue
		}
		if e.seq <= l.pruned && l.entries[e.slot] == nil { // older than a pruned tombstone
			continue
		}
		if l.put(e, now) {
			out.added.entries = append(out.added.entries, e)
		} else {
			out.dropped++
		}
	}
}

// replayAfter is the age after which no legitimate node still retransmits a record in packets.
const replayAfter = time.Minute

// put stores an entry. It returns false if the state is full.
func (l *nodeState) put(e entry, now time.Time) bool {
	if l.entries[e.slot] == nil && len(l.entries) >= maxEntries {
		return false
	}
	l.entries[e.slot] = &storedEntry{e, now}
	l.markSeen(e.seq)
	return true
}

// markSeen records that a sequence number has been received.
func (l *nodeState) markSeen(seq uint64) {
	switch {
	case seq <= l.contiguous:
	case seq == l.contiguous+1:
		l.contiguous = seq
		l.advance()
	case len(l.outOfOrder) < maxOutOfOrder:
		l.outOfOrder[seq] = true
	}
}

func (l *nodeState) advance() {
	for l.outOfOrder[l.contiguous+1] {
		l.contiguous++
	}
	maps.DeleteFunc(l.outOfOrder, func(seq uint64, _ bool) bool { return seq <= l.contiguous })
}

// delta holds a writer's current records with sequence numbers in (from, to]. A full delta also implies that the
// records it omits are deleted.
type delta struct {
	batch
	from, to uint64
	full     bool
}

// apply merges another node's records. A packet is passed as a delta with from and to both zero.
func (t *table) apply(d delta) (out mergeResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	out.added = batch{writer: d.writer, boot: d.boot}
	l := t.stateFor(d.writer, d.boot)
	if l == nil {
		out.countEarlierRun(t.states[d.writer])
		return out
	}
	if d.full {
		d.entries = append(d.entries, l.tombstonesFor(d)...)
	}
	l.merge(d.entries, &out)
	if l.contiguous >= d.from && l.contiguous < d.to && out.dropped == 0 {
		l.contiguous = d.to
		l.advance()
	}
	return out
}

// tombstonesFor returns tombstones for the entries that a full delta omits.
func (l *nodeState) tombstonesFor(d delta) (tombstones []entry) {
	listed := make(map[slot]bool, len(d.entries))
	for _, e := range d.entries {
		listed[e.slot] = true
	}
	for s, h := range l.entries {
		if h.seq > d.from && h.seq < d.to && !listed[s] && len(h.value) > 0 {
			tombstones = append(tombstones, entry{slot: s, seq: d.to})
		}
	}
	return tombstones
}

// deltaSince returns a writer's records after version m, or false if there are none.
func (t *table) deltaSince(writer nodeID, m version) (d delta, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.states[writer]
	if l == nil || !m.before(version{l.boot, l.contiguous}) {
		return delta{}, false
	}
	d = delta{batch: batch{writer: writer, boot: l.boot}, from: m.seq, to: l.contiguous}
	if m.boot != l.boot || m.seq < l.pruned {
		d.from, d.full = 0, true
	}
	for _, h := range l.entries {
		if h.seq > d.from && h.seq <= d.to {
			d.entries = append(d.entries, h.entry)
		}
	}
	slices.SortFunc(d.entries, func(a, b entry) int { return cmp.Compare(a.seq, b.seq) })
	return d, true
}

// vector returns the version vector of the given writers, each mapped to its current boot number. A writer without
// records has sequence number 0.
func (t *table) vector(writers map[nodeID]uint64) map[nodeID]version {
	t.mu.Lock()
	defer t.mu.Unlock()
	v := make(map[nodeID]version, len(writers))
	for id, boot := range writers {
		v[id] = version{boot: boot}
		if l := t.states[id]; l != nil && l.boot >= boot {
			v[id] = version{l.boot, l.contiguous}
		}
	}
	return v
}

// forget drops a writer's state unless its boot number equals except.
func (t *table) forget(writer nodeID, except uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.states[writer]; l != nil && writer != t.self && l.boot != except {
		delete(t.states, writer)
	}
}

// pruneTombstones drops tombstones older than tombstoneTTL.
func (t *table) pruneTombstones(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.states {
		for s, h := range l.entries {
			if len(h.value) == 0 && now.Sub(h.receivedAt) > tombstoneTTL && h.seq <= l.contiguous {
				l.pruned = max(l.pruned, h.seq)
				delete(l.entries, s)
			}
		}
	}
}
