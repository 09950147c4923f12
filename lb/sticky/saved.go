package sticky

import (
	"encoding/binary"
	"iter"
)

// savedSessionSize is the encoded size of a session: key, server and last use.
const savedSessionSize = len(SessionKey{}) + 2*8

// Save encodes the whole table in chunks, newest first, for the new process during an upgrade.
func (s *Table) Save() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		var at Cursor
		for list := s.NextPage(&at, 16*UpdateBatchSize); len(list) > 0; list = s.NextPage(&at, 16*UpdateBatchSize) {
			if !yield(encodeSessions(list)) {
				return
			}
		}
	}
}

func encodeSessions(list []Session) []byte {
	b := make([]byte, 0, len(list)*savedSessionSize)
	for i := range list {
		b = append(b, list[i].Key[:]...)
		b = binary.LittleEndian.AppendUint64(b, uint64(list[i].Server))
		b = binary.LittleEndian.AppendUint64(b, uint64(list[i].Seen))
	}
	return b
}

// Load merges a chunk from Save. Sessions used at or after since are queued for other nodes, because the old process
// may not have sent them.
func (s *Table) Load(b []byte, since, now int64) {
	list := make([]Session, len(b)/savedSessionSize)
	for i := range list {
		rest := b[i*savedSessionSize:]
		list[i].Server = ServerID(binary.LittleEndian.Uint64(rest[copy(list[i].Key[:], rest):]))
		list[i].Seen = int64(binary.LittleEndian.Uint64(rest[savedSessionSize-8:]))
	}
	s.Merge(list, now)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 0; i < len(list) && list[i].Seen >= since; i++ {
		if at := s.lruIndexByKey[list[i].Key]; at != 0 {
			s.updates.add(s.lru.at(at))
		}
	}
}
