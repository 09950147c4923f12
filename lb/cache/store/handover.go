package store

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
)

const (
	// savedRecordSize is the encoded size of a record: key, last use time, blocks and use count.
	savedRecordSize = len(Key{}) + 4 + 4 + 2
	// maxSavedRecords limits the records that Save returns. The loader finds the rest on disk.
	maxSavedRecords = 1 << 18
	recordsPerChunk = 1 << 14
)

// Save returns the index in chunks, least recently used first, for the new process in an upgrade. That process can find
// the files itself, but not their last use times and use counts.
func (z *Zone) Save() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for chunk := range slices.Chunk(z.recentRecords(maxSavedRecords), recordsPerChunk) {
			b := make([]byte, 0, len(chunk)*savedRecordSize)
			for i := range chunk {
				r := &chunk[i]
				b = append(b, r.key[:]...)
				b = binary.LittleEndian.AppendUint32(b, r.lastUsed)
				b = binary.LittleEndian.AppendUint32(b, r.blocks)
				b = binary.LittleEndian.AppendUint16(b, r.uses)
			}
			if !yield(b) {
				return
			}
		}
	}
}

// recentRecords returns about limit of the most recently used records, oldest first.
func (z *Zone) recentRecords(limit int) (list []record) {
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		n := 0
		for at := s.records[0].older; at != 0 && n < limit/len(z.shards); at = s.records[at].older {
			list = append(list, s.records[at])
			n++
		}
		s.mu.Unlock()
	}
	slices.SortFunc(list, func(a, b record) int { return cmp.Compare(a.lastUsed, b.lastUsed) })
	return list
}

// Load imports a chunk from Save as the most recently used records. Call it before the zone is used. It also picks up
// prefix purges made since the zone started.
func (z *Zone) Load(saved []byte) {
	z.loadPurgeLog()
	for ; len(saved) >= savedRecordSize; saved = saved[savedRecordSize:] {
		key, rest := Key(saved[:len(Key{})]), saved[len(Key{}):]
		used, blocks := binary.LittleEndian.Uint32(rest), binary.LittleEndian.Uint32(rest[4:])
		s, hash := z.locate(&key)
		s.mu.Lock()
		i := z.findOrInsert(s, &key, hash, used)
		s.touch(i, used)
		r := &s.records[i]
		r.uses = max(r.uses, binary.LittleEndian.Uint16(rest[8:]))
		if r.blocks == 0 && blocks > 0 { // the loader has not reached it yet
			z.setFileSize(r, int64(blocks)*blockSize)
		}
		s.mu.Unlock()
	}
	z.wakeManager()
}
