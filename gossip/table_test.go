package gossip

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// dumpWriter formats a writer's state: its boot number, its sequence number and its records by key.
func dumpWriter(t *recordTable, writer nodeID) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.recordsByNode[writer]
	if l == nil {
		return "nothing"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "run %d up to %d:", l.bootCount, l.highestContiguousSeq)
	for _, s := range slices.SortedFunc(maps.Keys(l.entries), func(a, b recordKindAndKey) int { return int(a.key) - int(b.key) }) {
		fmt.Fprintf(&b, " %d=%s@%d", s.key, l.entries[s].value, l.entries[s].seq)
	}
	return b.String()
}

// merge applies a batch as if it came in a packet.
func (t *recordTable) merge(b recordBatch) mergeResult { return t.apply(recordDelta{recordBatch: b}) }

func writerID(i byte) nodeID { return nodeID{15: i} }

// randomBatches returns a writer's records over several runs, one batch per record.
func randomBatches(rng *rand.Rand, records int) (all []recordBatch) {
	for boot := range uint64(2) {
		for seq := range records {
			e := recordEntry{
				recordKindAndKey: recordKindAndKey{MinCustomRecordKind, rng.Uint64N(6)},
				seq:              uint64(seq + 1),
				value:            fmt.Appendf(nil, "%c", 'a'+rng.IntN(26)),
			}
			all = append(all, recordBatch{writerID(2), boot + 1, []recordEntry{e}})
		}
	}
	return all
}

// The table converges regardless of the order, duplication and batching of records.
func TestMergeLaws(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 7))
		all := randomBatches(rng, 40)
		straight := newRecordTable(writerID(1), 1)
		for _, b := range all {
			straight.merge(b)
		}
		mixed := newRecordTable(writerID(1), 1)
		again := append(slices.Clone(all), all[:rng.IntN(len(all))]...)
		rng.Shuffle(len(again), func(i, j int) { again[i], again[j] = again[j], again[i] })
		for len(again) > 0 {
			some := again[:1+rng.IntN(len(again))]
			again = again[len(some):]
			for _, b := range some {
				mixed.merge(recordBatch{b.originNode, b.originBootCount, slices.Clone(b.entries)})
			}
		}
		if a, b := dumpWriter(straight, writerID(2)), dumpWriter(mixed, writerID(2)); a != b {
			t.Fatalf("seed %d:\n%s\n%s", seed, a, b)
		}
	}
}

// A table that pulls what it lacks ends up complete, from any starting state.
func TestDeltas(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 8))
		from := newRecordTable(writerID(1), 1)
		to := newRecordTable(writerID(3), 1)
		for _, b := range randomBatches(rng, 60) {
			from.merge(b)
			if rng.IntN(3) > 0 {
				to.merge(b)
			}
		}
		have := to.versionVector(map[nodeID]uint64{writerID(2): 0})[writerID(2)]
		d, some := from.deltaSince(writerID(2), have)
		if some {
			for _, f := range deltaFrames(d) {
				part, err := decodeDelta(f[frameHeaderSize:])
				if err != nil {
					t.Fatal(err)
				}
				to.apply(part)
			}
		}
		if a, b := dumpWriter(from, writerID(2)), dumpWriter(to, writerID(2)); a != b {
			t.Fatalf("seed %d: after %v\n%s\n%s", seed, have, a, b)
		}
		if _, more := from.deltaSince(writerID(2), to.versionVector(map[nodeID]uint64{writerID(2): 0})[writerID(2)]); more {
			t.Fatalf("seed %d: synchronization does not finish", seed)
		}
	}
}

// TestTable checks how individual records are merged.
func TestTable(t *testing.T) {
	t.Parallel()
	own := func(seq uint64, key uint64, value string) recordEntry {
		return recordEntry{recordKindAndKey: recordKindAndKey{MinCustomRecordKind, key}, seq: seq, value: []byte(value)}
	}
	for _, c := range []struct {
		name string
		do   func(*recordTable)
		want string
	}{
		{"a record", func(t *recordTable) { t.merge(recordBatch{writerID(2), 3, []recordEntry{own(1, 5, "a")}}) }, "run 3 up to 1: 5=a@1"},
		{"a newer record before an older one", func(t *recordTable) {
			t.merge(recordBatch{writerID(2), 3, []recordEntry{own(2, 5, "b"), own(1, 5, "a")}})
		}, "run 3 up to 2: 5=b@2"},
		{"a gap", func(t *recordTable) {
			t.merge(recordBatch{writerID(2), 3, []recordEntry{own(1, 5, "a"), own(3, 5, "c")}})
		}, "run 3 up to 1: 5=c@3"},
		{"a gap that is filled", func(t *recordTable) {
			t.merge(recordBatch{writerID(2), 3, []recordEntry{own(1, 5, "a"), own(3, 5, "c")}})
			t.merge(recordBatch{writerID(2), 3, []recordEntry{own(2, 6, "b")}})
		}, "run 3 up to 3: 5=c@3 6=b@2"},
		{"an earlier run", func(t *recordTable) {
			t.merge(recordBatch{writerID(2), 3, []recordEntry{own(1, 5, "a")}})
			t.merge(recordBatch{writerID(2), 2, []recordEntry{own(9, 5, "z")}})
		}, "run 3 up to 1: 5=a@1"},
		{"a later run", func(t *recordTable) {
			t.merge(recordBatch{writerID(2), 3, []recordEntry{own(1, 5, "a")}})
			t.merge(recordBatch{writerID(2), 4, []recordEntry{own(1, 6, "n")}})
		}, "run 4 up to 1: 6=n@1"},
		{"a full delta removes records that it does not list", func(t *recordTable) {
			t.merge(recordBatch{writerID(2), 3, []recordEntry{own(1, 5, "a"), own(2, 6, "b")}})
			t.apply(recordDelta{recordBatch: recordBatch{writerID(2), 3, []recordEntry{own(2, 6, "b"), own(9, 7, "c")}}, throughSeq: 9, isFullState: true})
		}, "run 3 up to 9: 5=@9 6=b@2 7=c@9"},
		{"a delta after a gap does not hide it", func(t *recordTable) {
			t.apply(recordDelta{recordBatch: recordBatch{writerID(2), 3, []recordEntry{own(9, 7, "c")}}, afterSeq: 5, throughSeq: 9})
		}, "run 3 up to 0: 7=c@9"},
		{"own records from other nodes", func(t *recordTable) { t.merge(recordBatch{writerID(1), 9, []recordEntry{own(1, 5, "a")}}) }, "nothing"},
	} {
		table := newRecordTable(writerID(1), 1)
		c.do(table)
		if got := dumpWriter(table, writerID(2)); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
		if got := dumpWriter(table, writerID(1)); got != "run 1 up to 0:" {
			t.Errorf("%s: of itself: %s", c.name, got)
		}
	}
}

// Tombstones are pruned after a while, and a node that missed one still learns of the deletion.
func TestTombstones(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		writer := newRecordTable(writerID(2), 1)
		late := newRecordTable(writerID(3), 1)
		records := []recordEntry{
			{recordKindAndKey: recordKindAndKey{MinCustomRecordKind, 1}, value: []byte("a")},
			{recordKindAndKey: recordKindAndKey{MinCustomRecordKind, 2}, value: []byte("b")},
		}
		for _, e := range records {
			b, changed, _ := writer.publish(e)
			if !changed {
				t.Fatal("publish reported no change")
			}
			late.merge(b)
		}
		if _, changed, _ := writer.publish(records[0]); changed {
			t.Error("publishing the same record again reported a change")
		}
		if _, changed, _ := writer.publish(recordEntry{recordKindAndKey: recordKindAndKey{MinCustomRecordKind, 9}}); changed {
			t.Error("deleting a record that was never published reported a change")
		}
		writer.publish(recordEntry{recordKindAndKey: recordKindAndKey{MinCustomRecordKind, 1}})
		writer.pruneTombstones(time.Now().Add(tombstoneTTL / 2))
		if got := dumpWriter(writer, writerID(2)); got != "run 1 up to 3: 1=@3 2=b@2" {
			t.Error(got)
		}
		time.Sleep(2 * tombstoneTTL)
		writer.pruneTombstones(time.Now())
		if got := dumpWriter(writer, writerID(2)); got != "run 1 up to 3: 2=b@2" {
			t.Error(got)
		}
		d, _ := writer.deltaSince(writerID(2), recordVersion{1, 2})
		out := late.apply(d)
		if len(out.newRecords.entries) != 1 || len(out.newRecords.entries[0].value) != 0 || dumpWriter(late, writerID(2)) != "run 1 up to 3: 1=@3 2=b@2" {
			t.Errorf("%+v: %s", out, dumpWriter(late, writerID(2)))
		}
	})
}

// A writer cannot exhaust the memory of other nodes.
func TestStateLimits(t *testing.T) {
	t.Parallel()
	table := newRecordTable(writerID(1), 1)
	var entries []recordEntry
	for i := range uint64(maxRecordsPerNode + 10) {
		entries = append(entries, recordEntry{recordKindAndKey: recordKindAndKey{MinCustomRecordKind, i}, seq: 2*i + 2, value: []byte{1}})
	}
	out := table.merge(recordBatch{writerID(2), 1, entries})
	l := table.recordsByNode[writerID(2)]
	own := newRecordTable(writerID(1), 1)
	for i := range uint64(maxRecordsPerNode) {
		own.publish(recordEntry{recordKindAndKey: recordKindAndKey{MinCustomRecordKind, i}, value: []byte{1}})
	}
	_, changed, full := own.publish(recordEntry{recordKindAndKey: recordKindAndKey{MinCustomRecordKind, maxRecordsPerNode}, value: []byte{1}})
	if changed || !full || own.localSeq() != maxRecordsPerNode {
		t.Error("a node can publish more than maxRecordsPerNode records")
	}
	if out.numDropped != 10 || len(out.newRecords.entries) != maxRecordsPerNode || len(l.outOfOrderSeqs) != maxOutOfOrderSeqs || l.highestContiguousSeq != 0 {
		t.Errorf("full %d, fresh %d, ahead %d, whole %d", out.numDropped, len(out.newRecords.entries), len(l.outOfOrderSeqs), l.highestContiguousSeq)
	}
}

// The neighbor relation is symmetric, every node has neighbors, and updates reach all nodes in few hops.
func TestNeighbors(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 2, 3, 16, 17, 50, 100} {
		var all []nodeID
		for i := range size {
			all = append(all, writerID(byte(i)))
		}
		of := map[nodeID][]nodeID{}
		for _, id := range all {
			others := slices.DeleteFunc(slices.Clone(all), func(o nodeID) bool { return o == id })
			of[id] = neighbors(id, others)
			if n := len(of[id]); (size <= maxFullMeshNodes && n != size-1) || (size > maxFullMeshNodes && (n < 2 || n > 4)) {
				t.Errorf("of %d nodes, one has %d neighbours", size, n)
			}
		}
		reached := map[nodeID]bool{all[0]: true}
		steps := 0
		for ; len(reached) < size && steps < 10; steps++ {
			for id := range maps.Clone(reached) {
				for _, other := range of[id] {
					reached[other] = true
					if !slices.Contains(of[other], id) {
						t.Errorf("of %d nodes, %s is no neighbour of its neighbour %s", size, id, other)
					}
				}
			}
		}
		if len(reached) < size || steps > 6 {
			t.Errorf("of %d nodes, %d are reached in %d steps", size, len(reached), steps)
		}
	}
}

// Packets are filled up to their limit, and records are dropped after enough retransmissions.
func TestBroadcastQueue(t *testing.T) {
	t.Parallel()
	q := &broadcastQueue{}
	q.setClusterSize(5)
	now := time.Now()
	for i := range uint64(maxUDPRecordsPerWindow) {
		value := bytes.Repeat([]byte{byte(i)}, 100)
		if !q.add(recordBatch{writerID(byte(i % 3)), 1, []recordEntry{{recordKindAndKey{MinCustomRecordKind, i}, i + 1, value}}}, now, i%2 == 0) {
			t.Fatalf("record %d is refused", i)
		}
	}
	if q.add(recordBatch{writerID(1), 1, []recordEntry{{recordKindAndKey{MinCustomRecordKind, 1}, 99, nil}}}, now, true) {
		t.Error("the burst limit was not enforced")
	}
	if len(q.popImmediateBatches()) != maxUDPRecordsPerWindow/2 || len(q.popImmediateBatches()) != 0 {
		t.Error("urgent records were not sent exactly once")
	}
	times := map[uint64]int{}
	for range 1000 {
		size := 0
		for _, message := range q.piggybackMessages(3, 700) {
			size += len(message) + 3
			b, err := decodeBatch(message)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range b.entries {
				times[e.key]++
			}
		}
		if size > 700 {
			t.Fatalf("%d bytes in a packet of 700", size)
		}
	}
	for key, n := range times {
		if n != retransmitMult {
			t.Errorf("record %d was sent %d times", key, n)
		}
	}
	if len(times) != maxUDPRecordsPerWindow {
		t.Errorf("%d records were sent", len(times))
	}
	if !q.add(recordBatch{writerID(1), 1, []recordEntry{{recordKindAndKey{MinCustomRecordKind, 1}, 99, nil}}}, now.Add(2*udpRateLimitWindow), true) {
		t.Error("the burst limit was not reset after the window")
	}
	q.setClusterSize(1)
	if q.piggybackMessages(3, 700) != nil || q.popImmediateBatches() != nil {
		t.Error("messages are queued although there are no other nodes")
	}
	big := recordBatch{originNode: writerID(1), originBootCount: 1}
	for i := range uint64(100) {
		big.entries = append(big.entries, recordEntry{recordKindAndKey{MinCustomRecordKind, i}, i + 1, make([]byte, MaxRecordValueSize)})
	}
	total := 0
	for _, message := range encodePackets([]recordBatch{big}) {
		b, err := decodeBatch(message)
		if len(message) > maxPacketSize || err != nil {
			t.Errorf("a packet of %d bytes: %v", len(message), err)
		}
		total += len(b.entries)
	}
	if total != 100 {
		t.Errorf("%d of 100 records are in packets", total)
	}
}

// Applied indexes are only piggybacked, which leaves immediate packets for urgent records.
func TestAppliedIndexIsOnlyPiggybacked(t *testing.T) {
	t.Parallel()
	q := &broadcastQueue{clusterSize: 50}
	now := time.Now()
	for i := range 2 * maxUDPRecordsPerWindow {
		if !q.add(recordBatch{
			originNode:      nodeID{byte(i)},
			originBootCount: 1,
			entries:         []recordEntry{{recordKindAndKey: recordKindAndKey{kind: kindAppliedIndex}}},
		}, now, true) {
			t.Fatalf("no capacity for the applied index of node %d", i+1)
		}
	}
	if hot := q.popImmediateBatches(); len(hot) > 0 {
		t.Errorf("%d records are sent immediately, want 0", len(hot))
	}
	if !q.add(recordBatch{originBootCount: 1, entries: []recordEntry{{recordKindAndKey: recordKindAndKey{kind: kindHealthReport}}}},
		now, true) || len(q.popImmediateBatches()) != 1 {
		t.Error("a health report is not sent immediately after the applied indexes")
	}
	if riding := q.piggybackMessages(2, maxPacketSize); len(riding) == 0 {
		t.Error("no messages are piggybacked")
	}
}
