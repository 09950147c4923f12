package api

import (
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/statuszone"
)

// action handles a request. It returns the HTTP status and response body, or an error.
type action func(*call) (status int, resp any, err error)

// collection holds API objects by name.
type collection map[string]any

// endpoint is a path with an action for each method. A nil action means that the method is not supported.
type endpoint struct {
	path                     string // after the version; * matches one segment, a final ** the rest
	since                    int    // first API version that has it
	get, delete, post, patch action
	description              // only for weir's own endpoints
}

// endpoints returns the routes of the NGINX Plus API.
func endpoints() []endpoint {
	return []endpoint{
		{path: "", get: listNames("nginx", "processes", "connections", "slabs", "http", "stream", "resolvers", "ssl", "license", "workers")},
		{path: "nginx", get: getObject(nginx)},
		{path: "processes", get: getObject(func(*call) any { return processesObject{} }), delete: resetAction(func(*call) {})},
		{path: "connections", get: getObject(func(c *call) any { return c.connections() }), delete: resetAction(resetConnections)},
		{path: "ssl", get: getObject(func(c *call) any { return tlsOf(c.Balancer.Activity().TLS) }), delete: resetAction(func(c *call) { c.Balancer.Activity().TLS.Reset() })},
		{path: "license", since: 9, get: getObject(license)},
		{path: "workers", since: 9, get: getObject(func(c *call) any { return []workerObject{c.worker()} }), delete: resetAction(resetWorker)},
		{path: "workers/*", since: 9, get: worker, delete: resetAction(resetWorker)},
		{path: "slabs", get: getCollection(slabs)},
		{path: "slabs/*", get: getOne(slabs, "SlabNotFound", "slab"), delete: resetOne(slabs, "SlabNotFound", "slab", func(*call, string) {})},
		{path: "resolvers", since: 5, get: getCollection(resolvers)},
		{path: "resolvers/*", since: 5, get: getOne(resolvers, "ResolverZoneNotFound", "resolver zone"), delete: resetOne(resolvers, "ResolverZoneNotFound", "resolver zone",
			func(c *call, name string) { c.Resolver.ResetStatistics(name) })},
		{path: "http", get: listNames("requests", "server_zones", "location_zones", "caches", "limit_conns", "limit_reqs", "upstreams", "keyvals")},
		{path: "http/requests", get: getObject(func(c *call) any { return c.requests() }), delete: resetAction(resetRequests)},
		{path: "http/server_zones", get: getCollection(serverZones)},
		{path: "http/server_zones/*", get: getOne(serverZones, "ServerZoneNotFound", "server zone"), delete: resetOne(serverZones, "ServerZoneNotFound", "server zone",
			func(c *call, name string) { c.Balancer.Activity().ServerZones[name].Reset() })},
		{path: "http/location_zones", since: 5, get: getCollection(locationZones)},
		{path: "http/location_zones/*", since: 5, get: getOne(locationZones, "LocationZoneNotFound", "location zone"), delete: resetOne(locationZones, "LocationZoneNotFound", "location zone",
			func(c *call, name string) { c.Balancer.Activity().LocationZones[name].Reset() })},
		{path: "http/caches", get: getCollection(caches)},
		{path: "http/caches/*", get: getOne(caches, "CacheNotFound", "cache"), delete: resetOne(caches, "CacheNotFound", "cache",
			func(c *call, name string) { c.Balancer.Activity().Caches[name].ResetCounts() })},
		{path: "http/limit_conns", since: 6, get: getCollection(limitConns)},
		{path: "http/limit_conns/*", since: 6, get: getOne(limitConns, "LimitConnNotFound", "limit_conn"), delete: resetOne(limitConns, "LimitConnNotFound", "limit_conn", resetLimit)},
		{path: "http/limit_reqs", since: 6, get: getCollection(limitReqs)},
		{path: "http/limit_reqs/*", since: 6, get: getOne(limitReqs, "LimitReqNotFound", "limit_req"), delete: resetOne(limitReqs, "LimitReqNotFound", "limit_req", resetLimit)},
		{path: "http/keyvals", get: getCollection(keyvals)},
		{path: "http/keyvals/*", get: getEntries, post: addEntries, patch: editEntry, delete: clearEntries},
		{path: "http/upstreams", get: getCollection(upstreams)},
		{path: "http/upstreams/*", get: upstreamOf, delete: resetUpstream},
		{path: "http/upstreams/*/servers", get: servers, post: addServer},
		{path: "http/upstreams/*/servers/*", get: server, patch: editServer, delete: removeServer},
		{path: "stream", get: listNames("server_zones", "limit_conns", "upstreams", "keyvals", "zone_sync")},
		{path: "stream/zone_sync", get: zoneSync},
		{path: "stream/keyvals", get: getCollection(keyvals)},
		{path: "stream/keyvals/*", get: getEntries, post: addEntries, patch: editEntry, delete: clearEntries},
		{path: "stream/server_zones", get: getCollection(streamZones)},
		{path: "stream/server_zones/*", get: getOne(streamZones, "ServerZoneNotFound", "server zone"), delete: resetOne(streamZones, "ServerZoneNotFound", "server zone",
			func(c *call, name string) { c.Balancer.Activity().StreamZones[name].Reset() })},
		{path: "stream/limit_conns", since: 6, get: getCollection(limitConns)},
		{path: "stream/limit_conns/*", since: 6, get: getOne(limitConns, "LimitConnNotFound", "limit_conn"), delete: resetOne(limitConns, "LimitConnNotFound", "limit_conn", resetLimit)},
		{path: "stream/upstreams", get: getCollection(upstreams)},
		{path: "stream/upstreams/*", get: upstreamOf, delete: resetUpstream},
		{path: "stream/upstreams/*/servers", get: servers, post: addServer},
		{path: "stream/upstreams/*/servers/*", get: server, patch: editServer, delete: removeServer},
	}
}

// listNames returns an action that lists those names that the API version and configuration support.
func listNames(names ...string) action {
	return func(c *call) (int, any, error) {
		here := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return c.version < 5 && (name == "location_zones" || name == "resolvers") || c.version < 6 && (name == "limit_conns" || name == "limit_reqs") ||
				c.version < 9 && (name == "workers" || name == "license") || name == "stream" && !c.Balancer.HasStream() ||
				name == "zone_sync" && !c.Balancer.HasZoneSync()
		})
		return http.StatusOK, here, nil
	}
}

// getObject returns an action that responds with one object.
func getObject(object func(*call) any) action {
	return func(c *call) (int, any, error) { return http.StatusOK, object(c), nil }
}

// getCollection returns an action that responds with a whole collection.
func getCollection(objects func(*call) collection) action {
	return func(c *call) (int, any, error) { return http.StatusOK, objects(c), nil }
}

// getOne returns an action that responds with the collection's object named in the path.
func getOne(objects func(*call) collection, code, what string) action {
	return func(c *call) (int, any, error) {
		o, found := objects(c)[c.pathArgs[0]]
		if !found {
			return 0, nil, notFound(code, what)
		}
		return http.StatusOK, o, nil
	}
}

// resetAction returns an action that calls do to reset counters.
func resetAction(do func(*call)) action {
	return func(c *call) (int, any, error) {
		do(c)
		return http.StatusNoContent, nil, nil
	}
}

func resetOne(objects func(*call) collection, code, what string, do func(c *call, name string)) action {
	return func(c *call) (int, any, error) {
		if _, found := objects(c)[c.pathArgs[0]]; !found {
			return 0, nil, notFound(code, what)
		}
		do(c, c.pathArgs[0])
		return http.StatusNoContent, nil, nil
	}
}

// build is in the form that clients parse to detect features. It claims compatibility with NGINX Plus R33.
const build = "weir-r33"

const timeFormat = "2006-01-02T15:04:05.000Z"

func formatTime(t time.Time) string { return t.UTC().Format(timeFormat) }

func nginx(c *call) any {
	a := c.Balancer.Activity()
	return nginxObject{
		Version: c.Version, Build: build, Address: localAddr(c.r), Generation: a.Generation, LoadTimestamp: formatTime(a.Loaded), Timestamp: formatTime(time.Now()),
		PID: os.Getpid(), ParentProcessID: max(os.Getppid(), 1),
	}
}

func (c *call) connections() connectionsObject {
	a := c.Balancer.Activity()
	return connectionsObject{Accepted: a.Accepted - c.resetBase.accepted.Load(), Active: a.Active - a.Idle, Idle: a.Idle}
}

func (c *call) requests() requestsObject {
	a := c.Balancer.Activity()
	return requestsObject{Total: a.Requests - c.resetBase.requests.Load(), Current: a.Busy}
}

func resetConnections(c *call) { c.resetBase.accepted.Store(c.Balancer.Activity().Accepted) }
func resetRequests(c *call)    { c.resetBase.requests.Store(c.Balancer.Activity().Requests) }

func resetWorker(c *call) {
	resetConnections(c)
	resetRequests(c)
}

// worker describes this process as the only worker.
func (c *call) worker() workerObject {
	w := workerObject{PID: os.Getpid(), Connections: c.connections()}
	w.HTTP.Requests = c.requests()
	return w
}

func worker(c *call) (int, any, error) {
	if c.pathArgs[0] != "0" {
		return 0, nil, notFound("WorkerNotFound", "worker")
	}
	return http.StatusOK, c.worker(), nil
}

// license returns a license that never expires, for tools that monitor expiry. weir needs no license.
func license(*call) any {
	return map[string]any{"active_till": int64(253402300799), "eval": false} // the end of 9999
}

func tlsOf(t *statuszone.TLS) tlsObject {
	o := tlsObject{
		SessionReuses: t.Get(statuszone.Resumed), NoCommonProtocol: t.Get(statuszone.NoCommonProtocol), NoCommonCipher: t.Get(statuszone.NoCommonCipher),
		HandshakeTimeout: t.Get(statuszone.TimedOut), PeerRejectedCert: t.Get(statuszone.PeerRejected),
		VerifyFailures: verifyFailuresObject{
			NoCert: t.Get(statuszone.NoCert), ExpiredCert: t.Get(statuszone.ExpiredCert), RevokedCert: t.Get(statuszone.RevokedCert), Other: t.Get(statuszone.OtherCert),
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
