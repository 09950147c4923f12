package store

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Zone is the cache stored in one directory. It is safe for concurrent use.
type Zone struct {
	set  *Set
	id   string // key in Set.zones
	refs int    // guarded by set.mu

	path   string
	levels []int
	sys    fileSystem
	seed   uint64
	conf   atomic.Pointer[Options]

	shards        []shard // length is a power of two
	keys          atomic.Int64
	blocks        atomic.Int64
	memory        atomic.Int64 // bytes used by live entries
	files         atomic.Int64 // open files of live entries
	maxFiles      atomic.Int64
	trimCursor    atomic.Uint32 // next shard for trimLive
	loading       atomic.Bool   // files may exist that are not indexed yet
	lastTimestamp atomic.Int64  // last result of nextTimestamp

	// pathLocks serialize renaming or removing a file together with the update of its record. They are acquired before
	// a shard lock and are held across system calls.
	pathLocks [64]sync.Mutex
	buffers   sync.Pool // of *[copyBufferSize]byte

	pending    pendingList
	purges     purgeRules
	diskErrors diskErrors
	background background
}

const copyBufferSize = 64 << 10

// maxShards is enough for the CPUs of a large machine.
const maxShards = 64

// keysPerShard is the minimum number of keys that justifies a separate shard.
const keysPerShard = 512

func newZone(o Options) *Zone {
	z := &Zone{path: o.Path, levels: slices.Clone(o.Levels), sys: osFileSystem{}, seed: rand.Uint64()}
	n := 1
	for n < maxShards && int64(n)*keysPerShard*2 <= o.maxKeys() {
		n *= 2
	}
	z.shards = make([]shard, n)
	for i := range z.shards {
		z.shards[i].init()
	}
	z.conf.Store(&o)
	z.loading.Store(true)
	z.pending.init()
	z.background.init()
	return z
}

// openFileLimit returns how many files a zone may keep open: an eighth of the process's limit, to leave descriptors for
// connections.
func openFileLimit() int64 {
	const maxOpen = 1024
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil || limit.Cur > 8*maxOpen {
		return maxOpen
	}
	return max(int64(limit.Cur/8), 8)
}

// locate returns a key's shard and hash.
func (z *Zone) locate(key *Key) (*shard, uint64) {
	h := mixHash(key.group(), z.seed)
	return &z.shards[h&uint64(len(z.shards)-1)], h
}

// lockPath acquires and returns the lock that guards a key's file against renames and removal.
func (z *Zone) lockPath(key *Key) *sync.Mutex {
	mu := &z.pathLocks[key[0]%byte(len(z.pathLocks))]
	mu.Lock()
	return mu
}

// Name returns the zone's name in the most recently applied configuration.
func (z *Zone) Name() string { return z.conf.Load().Name }

// Path returns the zone's directory.
func (z *Zone) Path() string { return z.path }

// Get returns the entry for key, or nil. The caller must release it. keyText guards against hash collisions, and now
// (Unix seconds) becomes the entry's last use time. Looking up a live entry does not allocate, and needs no system call
// if its body is in memory.
func (z *Zone) Get(key Key, keyText []byte, now int64) *Entry {
	s, hash := z.locate(&key)
	s.mu.Lock()
	i := s.find(&key, hash)
	if i == 0 {
		removals := s.removals
		s.mu.Unlock()
		if !z.loading.Load() {
			return nil
		}
		return z.open(openRequest{key: key, keyText: keyText, now: now, removals: removals})
	}
	rec := &s.records[i]
	s.touch(i, uint32(now))
	if rec.liveIndex == 0 {
		req := openRequest{key: key, keyText: keyText, now: now, removals: s.removals, fingerprint: rec.fingerprint}
		stored := rec.blocks != 0
		s.mu.Unlock()
		if !stored && !z.loading.Load() {
			return nil
		}
		return z.open(req)
	}
	e := s.live.entries[rec.liveIndex]
	if !bytes.Equal(e.keyText, keyText) {
		s.mu.Unlock()
		return nil
	}
	s.live.touch(e)
	e.retain()
	promote := false
	if at := e.body.hitsToPromote(); e.hits < at {
		e.hits++
		promote = e.hits == at && e.body.file != nil && e.body.length <= z.memoryBodyLimit()
	}
	s.mu.Unlock()
	if e.fileChanged() {
		return z.reopen(e, now)
	}
	if promote {
		return z.promote(e)
	}
	return e
}

// CountUse counts a use of a key that may not be stored yet, for proxy_cache_min_uses. It returns the number of uses
// since the key entered the index.
func (z *Zone) CountUse(key Key, now int64) int {
	z.evictIfIndexFull(&key)
	s, hash := z.locate(&key)
	s.mu.Lock()
	defer s.mu.Unlock()
	i := z.findOrInsert(s, &key, hash, uint32(now))
	s.touch(i, uint32(now))
	if r := &s.records[i]; r.uses < 1<<16-1 {
		r.uses++
	}
	return int(s.records[i].uses)
}

// findOrInsert returns the index of a key's record, creating the record if needed.
func (z *Zone) findOrInsert(s *shard, key *Key, hash uint64, now uint32) uint32 {
	i := s.find(key, hash)
	if i == 0 {
		i = s.insert(key, hash, now)
		s.grow(z.hash)
		z.keys.Add(1)
	}
	return i
}

func (z *Zone) hash(key *Key) uint64 {
	_, h := z.locate(key)
	return h
}

// dropRecord removes a record from the index. The caller must release the returned live entry, if any, after unlocking
// the shard.
func (z *Zone) dropRecord(s *shard, i uint32, hash uint64) *Entry {
	rec := &s.records[i]
	e := z.clearLive(s, rec)
	z.blocks.Add(-int64(rec.blocks))
	z.keys.Add(-1)
	s.removals++
	s.remove(i, hash)
	return e
}

// setFileSize updates the disk usage of a record and of the zone.
func (z *Zone) setFileSize(rec *record, size int64) {
	blocks := max(blocksOf(size), 1)
	z.blocks.Add(int64(blocks) - int64(rec.blocks))
	rec.blocks = blocks
}

// Delete removes an entry unless it has been replaced. The caller must still release it.
func (z *Zone) Delete(e *Entry) {
	_, _ = z.removeFile(e.key, e.fingerprint) // errors are logged
}

// Stats is a snapshot of a zone's sizes.
type Stats struct {
	Size    int64 // total file size in bytes
	MaxSize int64 // 0 means no limit
	Cold    bool  // the loader has not finished its first scan
	Keys    int64
	MaxKeys int64
	Memory  int64 // bytes used by live entries
	Files   int64 // open files
}

// Stats returns the zone's sizes.
func (z *Zone) Stats() Stats {
	o := z.conf.Load()
	return Stats{
		Size: z.blocks.Load() * blockSize, MaxSize: o.MaxSize, Cold: z.loading.Load(),
		Keys: z.keys.Load(), MaxKeys: o.maxKeys(), Memory: z.memory.Load(), Files: z.files.Load(),
	}
}

// Start applies a new configuration's settings to the zone. The first call also starts the background work. Errors are
// logged, and requests then bypass the cache.
func (z *Zone) Start(o Options) {
	if err := o.validate(); err != nil {
		return // Open has already rejected invalid options
	}
	z.conf.Store(&o)
	z.maxFiles.Store(openFileLimit())
	if err := z.sys.Mkdir(z.path); err != nil && !errors.Is(err, fs.ErrExist) {
		z.diskErrors.report(z, opWrite, err)
	}
	if o.TempPath != "" {
		if err := z.sys.MkdirAll(o.TempPath); err != nil {
			z.diskErrors.report(z, opWrite, err)
		}
	}
	z.background.start(z)
}

func unixNano() int64 { return time.Now().UnixNano() }

// nextTimestamp returns the time in Unix nanoseconds, strictly increasing even if the clock is set back. Purge rules
// rely on this order.
func (z *Zone) nextTimestamp() int64 {
	for {
		last := z.lastTimestamp.Load()
		now := max(unixNano(), last+1)
		if z.lastTimestamp.CompareAndSwap(last, now) {
			return now
		}
	}
}
