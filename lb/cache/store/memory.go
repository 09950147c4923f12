package store

import "io"

// maxInMemoryBodySize is the largest body held in memory. Up to this size, and somewhat beyond, a write from memory is
// cheaper than sendfile.
const maxInMemoryBodySize = 256 << 10

// maxSmallBodySize is the largest cached body that is loaded into memory after hitsToKeepSmallBodyInMemory hits instead of
// hitsToKeepLargeBodyInMemory.
const maxSmallBodySize = 64 << 10

// The number of hits after which a body is loaded into memory. A large body needs more hits, because reading it costs
// more.
const (
	hitsToKeepSmallBodyInMemory = 2
	hitsToKeepLargeBodyInMemory = 8
)

// hitsToLoadIntoMemory returns the hit count at which b is loaded into memory.
func (b *entryBody) hitsToLoadIntoMemory() uint8 {
	if b.length > maxSmallBodySize {
		return hitsToKeepLargeBodyInMemory
	}
	return hitsToKeepSmallBodyInMemory
}

// memoryBodyLimit returns the largest body that this zone loads into memory, so that one body cannot displace all
// others.
func (z *Zone) memoryBodyLimit() int64 { return min(maxInMemoryBodySize, z.conf.Load().KeysZoneSize/8) }

// openEntrySet holds a shard's open entries (those with an open file or an in-memory body) in LRU order. It is guarded
// by the shard's lock.
type openEntrySet struct {
	entries     []*Entry // index 0 is unused
	freeIndexes []uint32
	lruSentinel Entry
}

func (l *openEntrySet) init() {
	l.entries = make([]*Entry, 1)
	l.lruSentinel.lruNewer = &l.lruSentinel
	l.lruSentinel.lruOlder = &l.lruSentinel
}

// add inserts e as the most recently used entry.
func (l *openEntrySet) add(e *Entry) {
	if n := len(l.freeIndexes); n > 0 {
		e.indexInOpenEntrySet = l.freeIndexes[n-1]
		l.freeIndexes = l.freeIndexes[:n-1]
		l.entries[e.indexInOpenEntrySet] = e
	} else {
		e.indexInOpenEntrySet = uint32(len(l.entries))
		l.entries = append(l.entries, e)
	}
	l.linkAsNewest(e)
}

func (l *openEntrySet) remove(e *Entry) {
	l.entries[e.indexInOpenEntrySet] = nil
	l.freeIndexes = append(l.freeIndexes, e.indexInOpenEntrySet)
	e.lruNewer.lruOlder = e.lruOlder
	e.lruOlder.lruNewer = e.lruNewer
	e.indexInOpenEntrySet = 0
	e.lruNewer = nil
	e.lruOlder = nil
}

func (l *openEntrySet) linkAsNewest(e *Entry) {
	first := l.lruSentinel.lruOlder
	e.lruNewer = &l.lruSentinel
	e.lruOlder = first
	first.lruNewer = e
	l.lruSentinel.lruOlder = e
}

// touch marks e as the most recently used entry.
func (l *openEntrySet) touch(e *Entry) {
	if l.lruSentinel.lruOlder == e {
		return
	}
	e.lruNewer.lruOlder = e.lruOlder
	e.lruOlder.lruNewer = e.lruNewer
	l.linkAsNewest(e)
}

// oldest returns the least recently used entry, or nil.
func (l *openEntrySet) oldest() *Entry {
	if e := l.lruSentinel.lruNewer; e != &l.lruSentinel {
		return e
	}
	return nil
}

// setOpenEntry keeps e open for reuse as the entry that Get returns for rec's key. The caller must release the returned
// old entry, if any, after unlocking the shard.
func (z *Zone) setOpenEntry(s *indexShard, rec *indexRecord, e *Entry) (old *Entry) {
	old = z.detachOpenEntry(s, rec)
	e.retain()
	s.openEntries.add(e)
	rec.openEntryIndex = e.indexInOpenEntrySet
	z.memoryBytes.Add(e.memorySize())
	if e.body.file != nil {
		z.openFiles.Add(1)
	}
	return old
}

// detachOpenEntry removes and returns a record's open entry, if any. The caller must release it after unlocking the
// shard.
func (z *Zone) detachOpenEntry(s *indexShard, rec *indexRecord) *Entry {
	if rec.openEntryIndex == 0 {
		return nil
	}
	e := s.openEntries.entries[rec.openEntryIndex]
	rec.openEntryIndex = 0
	s.openEntries.remove(e)
	z.memoryBytes.Add(-e.memorySize())
	if e.body.file != nil {
		z.openFiles.Add(-1)
	}
	return e
}

// overOpenEntryLimits reports whether the cache entries kept open for reuse exceed the zone's limit on open files or on
// memory.
func (z *Zone) overOpenEntryLimits() bool {
	return z.openFiles.Load() > z.maxOpenFiles.Load() || z.memoryBytes.Load() > z.conf.Load().KeysZoneSize
}

// trimOpenEntries closes open entries, in LRU order within each shard, until the zone is within its limits. It starts
// with key's shard and never closes key's own entry.
func (z *Zone) trimOpenEntries(key *Key) {
	keyShard, _ := z.shardAndHash(key)
	for i := range len(z.indexShards) + 1 { // trim the key's shard first, then all shards round-robin
		if !z.overOpenEntryLimits() {
			return
		}
		s := keyShard
		if i > 0 {
			s = &z.indexShards[(int(z.nextShardToTrim.Add(1)))&(len(z.indexShards)-1)]
		}
		z.closeExcessShardEntries(s, key)
	}
}

// closeExcessShardEntries closes open entries of one shard while the zone is over its limits.
func (z *Zone) closeExcessShardEntries(s *indexShard, keep *Key) {
	for z.overOpenEntryLimits() {
		s.mu.Lock()
		e := s.openEntries.oldest()
		if e != nil && e.key == *keep {
			e = e.lruNewer
			if e == &s.openEntries.lruSentinel {
				e = nil
			}
		}
		if e != nil {
			_, hash := z.shardAndHash(&e.key)
			z.detachOpenEntry(s, &s.records[s.find(&e.key, hash)])
		}
		s.mu.Unlock()
		if e == nil {
			return
		}
		e.Release()
	}
}

// closeChangedEntry closes an entry whose file has changed, so that the next Get verifies it again.
func (z *Zone) closeChangedEntry(e *Entry) {
	s, hash := z.shardAndHash(&e.key)
	var old *Entry
	s.mu.Lock()
	if i := s.find(&e.key, hash); i != 0 && e.indexInOpenEntrySet != 0 {
		s.records[i].verifiedFileFingerprint = 0
		old = z.detachOpenEntry(s, &s.records[i])
	}
	s.unlockAndReleaseEntry(old)
}

// promoteToMemory loads e's body into memory and returns the entry to use instead, to which it transfers the caller's
// reference. It returns nil if the body is corrupt.
func (z *Zone) promoteToMemory(e *Entry) *Entry {
	mem := make([]byte, e.body.length)
	_, err := e.body.file.ReadAt(mem, e.body.fileOffset)
	if err != nil && err != io.EOF {
		z.diskErrors.report(z, opRead, err)
		return e
	}
	if err != nil || checksumBody(mem) != e.headerSlot.bodyChecksum {
		z.closeChangedEntry(e)
		z.removeCorrupt(e.key, e.fileFingerprint, errBodyChecksum)
		e.Release()
		return nil
	}
	b := newBody(mem, nil)
	b.length = e.body.length
	next := &Entry{
		key:             e.key,
		keyText:         e.keyText,
		meta:            e.meta,
		headerSlot:      e.headerSlot,
		body:            b,
		fileFingerprint: e.fileFingerprint,
		hits:            hitsToKeepLargeBodyInMemory,
	}
	next.refs.Store(1)
	next.pathCheckedAt.Store(e.pathCheckedAt.Load())
	z.replaceOpenEntry(e, next)
	e.Release()
	z.trimOpenEntries(&next.key)
	return next
}

func (z *Zone) replaceOpenEntry(e, next *Entry) {
	s, hash := z.shardAndHash(&e.key)
	var old *Entry
	s.mu.Lock()
	if i := s.find(&e.key, hash); i != 0 && e.indexInOpenEntrySet != 0 {
		old = z.setOpenEntry(s, &s.records[i], next)
	}
	s.unlockAndReleaseEntry(old)
}
