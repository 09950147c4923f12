package store

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
)

const (
	// exportedRecordSize is the size of one index record from ExportIndex, in bytes: key, last use time, disk blocks
	// and use count.
	exportedRecordSize = len(Key{}) + 4 + 4 + 2
	// maxExportedRecords limits the records that ExportIndex returns. The loader finds the rest on disk.
	maxExportedRecords    = 1 << 18
	recordsPerExportChunk = 1 << 14
)

// ExportIndex returns the index in chunks, least recently used first, for the new process in an upgrade. That process can find
// the files itself, but not their last use times and use counts.
func (z *Zone) ExportIndex() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for chunk := range slices.Chunk(z.recentRecords(maxExportedRecords), recordsPerExportChunk) {
			b := make([]byte, 0, len(chunk)*exportedRecordSize)
			for i := range chunk {
				r := &chunk[i]
				b = append(b, r.key[:]...)
				b = binary.LittleEndian.AppendUint32(b, r.lastUsed)
				b = binary.LittleEndian.AppendUint32(b, r.diskBlocks)
				b = binary.LittleEndian.AppendUint16(b, r.useCount)
			}
			if !yield(b) {
				return
			}
		}
	}
}

// recentRecords returns about limit of the most recently used records, oldest first.
func (z *Zone) recentRecords(limit int) (list []indexRecord) {
	for i := range z.indexShards {
		s := &z.indexShards[i]
		s.mu.Lock()
		n := 0
		for at := s.records[0].lruOlder; at != 0 && n < limit/len(z.indexShards); at = s.records[at].lruOlder {
			list = append(list, s.records[at])
			n++
		}
		s.mu.Unlock()
	}
	slices.SortFunc(list, func(a, b indexRecord) int { return cmp.Compare(a.lastUsed, b.lastUsed) })
	return list
}

// ImportIndex imports a chunk from ExportIndex as the most recently used records. Call it before the zone is used. It
// also picks up prefix purges made since the zone started.
func (z *Zone) ImportIndex(saved []byte) {
	z.loadPurgeLog()
	for ; len(saved) >= exportedRecordSize; saved = saved[exportedRecordSize:] {
		key := Key(saved[:len(Key{})])
		rest := saved[len(Key{}):]
		used := binary.LittleEndian.Uint32(rest)
		blocks := binary.LittleEndian.Uint32(rest[4:])
		s, hash := z.shardAndHash(&key)
		s.mu.Lock()
		i := z.findOrInsert(s, &key, hash, used)
		s.touch(i, used)
		r := &s.records[i]
		r.useCount = max(r.useCount, binary.LittleEndian.Uint16(rest[8:]))
		if r.diskBlocks == 0 && blocks > 0 { // the loader has not indexed this file yet
			z.setFileSize(r, int64(blocks)*blockSize)
		}
		s.mu.Unlock()
	}
	z.wakeManager()
}
