package api

import (
	"os"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

// endpointHandler handles a request. It returns the response body, or nil if there is none.
type endpointHandler func(*apiCall) (any, error)

// objectsByName holds API objects by name.
type objectsByName map[string]any

// endpoint is an API path with a handler for each HTTP method. A nil handler means that the method is not supported.
type endpoint struct {
	path                     string // relative to the version prefix; {name} matches one segment
	minVersion               int    // first API version with this endpoint
	get, delete, post, patch endpointHandler
}

// nginxPlusEndpoints returns the routes of the NGINX Plus API.
func nginxPlusEndpoints() []endpoint {
	list := []endpoint{
		{path: "", get: nameListHandler("nginx", "processes", "connections", "slabs", "http", "stream", "resolvers", "ssl", "license", "workers")},
		{path: "nginx", get: getNginxInfo},
		{path: "processes", get: objectHandler(func(*apiCall) any { return processesObject{} }), delete: counterResetHandler(func(*apiCall) {})},
		{path: "connections", get: objectHandler(func(c *apiCall) any { return c.connectionCounts() }), delete: counterResetHandler(resetConnectionCount)},
		{
			path:   "ssl",
			get:    objectHandler(func(c *apiCall) any { return tlsStatsObjectOf(c.Balancer.ProcessStats().TLS) }),
			delete: counterResetHandler(func(c *apiCall) { c.Balancer.ProcessStats().TLS.Reset() }),
		},
		{path: "license", minVersion: 9, get: getLicense},
		{
			path:       "workers",
			minVersion: 9,
			get:        objectHandler(func(c *apiCall) any { return []workerObject{c.workerStatus()} }),
			delete:     counterResetHandler(resetWorkerCounters),
		},
		{
			path:       "workers/{id}",
			minVersion: 9,
			get:        requireWorkerIDZero(objectHandler(func(c *apiCall) any { return c.workerStatus() })),
			delete:     requireWorkerIDZero(counterResetHandler(resetWorkerCounters)),
		},
		{path: "http", get: nameListHandler("requests", "server_zones", "location_zones", "caches", "limit_conns", "limit_reqs", "upstreams", "keyvals")},
		{path: "http/requests", get: objectHandler(func(c *apiCall) any { return c.requestCounts() }), delete: counterResetHandler(resetRequestCount)},
		{path: "stream", get: nameListHandler("server_zones", "limit_conns", "upstreams", "keyvals", "zone_sync")},
		{path: "stream/zone_sync", get: getZoneSync},
	}
	for _, block := range []string{"http", "stream"} {
		list = append(list, []endpoint{
			{path: block + "/keyvals", get: collectionHandler(keyvalObjects)},
			{path: block + "/keyvals/{zone}", get: getKeyvalEntries, post: addKeyvalEntries, patch: editKeyvalEntry, delete: clearKeyvalEntries},
			{path: block + "/upstreams", get: collectionHandler(upstreamObjects)},
			{path: block + "/upstreams/{name}", get: getUpstream, delete: resetUpstreamCounters},
			{path: block + "/upstreams/{name}/servers", get: getServers, post: addServer},
			{path: block + "/upstreams/{name}/servers/{id}", get: getServer, patch: editServer, delete: removeServer},
		}...)
	}
	for _, z := range []zoneStatsEndpoint{
		{"slabs", 0, slabObjects, "SlabNotFound", "slab", func(*apiCall, string) {}},
		{"resolvers", 5, resolverObjects, "ResolverZoneNotFound", "resolver zone", func(c *apiCall, name string) { c.Resolver.ResetStatistics(name) }},
		{
			"http/server_zones",
			0,
			serverZoneObjects,
			"ServerZoneNotFound",
			"server zone",
			func(c *apiCall, name string) { c.Balancer.ProcessStats().ServerZones[name].Reset() },
		},
		{
			"http/location_zones",
			5,
			locationZoneObjects,
			"LocationZoneNotFound",
			"location zone",
			func(c *apiCall, name string) { c.Balancer.ProcessStats().LocationZones[name].Reset() },
		},
		{"http/caches", 0, cacheObjects, "CacheNotFound", "cache", func(c *apiCall, name string) { c.Balancer.ProcessStats().Caches[name].ResetCounts() }},
		{"http/limit_conns", 6, limitConnObjects, "LimitConnNotFound", "limit_conn", resetLimitCounters},
		{"http/limit_reqs", 6, limitReqObjects, "LimitReqNotFound", "limit_req", resetLimitCounters},
		{
			"stream/server_zones",
			0,
			streamZoneObjects,
			"ServerZoneNotFound",
			"server zone",
			func(c *apiCall, name string) { c.Balancer.ProcessStats().StreamZones[name].Reset() },
		},
		{"stream/limit_conns", 6, limitConnObjects, "LimitConnNotFound", "limit_conn", resetLimitCounters},
	} {
		list = append(list,
			endpoint{path: z.path, minVersion: z.minVersion, get: collectionHandler(z.listObjects)},
			endpoint{path: z.path + "/{name}", minVersion: z.minVersion, get: z.getZone, delete: z.resetZoneCounters})
	}
	return list
}

// zoneStatsEndpoint is a collection of named zones, whose counters can be read and reset.
type zoneStatsEndpoint struct {
	path          string
	minVersion    int
	listObjects   func(*apiCall) objectsByName
	notFoundCode  admin.ErrorCode
	displayName   string // used in "not found" errors
	resetCounters func(c *apiCall, name string)
}

func (z zoneStatsEndpoint) getZone(c *apiCall) (any, error) {
	if o, found := z.listObjects(c)[c.pathParams[0]]; found {
		return o, nil
	}
	return nil, notFound(z.notFoundCode, z.displayName)
}

func (z zoneStatsEndpoint) resetZoneCounters(c *apiCall) (any, error) {
	_, err := z.getZone(c)
	if err == nil {
		z.resetCounters(c, c.pathParams[0])
	}
	return nil, err
}

// nameListHandler returns a handler that responds with an index of endpoint names, omitting those that the requested
// API version or the configuration lacks.
func nameListHandler(names ...string) endpointHandler {
	return func(c *apiCall) (any, error) {
		supported := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return (c.apiVersion < 5 && (name == "location_zones" || name == "resolvers")) ||
				(c.apiVersion < 6 && (name == "limit_conns" || name == "limit_reqs")) ||
				(c.apiVersion < 9 && (name == "workers" || name == "license")) || (name == "stream" && !c.Balancer.HasStreamBlock()) ||
				(name == "zone_sync" && !c.Balancer.HasZoneSync())
		})
		return supported, nil
	}
}

// objectHandler returns a handler that responds with one object.
func objectHandler(object func(*apiCall) any) endpointHandler {
	return func(c *apiCall) (any, error) { return object(c), nil }
}

// collectionHandler returns a handler that responds with all objects, keyed by name.
func collectionHandler(objects func(*apiCall) objectsByName) endpointHandler {
	return func(c *apiCall) (any, error) { return objects(c), nil }
}

// counterResetHandler returns a handler that calls do to reset counters.
func counterResetHandler(do func(*apiCall)) endpointHandler {
	return func(c *apiCall) (any, error) {
		do(c)
		return nil, nil
	}
}

// nginxPlusBuildName is the build name that the API reports. Clients parse the "r33" to detect features, and so treat
// weir as NGINX Plus R33.
const nginxPlusBuildName = "weir-r33"

func getNginxInfo(c *apiCall) (any, error) {
	a := c.Balancer.ProcessStats()
	return nginxInfoObject{
		Version:         c.Version,
		Build:           nginxPlusBuildName,
		Address:         localAddr(c.r),
		Generation:      a.Generation,
		LoadTimestamp:   admin.FormatTime(a.ConfigLoadedAt),
		Timestamp:       admin.FormatTime(time.Now()),
		PID:             os.Getpid(),
		ParentProcessID: max(os.Getppid(), 1),
	}, nil
}

func (c *apiCall) connectionCounts() monitor.ConnectionCounts {
	a := c.Balancer.ProcessStats()
	return monitor.ConnectionCounts{Accepted: a.AcceptedConns - c.totalsAtLastStatsReset.accepted.Load(), Active: a.OpenConns - a.IdleConns, Idle: a.IdleConns}
}

func (c *apiCall) requestCounts() requestsObject {
	a := c.Balancer.ProcessStats()
	return requestsObject{Total: a.Requests - c.totalsAtLastStatsReset.requests.Load(), Current: a.RequestsInFlight}
}

func resetConnectionCount(c *apiCall) {
	c.totalsAtLastStatsReset.accepted.Store(c.Balancer.ProcessStats().AcceptedConns)
}
func resetRequestCount(c *apiCall) {
	c.totalsAtLastStatsReset.requests.Store(c.Balancer.ProcessStats().Requests)
}

func resetWorkerCounters(c *apiCall) {
	resetConnectionCount(c)
	resetRequestCount(c)
}

// workerStatus returns the API's worker object for this process, which it reports as the only nginx worker.
func (c *apiCall) workerStatus() workerObject {
	w := workerObject{PID: os.Getpid(), Connections: c.connectionCounts()}
	w.HTTP.Requests = c.requestCounts()
	return w
}

// requireWorkerIDZero returns a handler that runs do if the path has the ID of weir's only worker.
func requireWorkerIDZero(do endpointHandler) endpointHandler {
	return func(c *apiCall) (any, error) {
		if c.pathParams[0] != "0" {
			return nil, notFound("WorkerNotFound", "worker")
		}
		return do(c)
	}
}

// getLicense returns a license that never expires, for tools that monitor expiry. weir needs no license.
func getLicense(*apiCall) (any, error) {
	return map[string]any{"active_till": int64(253402300799), "eval": false}, nil // Unix time of the end of the year 9999
}

func tlsStatsObjectOf(t *statuszone.TLSCounters) tlsStatsObject {
	o := tlsStatsObject{
		SessionReuses:    t.OutcomeCount(statuszone.SessionResumed),
		NoCommonProtocol: t.OutcomeCount(statuszone.NoCommonProtocol),
		NoCommonCipher:   t.OutcomeCount(statuszone.NoCommonCipher),
		HandshakeTimeout: t.OutcomeCount(statuszone.TimedOut),
		PeerRejectedCert: t.OutcomeCount(statuszone.ServerCertRejected),
		VerifyFailures: verifyFailuresObject{
			NoCert:      t.OutcomeCount(statuszone.NoClientCert),
			ExpiredCert: t.OutcomeCount(statuszone.ExpiredCert),
			RevokedCert: t.OutcomeCount(statuszone.RevokedCert),
			Other:       t.OutcomeCount(statuszone.OtherCertError),
		},
	}
	o.Handshakes, o.HandshakesFailed = t.HandshakeCounts()
	return o
}

func resolverObjects(c *apiCall) objectsByName {
	out := objectsByName{}
	for name, z := range c.Resolver.Status() {
		var o resolverObject
		o.Requests.Name = z.Requests.Name
		o.Requests.SRV = z.Requests.SRV
		o.Requests.Addr = z.Requests.Addr
		r := &z.Responses
		o.Responses.NoError = r.NoError
		o.Responses.FormErr = r.FormatError
		o.Responses.ServFail = r.ServerFailure
		o.Responses.NXDomain = r.NotFound
		o.Responses.NotImp = r.Unimplemented
		o.Responses.Refused = r.Refused
		o.Responses.TimedOut = r.TimedOut
		o.Responses.Unknown = r.Unknown
		out[name] = o
	}
	return out
}
