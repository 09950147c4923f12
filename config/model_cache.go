package config

import (
	"io/fs"
	"time"
)

// CachePath is a proxy_cache_path: a directory of cached responses and the zone that indexes them.
type CachePath struct {
	Pos         Pos
	Path        string
	Levels      []int // name length of each subdirectory level below Path
	Zone        string
	Size        int64 // keys_zone size in bytes
	UseTempPath bool  // create files under proxy_temp_path first
	Inactive    time.Duration
	MaxSize     int64 // bytes; 0: unbounded
	MinFree     int64 // bytes; 0: the whole disk may be used
	Manager     CacheThrottle
	Loader      CacheThrottle
	Purger      CacheThrottle
	Purge       bool // purger=on
}

// CacheThrottle limits the rate of a cache's background work.
type CacheThrottle struct {
	Files            int
	Sleep, Threshold time.Duration
}

// CacheSettings holds the inherited proxy_cache* and related settings.
type CacheSettings struct {
	Zone        Text // proxy_cache; caching is off if zero
	Key         Text
	Valid       []CacheValid
	Methods     CacheMethods
	MinUses     int
	Bypass      []Text // bypass the cache if any value is neither empty nor "0"
	NoStore     []Text // proxy_no_cache; same condition: do not store the response
	Purge       []Text // same condition: remove the cached response
	UseStale    UseStale
	Background  bool
	Revalidate  bool
	Lock        bool
	LockTimeout time.Duration
	LockAge     time.Duration
	ConvertHead bool
	// MaxRangeOffset is the highest range start for which the whole response is fetched, or -1 for no limit.
	MaxRangeOffset int64
	ForceRanges    bool
	Slice          int64 // bytes; 0: none
	RFC            bool  // proxy_cache_rfc: follow RFC 9111 where nginx deviates from it
	// Heuristic caps the freshness lifetime derived from Last-Modified alone. Zero disables heuristic freshness.
	Heuristic time.Duration `fingerprint:"omitzero"`
	Store     Store
}

// CacheValid is the TTL for responses with a given status that specify no freshness lifetime themselves.
type CacheValid struct {
	Status int // 0: any
	Time   time.Duration
}

// CacheMethods is the set of methods in proxy_cache_methods. GET and HEAD are cacheable even if their bits are not set.
type CacheMethods uint16

// Values of proxy_cache_methods.
const (
	CacheGet CacheMethods = 1 << iota
	CacheHead
	CachePost
)

// UseStale is the set of conditions of proxy_cache_use_stale.
type UseStale uint16

// Conditions of proxy_cache_use_stale. An empty set is "off".
const (
	StaleError UseStale = 1 << iota
	StaleTimeout
	StaleInvalidHeader
	StaleUpdating
	StaleHTTP500
	StaleHTTP502
	StaleHTTP503
	StaleHTTP504
	StaleHTTP403
	StaleHTTP404
	StaleHTTP429
	StaleNonIdempotent
)

// Store holds proxy_store and proxy_store_access. If On is set and Path is zero, responses are stored under root or
// alias.
type Store struct {
	On     bool
	Path   Text
	Access fs.FileMode
}
