package api

import (
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/statuszone"
)

// action does what a request asks for. It returns the status of success and what is to be told.
type action func(*call) (status int, answer any, err error)

// collection is a list of objects by their names.
type collection map[string]any

// endpoint is a path with what can be done there; nil: nothing.
type endpoint struct {
	path                     string // behind the version; a star stands for a name, two at the end for all that follows
	since                    int    // the version that it came with
	get, delete, post, patch action
	description              // of what is our own
}

// endpoints are all there are.
func endpoints() []endpoint {
	return []endpoint{
		{path: "", get: list("nginx", "processes", "connections", "slabs", "http", "stream", "resolvers", "ssl", "license", "workers")},
		{path: "nginx", get: shown(nginx)},
		{path: "processes", get: shown(func(*call) any { return processesObject{} }), delete: reset(func(*call) {})},
		{path: "connections", get: shown(func(c *call) any { return c.connections() }), delete: reset(resetConnections)},
		{path: "ssl", get: shown(func(c *call) any { return tlsOf(c.Balancer.Activity().TLS) }), delete: reset(func(c *call) { c.Balancer.Activity().TLS.Reset() })},
		{path: "license", since: 9, get: shown(license)},
		{path: "workers", since: 9, get: shown(func(c *call) any { return []workerObject{c.worker()} }), delete: reset(resetWorker)},
		{path: "workers/*", since: 9, get: worker, delete: reset(resetWorker)},
		{path: "slabs", get: all(slabs)},
		{path: "slabs/*", get: one(slabs, "SlabNotFound", "slab"), delete: resetOne(slabs, "SlabNotFound", "slab", func(*call, string) {})},
		{path: "resolvers", since: 5, get: all(resolvers)},
		{path: "resolvers/*", since: 5, get: one(resolvers, "ResolverZoneNotFound", "resolver zone"), delete: resetOne(resolvers, "ResolverZoneNotFound", "resolver zone",
			func(c *call, name string) { c.Resolver.ResetStatistics(name) })},
		{path: "http", get: list("requests", "server_zones", "location_zones", "caches", "limit_conns", "limit_reqs", "upstreams", "keyvals")},
		{path: "http/requests", get: shown(func(c *call) any { return c.requests() }), delete: reset(resetRequests)},
		{path: "http/server_zones", get: all(serverZones)},
		{path: "http/server_zones/*", get: one(serverZones, "ServerZoneNotFound", "server zone"), delete: resetOne(serverZones, "ServerZoneNotFound", "server zone",
			func(c *call, name string) { c.Balancer.Activity().ServerZones[name].Reset() })},
		{path: "http/location_zones", since: 5, get: all(locationZones)},
		{path: "http/location_zones/*", since: 5, get: one(locationZones, "LocationZoneNotFound", "location zone"), delete: resetOne(locationZones, "LocationZoneNotFound", "location zone",
			func(c *call, name string) { c.Balancer.Activity().LocationZones[name].Reset() })},
		{path: "http/caches", get: all(caches)},
		{path: "http/caches/*", get: one(caches, "CacheNotFound", "cache"), delete: resetOne(caches, "CacheNotFound", "cache",
			func(c *call, name string) { c.Balancer.Activity().Caches[name].ResetCounts() })},
		{path: "http/limit_conns", since: 6, get: all(limitConns)},
		{path: "http/limit_conns/*", since: 6, get: one(limitConns, "LimitConnNotFound", "limit_conn"), delete: resetOne(limitConns, "LimitConnNotFound", "limit_conn", resetLimit)},
		{path: "http/limit_reqs", since: 6, get: all(limitReqs)},
		{path: "http/limit_reqs/*", since: 6, get: one(limitReqs, "LimitReqNotFound", "limit_req"), delete: resetOne(limitReqs, "LimitReqNotFound", "limit_req", resetLimit)},
		{path: "http/keyvals", get: all(keyvals)},
		{path: "http/keyvals/*", get: pairs, post: addPairs, patch: editPair, delete: clearPairs},
		{path: "http/upstreams", get: all(upstreams)},
		{path: "http/upstreams/*", get: upstreamOf, delete: resetUpstream},
		{path: "http/upstreams/*/servers", get: servers, post: addServer},
		{path: "http/upstreams/*/servers/*", get: server, patch: editServer, delete: removeServer},
		{path: "stream", get: list("server_zones", "limit_conns", "upstreams", "keyvals", "zone_sync")},
		{path: "stream/zone_sync", get: zoneSync},
		{path: "stream/keyvals", get: all(keyvals)},
		{path: "stream/keyvals/*", get: pairs, post: addPairs, patch: editPair, delete: clearPairs},
		{path: "stream/server_zones", get: all(streamZones)},
		{path: "stream/server_zones/*", get: one(streamZones, "ServerZoneNotFound", "server zone"), delete: resetOne(streamZones, "ServerZoneNotFound", "server zone",
			func(c *call, name string) { c.Balancer.Activity().StreamZones[name].Reset() })},
		{path: "stream/limit_conns", since: 6, get: all(limitConns)},
		{path: "stream/limit_conns/*", since: 6, get: one(limitConns, "LimitConnNotFound", "limit_conn"), delete: resetOne(limitConns, "LimitConnNotFound", "limit_conn", resetLimit)},
		{path: "stream/upstreams", get: all(upstreams)},
		{path: "stream/upstreams/*", get: upstreamOf, delete: resetUpstream},
		{path: "stream/upstreams/*/servers", get: servers, post: addServer},
		{path: "stream/upstreams/*/servers/*", get: server, patch: editServer, delete: removeServer},
	}
}

// list answers with names.
func list(names ...string) action {
	return func(c *call) (int, any, error) {
		here := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return c.version < 5 && (name == "location_zones" || name == "resolvers") || c.version < 6 && (name == "limit_conns" || name == "limit_reqs") ||
				c.version < 9 && (name == "workers" || name == "license") || name == "stream" && !c.Balancer.Streams() ||
				name == "zone_sync" && !c.Balancer.HasZoneSync()
		})
		return http.StatusOK, here, nil
	}
}

// shown answers with an object.
func shown(object func(*call) any) action {
	return func(c *call) (int, any, error) { return http.StatusOK, object(c), nil }
}

// all answers with a collection.
func all(objects func(*call) collection) action {
	return func(c *call) (int, any, error) { return http.StatusOK, objects(c), nil }
}

// one answers with the object of the name in the path.
func one(objects func(*call) collection, code, what string) action {
	return func(c *call) (int, any, error) {
		o, found := objects(c)[c.names[0]]
		if !found {
			return 0, nil, notFound(code, what)
		}
		return http.StatusOK, o, nil
	}
}

// reset sets counters back.
func reset(do func(*call)) action {
	return func(c *call) (int, any, error) {
		do(c)
		return http.StatusNoContent, nil, nil
	}
}

func resetOne(objects func(*call) collection, code, what string, do func(c *call, name string)) action {
	return func(c *call) (int, any, error) {
		if _, found := objects(c)[c.names[0]]; !found {
			return 0, nil, notFound(code, what)
		}
		do(c, c.names[0])
		return http.StatusNoContent, nil, nil
	}
}

// build says whose API this is like, in the form by which clients know what there is: release 33 of NGINX Plus.
const build = "weir-r33"

const timeFormat = "2006-01-02T15:04:05.000Z"

func stamp(t time.Time) string { return t.UTC().Format(timeFormat) }

func nginx(c *call) any {
	a := c.Balancer.Activity()
	return nginxObject{
		Version: c.Version, Build: build, Address: localAddr(c.r), Generation: a.Generation, LoadTimestamp: stamp(a.Loaded), Timestamp: stamp(time.Now()),
		PID: os.Getpid(), ParentProcessID: max(os.Getppid(), 1),
	}
}

func (c *call) connections() connectionsObject {
	a := c.Balancer.Activity()
	return connectionsObject{Accepted: a.Accepted - c.reset.accepted.Load(), Active: a.Active - a.Idle, Idle: a.Idle}
}

func (c *call) requests() requestsObject {
	a := c.Balancer.Activity()
	return requestsObject{Total: a.Requests - c.reset.requests.Load(), Current: a.Busy}
}

func resetConnections(c *call) { c.reset.accepted.Store(c.Balancer.Activity().Accepted) }
func resetRequests(c *call)    { c.reset.requests.Store(c.Balancer.Activity().Requests) }

func resetWorker(c *call) {
	resetConnections(c)
	resetRequests(c)
}

// worker is the one process that serves.
func (c *call) worker() workerObject {
	w := workerObject{PID: os.Getpid(), Connections: c.connections()}
	w.HTTP.Requests = c.requests()
	return w
}

func worker(c *call) (int, any, error) {
	if c.names[0] != "0" {
		return 0, nil, notFound("WorkerNotFound", "worker")
	}
	return http.StatusOK, c.worker(), nil
}

// license is for tools that want to know when one ends: weir needs none.
func license(*call) any {
	return map[string]any{"active_till": int64(253402300799), "eval": false} // the end of 9999
}

func tlsOf(t *statuszone.TLS) tlsObject {
	o := tlsObject{
		SessionReuses: t.Of(statuszone.Resumed), NoCommonProtocol: t.Of(statuszone.NoCommonProtocol), NoCommonCipher: t.Of(statuszone.NoCommonCipher),
		HandshakeTimeout: t.Of(statuszone.TimedOut), PeerRejectedCert: t.Of(statuszone.PeerRejected),
		VerifyFailures: verifyFailuresObject{
			NoCert: t.Of(statuszone.NoCert), ExpiredCert: t.Of(statuszone.ExpiredCert), RevokedCert: t.Of(statuszone.RevokedCert), Other: t.Of(statuszone.OtherCert),
		},
	}
	o.Handshakes, o.HandshakesFailed = t.Handshakes()
	return o
}

func resolvers(c *call) collection {
	out := collection{}
	for name, z := range c.Resolver.Status() {
		var o resolverObject
		o.Requests.Name, o.Requests.SRV, o.Requests.Addr = z.Requests.Name, z.Requests.SRV, z.Requests.Addr
		r := &z.Responses
		o.Responses.NoError, o.Responses.FormErr, o.Responses.ServFail, o.Responses.NXDomain = r.NoError, r.FormatError, r.ServerFailure, r.NotFound
		o.Responses.NotImp, o.Responses.Refused, o.Responses.TimedOut, o.Responses.Unknown = r.Unimplemented, r.Refused, r.TimedOut, r.Unknown
		out[name] = o
	}
	return out
}
