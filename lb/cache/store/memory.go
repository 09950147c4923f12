package store

import "io"

// maxMemoryBody is the largest body held in memory. Up to this size, and somewhat beyond, a write from memory is
// cheaper than sendfile.
const maxMemoryBody = 256 << 10

// maxSmallBody is the largest body that counts as small and is promoted to memory early.
const maxSmallBody = 64 << 10

// The number of hits after which a body is loaded into memory. A large body needs more, because reading it costs more.
const (
	promoteHitsSmall = 2
	promoteHitsLarge = 8
)

// hitsToPromote returns the hit count at which b is loaded into memory.
func (b *body) hitsToPromote() uint8 {
	if b.length > maxSmallBody {
		return promoteHitsLarge
	}
	return promoteHitsSmall
}

// memoryBodyLimit returns the largest body that this zone loads into memory, so that one body cannot displace all
// others.
func (z *Zone) memoryBodyLimit() int64 { return min(maxMemoryBody, z.conf.Load().KeysSize/8) }

// liveSet holds a shard's live entries (those with an open file or an in-memory body) in LRU order. It is guarded by
// the shard's lock.
type liveSet struct {
	entries []*Entry // index 0 is unused
	free    []uint32
	ring    Entry // LRU list sentinel
}

func (l *liveSet) init() {
	l.entries = make([]*Entry, 1)
	l.ring.newer, l.ring.older = &l.ring, &l.ring
}

// add inserts e as the most recently used entry.
func (l *liveSet) add(e *Entry) {
	if n := len(l.free); n > 0 {
		e.liveIndex, l.free = l.free[n-1], l.free[:n-1]
		l.entries[e.liveIndex] = e
	} else {
		e.liveIndex = uint32(len(l.entries))
		l.entries = append(l.entries, e)
	}
	l.link(e)
}

func (l *liveSet) remove(e *Entry) {
	l.entries[e.liveIndex] = nil
	l.free = append(l.free, e.liveIndex)
	e.newer.older, e.older.newer = e.older, e.newer
	e.liveIndex, e.newer, e.older = 0, nil, nil
}

func (l *liveSet) link(e *Entry) {
	first := l.ring.older
	e.newer, e.older = &l.ring, first
	first.newer, l.ring.older = e, e
}

// touch marks e as the most recently used entry.
func (l *liveSet) touch(e *Entry) {
	if l.ring.older == e {
		return
	}
	e.newer.older, e.older.newer = e.older, e.newer
	l.link(e)
}

// oldest returns the least recently used entry, or nil.
func (l *liveSet) oldest() *Entry {
	if e := l.ring.newer; e != &l.ring {
		return e
	}
	return nil
}

// setLive makes e the entry that Get returns. The caller must release the returned old entry, if any, after unlocking
// the shard.
func (z *Zone) setLive(s *shard, rec *record, e *Entry) (old *Entry) {
	old = z.clearLive(s, rec)
	e.retain()
	s.live.add(e)
	rec.liveIndex = e.liveIndex
	z.memory.Add(e.memorySize())
	if e.body.file != nil {
		z.files.Add(1)
	}
	return old
}

// clearLive removes and returns a record's live entry, if any. The caller must release it after unlocking the shard.
func (z *Zone) clearLive(s *shard, rec *record) *Entry {
	if rec.liveIndex == 0 {
		return nil
	}
	e := s.live.entries[rec.liveIndex]
	rec.liveIndex = 0
	s.live.remove(e)
	z.memory.Add(-e.memorySize())
	if e.body.file != nil {
		z.files.Add(-1)
	}
	return e
}

// overLiveLimits reports whether live entries exceed the open file or memory limit.
func (z *Zone) overLiveLimits() bool {
	return z.files.Load() > z.maxFiles.Load() || z.memory.Load() > z.conf.Load().KeysSize
}

// trimLive closes live entries, in LRU order within each shard, until the zone is within its limits. It starts with
// key's shard and never closes key's own entry.
func (z *Zone) trimLive(key *Key) {
	keyShard, _ := z.locate(key)
	for i := range len(z.shards) + 1 { // key's shard, then all shards round-robin
		if !z.overLiveLimits() {
			return
		}
		s := keyShard
		if i > 0 {
			s = &z.shards[(int(z.trimCursor.Add(1)))&(len(z.shards)-1)]
		}
		z.trimShard(s, key)
	}
}

// trimShard closes live entries of one shard while the zone is over its limits.
func (z *Zone) trimShard(s *shard, keep *Key) {
	for z.overLiveLimits() {
		s.mu.Lock()
		e := s.live.oldest()
		if e != nil && e.key == *keep {
			e = e.newer
			if e == &s.live.ring {
				e = nil
			}
		}
		if e != nil {
			_, hash := z.locate(&e.key)
			z.clearLive(s, &s.records[s.find(&e.key, hash)])
		}
		s.mu.Unlock()
		if e == nil {
			return
		}
		e.Release()
	}
}

// markUnverified closes an entry whose file has changed, so that the next Get verifies it again.
func (z *Zone) markUnverified(e *Entry) {
	s, hash := z.locate(&e.key)
	var old *Entry
	s.mu.Lock()
	if i := s.find(&e.key, hash); i != 0 && e.liveIndex != 0 {
		s.records[i].fingerprint = 0
		old = z.clearLive(s, &s.records[i])
	}
	s.mu.Unlock()
	if old != nil {
		old.Release()
	}
}

// promote loads e's body into memory and returns the entry to use instead, to which it transfers the caller's
// reference. It returns nil if the body is corrupt.
func (z *Zone) promote(e *Entry) *Entry {
	mem := make([]byte, e.body.length)
	_, err := e.body.file.ReadAt(mem, e.body.offset)
	if err != nil && err != io.EOF {
		z.diskErrors.report(z, opRead, err)
		return e
	}
	if err != nil || bodySum(mem) != e.slot.bodySum {
		z.markUnverified(e)
		z.removeCorrupt(e.key, e.fingerprint, errBodyChecksum)
		e.Release()
		return nil
	}
	b := newBody(mem, nil)
	b.length = e.body.length
	next := &Entry{key: e.key, keyText: e.keyText, meta: e.meta, slot: e.slot, body: b, fingerprint: e.fingerprint, hits: promoteHitsLarge}
	next.refs.Store(1)
	z.replaceLive(e, next)
	e.Release()
	z.trimLive(&next.key)
	return next
}

// replaceLive replaces e with next if e is still live.
func (z *Zone) replaceLive(e, next *Entry) {
	s, hash := z.locate(&e.key)
	var old *Entry
	s.mu.Lock()
	if i := s.find(&e.key, hash); i != 0 && e.liveIndex != 0 {
		old = z.setLive(s, &s.records[i], next)
	}
	s.mu.Unlock()
	if old != nil {
		old.Release()
	}
}
