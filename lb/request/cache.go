package request

import "github.com/weir-lb/weir/lb/variable"

// CacheStatus is the result of a cache lookup ($upstream_cache_status).
type CacheStatus uint8

// Cache statuses, named as in nginx.
const (
	CacheNone        CacheStatus = iota // no cache lookup
	CacheMiss                           // no entry
	CacheBypass                         // skipped because of proxy_cache_bypass
	CacheExpired                        // the entry had expired and was fetched again
	CacheStale                          // an expired entry was served
	CacheUpdating                       // an expired entry was served while another request updates it
	CacheRevalidated                    // the entry had expired and the upstream revalidated it
	CacheHit
	NumCacheStatuses // add new statuses last: binary upgrades transfer counters by these numbers
)

var cacheStatusNames = [NumCacheStatuses]string{
	CacheNone: "", CacheMiss: "MISS", CacheBypass: "BYPASS", CacheExpired: "EXPIRED", CacheStale: "STALE",
	CacheUpdating: "UPDATING", CacheRevalidated: "REVALIDATED", CacheHit: "HIT",
}

// String returns the status as it appears in logs.
func (s CacheStatus) String() string { return cacheStatusNames[s] }

// CacheInfo is what the cache records about a request for use in variables.
type CacheInfo struct {
	Status CacheStatus
	Key    []byte // the evaluated cache key
	Age    int64  // age of the cached response, in seconds
	// ETag and LastModified are the validators of the cached response during revalidation.
	ETag, LastModified []byte
	// Slice is the Range value of the slice being fetched, or nil.
	Slice []byte
}

// FetchOptions lets a cache change the upstream request.
type FetchOptions struct {
	// FullResponse removes the client's conditional and Range headers. ConvertHead also changes HEAD to GET.
	FullResponse, ConvertHead bool
	// ETag and LastModified, if not nil, revalidate a cached response.
	ETag, LastModified []byte
	Range              []byte // Range header to send, or nil
	IfRange            []byte // validator that the range must match, even if proxy_set_header overrides Range, or nil
	// IgnoreClientAbort continues the fetch if the client disconnects.
	IgnoreClientAbort bool
}

// FetchFailure is the reason why a Fetcher returned no response.
type FetchFailure uint8

// FetchFailure values.
const (
	FailureNone    FetchFailure = iota // success, or an error in the request itself
	FailureError                       // the connection failed or broke
	FailureTimeout                     // the upstream timed out
	FailureInvalid                     // malformed response
)

// addCacheVars registers the $upstream_cache_… variables and $slice_range.
func addCacheVars(t *variable.Table) {
	addVar(t, "upstream_cache_status", func(r *Request) ([]byte, bool) {
		if r.Cache.Status == CacheNone {
			return nil, false
		}
		return r.arena.Commit(append(r.arena.Scratch(), r.Cache.Status.String()...)), true
	})
	addVar(t, "upstream_cache_key", func(r *Request) ([]byte, bool) { return r.Cache.Key, r.Cache.Key != nil })
	addVar(t, "upstream_cache_age", func(r *Request) ([]byte, bool) {
		switch r.Cache.Status {
		case CacheHit, CacheStale, CacheUpdating:
			return r.formatInt(r.Cache.Age)
		}
		return r.Upstream.Get(HeaderAge)
	})
	addVar(t, "upstream_cache_etag", func(r *Request) ([]byte, bool) { return r.Cache.ETag, r.Cache.ETag != nil })
	addVar(t, "upstream_cache_last_modified", func(r *Request) ([]byte, bool) {
		return r.Cache.LastModified, r.Cache.LastModified != nil
	})
	addVar(t, "slice_range", func(r *Request) ([]byte, bool) { return r.Cache.Slice, r.Cache.Slice != nil })
}
