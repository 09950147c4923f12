package store

import "sync"

// record is the index entry for a key. It has no pointers, so the garbage collector does not scan the records.
type record struct {
	key          Key
	fingerprint  uint64 // of the file whose body was verified, or 0
	next         uint32 // next record in the bucket
	newer, older uint32 // LRU list links
	lastUsed     uint32 // Unix seconds
	blocks       uint32 // file size in blockSize units; 0 if nothing is stored
	liveIndex    uint32 // index into shard.live, or 0 if not open
	uses         uint16
	owned        bool // the file is known to be a weir cache file
}

// blockSize is the unit in which disk usage is counted.
const blockSize = 4096

func blocksOf(size int64) uint32 { return uint32((size + blockSize - 1) / blockSize) }

// shard is a partition of the index. Its lock is never held during file I/O.
type shard struct {
	mu       sync.Mutex
	records  []record // records[0] is the LRU list's sentinel
	buckets  []uint32 // first record of each bucket; length is a power of two
	free     uint32   // head of the free list, linked by next
	count    int
	removals uint64 // number of removals so far; see Zone.admit
	live     liveSet
	_        [64]byte // prevents false sharing
}

func (s *shard) init() {
	s.records = make([]record, 1, 16)
	s.buckets = make([]uint32, 16)
	s.live.init()
}

// mixHash mixes a key group with the zone's seed, so that clients cannot choose keys that collide.
func mixHash(group, seed uint64) uint64 {
	x := (group ^ seed) * 0x9e3779b97f4a7c15
	x ^= x >> 32
	return x * 0xd6e8feb86659fd93
}

func (s *shard) bucket(hash uint64) *uint32 {
	return &s.buckets[(hash>>16)&uint64(len(s.buckets)-1)]
}

// find returns the index of a key's record, or 0.
func (s *shard) find(key *Key, hash uint64) uint32 {
	for i := *s.bucket(hash); i != 0; i = s.records[i].next {
		if s.records[i].key == *key {
			return i
		}
	}
	return 0
}

// insert adds a record for a new key as the most recently used.
func (s *shard) insert(key *Key, hash uint64, lastUsed uint32) uint32 {
	i := s.add(key, hash, lastUsed)
	s.link(i, 0, s.records[0].older)
	return i
}

// insertOldest adds a record as the least recently used.
func (s *shard) insertOldest(key *Key, hash uint64, lastUsed uint32) uint32 {
	i := s.add(key, hash, lastUsed)
	s.link(i, s.records[0].newer, 0)
	return i
}

func (s *shard) add(key *Key, hash uint64, lastUsed uint32) uint32 {
	i := s.free
	if i != 0 {
		s.free = s.records[i].next
	} else {
		i = uint32(len(s.records))
		s.records = append(s.records, record{})
	}
	b := s.bucket(hash)
	s.records[i] = record{key: *key, lastUsed: lastUsed, next: *b}
	*b = i
	s.count++
	return i
}

// grow doubles the buckets and rehashes when there are more records than buckets.
func (s *shard) grow(hash func(*Key) uint64) {
	if s.count <= len(s.buckets) {
		return
	}
	s.buckets = make([]uint32, 2*len(s.buckets))
	for i := s.records[0].older; i != 0; i = s.records[i].older {
		r := &s.records[i]
		b := s.bucket(hash(&r.key))
		r.next, *b = *b, i
	}
}

// remove deletes a record. The caller must first account for its blocks and its live entry.
func (s *shard) remove(i uint32, hash uint64) {
	at := s.bucket(hash)
	for *at != i {
		at = &s.records[*at].next
	}
	r := &s.records[i]
	*at = r.next
	s.unlink(i)
	*r = record{next: s.free}
	s.free = i
	s.count--
}

// link inserts record i into the circular LRU list, in which records[0].older is the newest and records[0].newer the
// oldest.

func (s *shard) link(i, newer, older uint32) {
	r := s.records
	r[i].newer, r[i].older = newer, older
	r[newer].older, r[older].newer = i, i
}

func (s *shard) unlink(i uint32) {
	r := s.records
	r[r[i].newer].older, r[r[i].older].newer = r[i].older, r[i].newer
}

// touch marks a record as most recently used. It does so at most once a second, which avoids most writes to a hot
// record.
func (s *shard) touch(i uint32, now uint32) {
	r := &s.records[i]
	if r.lastUsed == now {
		return
	}
	r.lastUsed = now
	s.unlink(i)
	s.link(i, 0, s.records[0].older)
}

// oldest returns the least recently used record, or 0.
func (s *shard) oldest() uint32 { return s.records[0].newer }
