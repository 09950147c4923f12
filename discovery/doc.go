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
// [Resolver.Lookup] serves requests whose upstream is named by variables. Answers are cached for their TTL, or for
// `valid`, and are never served stale. Concurrent lookups of one name share a single resolution, which is canceled when
// its last caller leaves.
//
// [Resolver.Watch] keeps the servers of an upstream up to date. It re-resolves a name, or the SRV records of a service
// and their targets, whenever the cached records expire, and reports changes. On failure the previous answer stays in
// effect. Answers are sorted, deduplicated and capped, so that all watchers of a name get the same servers in the same
// order, regardless of the order in the response.
//
// A lookup queries A and AAAA records concurrently. Each query is sent over UDP, and retried over TCP if the response
// is truncated. The first name server is chosen round-robin. If it fails, refuses or times out, the next one is tried,
// in repeated rounds, until one answers or no caller is waiting. Packets that do not match the query (wrong ID, wrong
// name, garbage) are ignored, so that stray or spoofed packets cannot abort a lookup.
//
// resolver.go caches and shares lookups for requests. watch.go watches names for upstreams, using cache.go. lookup.go
// handles retries and timeouts, server.go orders the name servers, and stats.go keeps statistics. answer.go and srv.go
// parse responses. partial.go completes answers that a name server has cut without saying so, and unanswered.go keeps the
// servers of failed lookups. Of these, only exchange.go uses the network.
package discovery
