// Package cache implements HTTP caching (RFC 9111 and nginx's proxy_cache). A Cache is a request.Fetcher that wraps
// another one, so it stores the upstream's response as received, before any per-client change.
//
//	handler.go     main flow: hit, stale, miss
//	request.go     per-location settings and per-request lookup state
//	key.go         the cache key
//	control.go     Cache-Control parsing
//	targeted.go    CDN-Cache-Control parsing
//	fresh.go       cacheability and freshness lifetime
//	vary.go        variant selection by Vary
//	lock.go        cache lock: one fetch per key while other requests wait
//	fetch.go       fetching a response and storing it as it streams
//	revalidate.go  foreground and background revalidation
//	present.go     conditional and range requests
//	stored.go      serving a stored response
//	head.go        encoding of stored headers
//	slice.go       the slice directive
//	part.go        storing, serving and completing partial responses
//	parts.go       assembling a full response from partial ones
//	purge.go       purge and invalidation
//	force.go       proxy_force_ranges for uncached responses
//	filestore.go   proxy_store: responses saved as plain files
//	zone.go        state that survives reloads: store, fetches, counters
//
// Package store handles storage and eviction.
package cache
