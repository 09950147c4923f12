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
	// SliceRange is the Range header value for the part being fetched under the `slice` directive ($slice_range), or
	// nil.
	SliceRange []byte
}

// FetchOptions lets a cache change the upstream request.
type FetchOptions struct {
	// StripConditionalAndRange removes the client's conditional and Range headers. ConvertHeadToGet also changes HEAD to GET.
	StripConditionalAndRange, ConvertHeadToGet bool
	// IgnoreClientAbort continues the fetch if the client disconnects.
	IgnoreClientAbort bool
	// ETag and LastModified, if not nil, are sent upstream in conditional headers to revalidate a cached response.
	ETag, LastModified []byte
	Range              []byte // Range header to send, or nil
	IfRange            []byte // If-Range value, or nil; if set, it and Range are sent even if proxy_set_header overrides them
}

// FetchFailure is the reason why a Fetcher returned no response.
type FetchFailure uint8

// FetchFailure values.
const (
	FailureNone            FetchFailure = iota // success, or an error in the request itself
	FailureConnection                          // the connection failed or broke
	FailureTimeout                             // the upstream timed out
	FailureInvalidResponse                     // malformed response
)

// addCacheVars registers the $upstream_cache_… variables and $slice_range.
func addCacheVars(t *variable.Table) {
	addVar(t, "upstream_cache_status", func(r *Request) ([]byte, bool) {
		if r.Cache.Status == CacheNone {
			return nil, false
		}
		return r.arena.CommitScratch(append(r.arena.Scratch(), r.Cache.Status.String()...)), true
	})
	addVar(t, "upstream_cache_key", func(r *Request) ([]byte, bool) { return r.Cache.Key, r.Cache.Key != nil })
	addVar(t, "upstream_cache_age", func(r *Request) ([]byte, bool) {
		switch r.Cache.Status {
		case CacheHit, CacheStale, CacheUpdating:
			return r.formatInt(r.Cache.Age)
		}
		return r.UpstreamHeader.Get(HeaderAge)
	})
	addVar(t, "upstream_cache_etag", func(r *Request) ([]byte, bool) { return r.Cache.ETag, r.Cache.ETag != nil })
	addVar(t, "upstream_cache_last_modified", func(r *Request) ([]byte, bool) {
		return r.Cache.LastModified, r.Cache.LastModified != nil
	})
	addVar(t, "slice_range", func(r *Request) ([]byte, bool) { return r.Cache.SliceRange, r.Cache.SliceRange != nil })
}
