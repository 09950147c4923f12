package gossip

import "encoding/binary"

// Record is the latest known value that one node has published for one key.
type Record struct {
	Node  string // the publishing node
	Boot  uint64 // its boot number
	Seq   uint64 // sequence number within that run
	Kind  uint8  // record type; see Kind*
	Key   uint64 // key within the kind
	Value []byte // at most MaxValueSize bytes; empty means deleted
}

// The record kinds. Kinds from KindCustom on are defined by the caller of Put.
const (
	kindReport  uint8 = 1
	kindApplied uint8 = 2
	KindCustom  uint8 = 16 // the lowest kind that Put accepts
)

// MaxValueSize is the maximum length of a record's value. Hundreds of records must fit in a frame, and several in a
// packet.
const MaxValueSize = 128

// slot is the key of a record within its writer's state.
type slot struct {
	kind uint8
	key  uint64
}

// entry is a record as stored in tables and messages. The writer and boot number are stored once for many entries.
type entry struct {
	slot
	seq   uint64
	value []byte
}

// batch holds entries from one run of one writer.
type batch struct {
	writer  nodeID
	boot    uint64
	entries []entry
}

// records converts the batch to its exported form.
func (b batch) records() []Record {
	writer := b.writer.String()
	list := make([]Record, len(b.entries))
	for i, e := range b.entries {
		list[i] = Record{Node: writer, Boot: b.boot, Seq: e.seq, Kind: e.kind, Key: e.key, Value: e.value}
	}
	return list
}

func appendEntry(b []byte, e entry) []byte {
	b = binary.BigEndian.AppendUint64(append(b, e.kind), e.key)
	b = binary.AppendUvarint(b, e.seq)
	return append(append(b, byte(len(e.value))), e.value...)
}

// entrySize returns an upper bound on the encoded size of e.
func entrySize(e entry) int { return 1 + 8 + binary.MaxVarintLen64 + 1 + len(e.value) }

func (r *reader) entry() entry {
	e := entry{slot: slot{kind: r.byte(), key: r.uint64()}, seq: r.uvarint()}
	size := int(r.byte())
	if size > MaxValueSize || e.seq == 0 {
		r.failed = true
	}
	if size > 0 {
		e.value = append([]byte(nil), r.next(size)...)
	}
	return e
}

// A packet header holds the version, the writer's ID and its boot number.
const (
	packetVersion    = 1
	packetHeaderSize = 1 + 16 + binary.MaxVarintLen64
)

// encode returns the batch as one packet.
func (b batch) encode() []byte {
	out := append([]byte{packetVersion}, b.writer[:]...)
	out = binary.AppendUvarint(out, b.boot)
	for _, e := range b.entries {
		out = appendEntry(out, e)
	}
	return out
}

// decodeBatch parses a packet. The result does not alias packet.
func decodeBatch(packet []byte) (batch, error) {
	r := reader{rest: packet}
	if r.byte() != packetVersion {
		return batch{}, errMalformed
	}
	b := batch{writer: r.id(), boot: r.uvarint()}
	for r.more() {
		b.entries = append(b.entries, r.entry())
	}
	if len(b.entries) == 0 || b.boot == 0 {
		r.failed = true
	}
	return b, r.finish()
}
