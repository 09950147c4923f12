package http2

import "hash/maphash"

const (
	// maxTableSize caps the encoder's dynamic table size (RFC 7541, 4.1), even if the peer allows more.
	maxTableSize = 4096

	hpackEntryOverhead = 32
	maxTableEntries    = maxTableSize / hpackEntryOverhead // must be a power of two
)

// dynamicTable is an encoder's dynamic table (RFC 7541, 2.3.2): a ring of entries whose bytes are stored contiguously
// in one buffer.
type dynamicTable struct {
	seed        maphash.Seed
	fieldHashes [maxTableEntries]uint32 // hash of each entry's name and value together
	nameHashes  [maxTableEntries]uint32
	entries     [maxTableEntries]tableEntry
	oldestSeq   uint32 // sequence number of the oldest entry
	nextSeq     uint32 // sequence number of the next entry
	size        int    // table size in bytes, as defined in RFC 7541, 4.1
	maxSize     int
	buf         []byte
}

// tableEntry locates a name and its value in the table's buffer.
type tableEntry struct {
	offset            uint32
	nameLen, valueLen uint16
}

func (e tableEntry) size() int { return int(e.nameLen) + int(e.valueLen) + hpackEntryOverhead }

func newDynamicTable() *dynamicTable {
	return &dynamicTable{seed: maphash.MakeSeed(), maxSize: maxTableSize}
}

// hash returns the hash of name and the hash of name and value.
func (t *dynamicTable) hash(name, value []byte) (nameHash, fieldHash uint32) {
	h := maphash.Bytes(t.seed, name)
	return uint32(h), uint32(maphash.Bytes(t.seed, value)+h*0x9e3779b1) | 1
}

func (t *dynamicTable) slot(number uint32) uint32 { return number % maxTableEntries }

// find returns the index (RFC 7541, 2.3.3) of an entry that matches name and value or, failing that, the name alone. 0
// means no match.
func (t *dynamicTable) find(nameHash, fieldHash uint32, name, value []byte) (fieldIndex, nameIndex uint64) {
	for i := t.nextSeq; i != t.oldestSeq; i-- {
		at := t.slot(i - 1)
		if t.fieldHashes[at] == fieldHash && t.matchesField(at, name, value) {
			return lastStaticIndex + uint64(t.nextSeq-i) + 1, 0
		}
		if nameIndex == 0 && t.nameHashes[at] == nameHash && t.matchesName(at, name) {
			nameIndex = lastStaticIndex + uint64(t.nextSeq-i) + 1
		}
	}
	return 0, nameIndex
}

func (t *dynamicTable) matchesName(at uint32, name []byte) bool {
	e := t.entries[at]
	return string(t.buf[e.offset:e.offset+uint32(e.nameLen)]) == string(name)
}

func (t *dynamicTable) matchesField(at uint32, name, value []byte) bool {
	e := t.entries[at]
	from := e.offset + uint32(e.nameLen)
	return t.matchesName(at, name) && string(t.buf[from:from+uint32(e.valueLen)]) == string(value)
}

// fits reports whether a field takes at most half the table, so adding it does not evict everything.
func (t *dynamicTable) fits(name, value []byte) bool {
	return len(name)+len(value)+hpackEntryOverhead <= t.maxSize/2
}

// add inserts a field, which must fit.
func (t *dynamicTable) add(nameHash, fieldHash uint32, name, value []byte) {
	need := len(name) + len(value)
	for t.size+need+hpackEntryOverhead > t.maxSize {
		t.evict()
	}
	if len(t.buf)+need > 2*maxTableSize {
		t.compact()
	}
	at := t.slot(t.nextSeq)
	t.fieldHashes[at] = fieldHash
	t.nameHashes[at] = nameHash
	t.entries[at] = tableEntry{uint32(len(t.buf)), uint16(len(name)), uint16(len(value))}
	t.buf = append(append(t.buf, name...), value...)
	t.size += need + hpackEntryOverhead
	t.nextSeq++
}

// evict drops the oldest entry.
func (t *dynamicTable) evict() {
	t.size -= t.entries[t.slot(t.oldestSeq)].size()
	t.oldestSeq++
}

// compact moves the live entries to the front of the buffer.
func (t *dynamicTable) compact() {
	if t.oldestSeq == t.nextSeq {
		t.buf = t.buf[:0]
		return
	}
	from := t.entries[t.slot(t.oldestSeq)].offset
	t.buf = t.buf[:copy(t.buf, t.buf[from:])]
	for i := t.oldestSeq; i != t.nextSeq; i++ {
		t.entries[t.slot(i)].offset -= from
	}
}

// resize sets the maximum size and evicts entries as needed.
func (t *dynamicTable) resize(max int) {
	t.maxSize = max
	for t.size > max {
		t.evict()
	}
}

func (t *dynamicTable) clear() {
	t.oldestSeq = 0
	t.nextSeq = 0
	t.size = 0
	t.maxSize = maxTableSize
	t.buf = t.buf[:0]
}
