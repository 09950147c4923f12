package static

import (
	"bytes"
	"container/list"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// OpenFileCaches holds the caches of a configuration, one for each `open_file_cache` directive. The zero value is empty.
type OpenFileCaches struct {
	byDirective map[*config.OpenFileLimits]*openFileCache
	fdBudget    fdBudget
}

// fdBudget limits the descriptors that all caches keep open, so that a large max= leaves enough for connections.
type fdBudget struct {
	numOpen atomic.Int64
	limit   int64
}

// get returns the cache of a directive, or nil if limits is nil.
func (c *OpenFileCaches) get(limits *config.OpenFileLimits) *openFileCache {
	if limits == nil {
		return nil
	}
	if c.byDirective == nil {
		var files syscall.Rlimit
		_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // cannot fail
		c.byDirective = map[*config.OpenFileLimits]*openFileCache{}
		c.fdBudget.limit = int64(files.Cur / 4)
	}
	if c.byDirective[limits] == nil {
		shards := min(max(limits.Max/minEntriesPerShard, 1), maxShards)
		c.byDirective[limits] = &openFileCache{
			shards:             make([]cacheShard, shards),
			maxEntriesPerShard: limits.Max / shards,
			inactiveTimeout:    limits.Inactive,
			seed:               maphash.MakeSeed(),
			fdBudget:           &c.fdBudget,
		}
	}
	return c.byDirective[limits]
}

// Close closes all cached files.
func (c *OpenFileCaches) Close() {
	for _, cache := range c.byDirective {
		for i := range cache.shards {
			s := &cache.shards[i]
			s.mu.Lock()
			for s.lru.Len() > 0 {
				s.remove(s.lru.Back())
			}
			s.mu.Unlock()
		}
	}
}

// A cache is split into shards with their own lock and LRU list, so that requests for different files rarely contend.
const minEntriesPerShard, maxShards = 64, 32

// openFileCache caches descriptors, file attributes and lookup errors, but not content.
type openFileCache struct {
	shards             []cacheShard
	maxEntriesPerShard int // maximum number of entries in a shard
	inactiveTimeout    time.Duration
	seed               maphash.Seed
	fdBudget           *fdBudget
}

type cacheShard struct {
	mu     sync.Mutex
	byName map[string]*list.Element
	lru    list.List // of *cacheEntry, most recently used first
}

// cacheEntry is the cached result of opening one file. Only useCount, lastUsed and refs change after creation.
type cacheEntry struct {
	file    openFile // the file's attributes and descriptor; fd is -1 if only the attributes are cached
	err     error
	policy  symlinkPolicy // the symlink policy with which the file was opened
	created time.Time

	useCount int // how often the entry was used; it and lastUsed are guarded by the cacheShard's lock
	lastUsed time.Time

	refs     atomic.Int32 // reference count: one for the cache shard, plus one per request that reads the file
	fdBudget *fdBudget
}

func (e *cacheEntry) release() {
	if e.refs.Add(-1) == 0 && e.file.fd >= 0 {
		e.file.close()
		e.fdBudget.numOpen.Add(-1)
	}
}

// acquire returns the cached file and adds a reference, which keeps its descriptor open until the caller closes the
// file.
func (e *cacheEntry) acquire() (openFile, error) {
	file := e.file
	if e.err == nil {
		e.refs.Add(1)
		file.cachedEntry = e
	}
	return file, e.err
}

func (s *cacheShard) remove(element *list.Element) {
	e := s.lru.Remove(element).(*cacheEntry)
	delete(s.byName, string(e.file.name))
	e.release()
}

// open returns a file from the cache, or opens and caches it. Without needsContent, the result may lack a descriptor.
func (c *openFileCache) open(r *request.Request, name []byte, policy symlinkPolicy, settings *config.OpenFileCache, needsContent bool) (openFile, error) {
	s := &c.shards[maphash.Bytes(c.seed, name)%uint64(len(c.shards))]
	now := r.Start
	uses := 1
	s.mu.Lock()
	for last := s.lru.Back(); last != nil && now.Sub(last.Value.(*cacheEntry).lastUsed) > c.inactiveTimeout; last = s.lru.Back() {
		s.remove(last)
	}
	if element := s.byName[string(name)]; element != nil {
		e := element.Value.(*cacheEntry)
		e.useCount = e.useCount + 1
		e.lastUsed = now
		s.lru.MoveToFront(element)
		lacksContent := needsContent && e.err == nil && e.file.mode.IsRegular() && e.file.fd < 0
		uses = e.useCount
		if now.Sub(e.created) < settings.Valid && e.policy == policy && !lacksContent && (e.err == nil || settings.Errors) {
			defer s.mu.Unlock()
			return e.acquire()
		}
	}
	s.mu.Unlock()

	file, err := policy.open(r, name) // may wait for the disk, so the lock is not held
	e := &cacheEntry{file: file, err: err, policy: policy, created: now, useCount: uses, lastUsed: now, fdBudget: c.fdBudget}
	e.file.name = bytes.Clone(name)
	e.refs.Store(1)
	if file.fd >= 0 && uses >= settings.MinUses && c.fdBudget.numOpen.Load() < c.fdBudget.limit {
		c.fdBudget.numOpen.Add(1)
		file, _ = e.acquire()
	} else {
		e.file.fd = -1
		e.file.largeFile = nil
	}
	// Do not cache errors such as EMFILE, which are unrelated to the file.
	s.replace(e, err == nil || (settings.Errors && (isNotFound(err) || isForbidden(err))), c.maxEntriesPerShard)
	return file, err
}

// replace removes any cached entry for the same file name as e and then, if add is set, inserts e.
func (s *cacheShard) replace(e *cacheEntry, add bool, maxEntries int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.byName[string(e.file.name)]; old != nil {
		s.remove(old)
	}
	if !add {
		return
	}
	if s.byName == nil {
		s.byName = map[string]*list.Element{}
	}
	if s.lru.Len() >= maxEntries {
		s.remove(s.lru.Back())
	}
	s.byName[string(e.file.name)] = s.lru.PushFront(e)
}
