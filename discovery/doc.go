// Package discovery finds upstream servers at runtime. A [Provider] (provider.go) watches a name or a service and
// reports its servers. It knows nothing of the cluster.
//
// # Consul and Kubernetes
//
// [Registries] follows services in both. The services of a provider share one client (registryclient.go), which bounds the
// connections and the responses.
//
// consul.go queries one service, and consulacl.go decides whether instances are gone or only hidden from the token. A few
// services have a blocking query each. For more, consulcatalog.go watches their datacenter and tells them when to query.
//
// kubernetes.go follows the EndpointSlices of a namespace, and endpointslice.go selects a Service's endpoints. kuberneteswatch.go has
// the list and watch requests.
//
// Both pass endpoints to registry.go, which resolves host names (hostname.go), limits the rate of updates, and keeps the last
// good set after a failure.
//
// The Ingress controller uses the same client for any resource, as [KubernetesAPI], and gets its servers from [ServiceEndpoints].
//
// # DNS
//
// [Resolver] queries the name servers of a `resolver` directive. It is weir's only DNS client.
//
// [Resolver.Lookup] serves requests whose upstream is named by variables. Answers are never served stale. Concurrent lookups of one
// name share a single resolution, which is canceled when its last caller leaves.
//
// [Resolver.Watch] keeps the servers of an upstream up to date. It re-resolves a name, or the SRV records of a service
// and their targets, whenever the cached records expire, and reports changes. On failure the previous answer stays in
// effect. Answers are sorted, deduplicated and capped, so that all watchers of a name get the same servers in the same
// order, regardless of the order in the response.
//
// Both follow the same rules:
//
//  1. `valid` replaces the TTL of a positive answer, and caps that of a negative one (answer.go).
//  2. An answer is used when it arrives, after a moment's wait for those that were asked for with it (families.go, watch.go).
//  3. A retry does not end the attempt before it (lookup.go), and no answer replaces that of a later query (cache.go, lookupcache.go).
//  4. Only an answer changes the servers. A referral is none, and a truncated one removes none (answer.go).
//  5. A server that cannot be reached, or a reload, causes lookups whatever the TTL (recheck.go).
//
// Each attempt is sent over UDP, and again over TCP if the response is truncated. Packets that do not match the query (wrong ID, wrong
// name, garbage) are ignored, so that stray or spoofed packets cannot abort a lookup. Only exchange.go uses the network. server.go orders
// the name servers, limit.go bounds rates and sockets, and stats.go keeps statistics.
//
// A watch is an event loop, in watch.go:
//
//	cache.go       the answer to each question, and when it expires
//	window.go      sends the queries, a few at a time
//	update.go      turns the answers into an update; unanswered.go keeps the servers of those that are missing
//	refresh.go     the requests of other goroutines; freshness.go tells the cluster how current an update is
//	search.go      search domains
//	partial.go     completes answers that a name server has cut without saying so
//	rotation.go    detects answers that are a changing subset of the servers
package discovery
