// Package cache implements HTTP caching (RFC 9111 and nginx's proxy_cache). A Cache is a request.Fetcher that wraps
// another one, so it stores the upstream's response as received, before any per-client change.
//
//	handler.go          main flow: hit, stale, miss
//	cache.go            per-location settings and per-request lookup state
//	key.go              the cache key
//	partition.go        keeps the responses for hosts and users apart under the default key
//	partitioner.go      finds what a location tells its upstream about the host and the user
//	logins.go           finds the variables that come from a login
//	cachecontrol.go     Cache-Control parsing
//	cdncachecontrol.go  CDN-Cache-Control parsing
//	freshness.go        cacheability and freshness lifetime
//	usability.go        whether a stored response may be served
//	migrate.go          the entries of earlier releases
//	vary.go             variant selection by Vary
//	lock.go             cache lock: one fetch per key while other requests wait
//	fetch.go            fetching a response and storing it as it streams
//	revalidate.go       foreground and background revalidation
//	conditional.go      conditional and range requests
//	multipart.go        several ranges of a streamed body
//	readahead.go        finding the length of a streamed body, for a range
//	serve.go            serving a stored response
//	header.go           encoding of stored headers
//	head.go             storing responses to HEAD
//	slice.go            the slice directive
//	partial.go          storing, serving and completing partial responses
//	partset.go          assembling a full response from partial ones
//	purge.go            purge and invalidation
//	forceranges.go      proxy_force_ranges for uncached responses
//	filestore.go        proxy_store: responses saved as plain files
//	unstored.go         counts the responses that are not stored
//	zone.go             state that survives reloads: store, fetches, counters
//
// Package store handles storage and eviction.
package cache
