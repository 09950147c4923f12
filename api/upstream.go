package api

import (
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// upstreamObjects returns the upstreams with a zone in the requested block, http or stream.
func upstreamObjects(c *apiCall) objectsByName {
	c.catchUpWithLeader()
	out := objectsByName{}
	for _, u := range c.Balancer.Upstreams("") {
		if u.Config.Zone != "" && u.Config.Stream == c.isStreamEndpoint {
			out[u.Config.Name] = c.upstreamObjectOf(&u)
		}
	}
	return out
}

// upstreamKey returns the key of the upstream named in the path.
func (c *apiCall) upstreamKey() config.UpstreamKey {
	if c.isStreamEndpoint {
		return config.UpstreamKeyOf(config.InStream, c.pathParams[0])
	}
	return config.UpstreamKeyOf(config.InHTTP, c.pathParams[0])
}

// upstreamWithServerLines returns the upstream named in the URL path, with its server directives.
func (c *apiCall) upstreamWithServerLines() (*lb.UpstreamStatus, error) {
	c.catchUpWithLeader()
	u, ok := c.Balancer.UpstreamServers(c.upstreamKey())
	switch {
	case !ok:
		return nil, notFound("UpstreamNotFound", "upstream")
	case u.Config.Zone == "":
		return nil, errorf(http.StatusBadRequest, "UpstreamStatic", "upstream is static")
	}
	return &u, nil
}

// upstreamWithPeers returns the upstream named in the path, including the state of its peers.
func (c *apiCall) upstreamWithPeers() (*lb.UpstreamStatus, error) {
	if _, err := c.upstreamWithServerLines(); err != nil {
		return nil, err
	}
	if list := c.Balancer.Upstreams(c.upstreamKey()); len(list) > 0 {
		return &list[0], nil
	}
	return nil, notFound("UpstreamNotFound", "upstream")
}

func getUpstream(c *apiCall) (any, error) {
	u, err := c.upstreamWithPeers()
	if err != nil {
		return nil, err
	}
	return c.upstreamObjectOf(u), nil
}

func resetUpstreamCounters(c *apiCall) (any, error) {
	if _, err := c.upstreamWithServerLines(); err != nil {
		return nil, err
	}
	c.Balancer.ResetStatistics(c.upstreamKey())
	return nil, nil
}

func (c *apiCall) upstreamObjectOf(u *lb.UpstreamStatus) upstreamObject {
	out := upstreamObject{Peers: make([]any, 0, len(u.Pool.Peers)), Zombies: u.Pool.RemovedPeersInUse, Zone: u.Config.Zone}
	if !u.Config.Stream {
		out.Keepalive = &u.IdleConns
	}
	if n := u.Config.Queue.Length; n > 0 {
		out.Queue = &queueObject{Size: u.QueuedRequests, MaxSize: n, Overflows: u.Pool.QueueOverflows}
	}
	checks := servers.CheckCountsByAddr(c.Balancer.HealthCheckStatus(u.Config.Key()))
	now := time.Now()
	clock := wire.Now()
	timestamp := func(t int64) string { return admin.FormatTime(now.Add(time.Duration(t - clock))) }
	services := map[upstream.ServerID]string{}
	for i := range u.Servers {
		if s := u.Servers[i].DNSQuery.Service; s != "" {
			services[u.Servers[i].LineID(u.Config.Key())] = s
		}
	}
	for i := range u.Pool.Peers {
		p := &u.Pool.Peers[i]
		o := commonPeerFields{
			ID:       servers.PlusID(p.ID),
			Server:   p.Addr,
			Name:     p.ServerName,
			Service:  services[p.ServerLineID],
			Backup:   p.Backup,
			Weight:   p.Weight,
			State:    p.State.String(),
			Active:   p.ActiveRequests,
			MaxConns: p.MaxConns,
			Sent:     p.BytesSent,
			Received: p.BytesReceived,
			Fails:    p.Fails,
			Unavail:  p.TimesDisabled,
			Downtime: p.Downtime.Milliseconds(),
		}
		if p.State == upstream.StateEjected { // NGINX Plus clients do not recognize the state "ejected"
			o.State = upstream.StateUnhealthy.String()
		}
		if p.Requests > 0 {
			o.Selected = timestamp(p.LastPickedAt)
		}
		if p.DownSince != 0 {
			o.Downstart = timestamp(p.DownSince)
		}
		if n, checked := checks[p.Addr]; checked && n.Checks > 0 {
			o.HealthChecks = healthChecksObject{Checks: n.Checks, Fails: n.Fails, Unhealthy: n.Unhealthy, LastPassed: &n.Passed}
		}
		out.Peers = append(out.Peers, c.peerObjectOf(o, p))
	}
	return out
}

// peerObjectOf adds the http-specific or stream-specific fields to o.
func (c *apiCall) peerObjectOf(o commonPeerFields, p *upstream.PeerStatus) any {
	// A peer's timings are omitted (nil) until a request to it has succeeded. A timing below one millisecond is
	// reported as 0.
	ms := func(d time.Duration) *int64 {
		if d == 0 && p.Requests <= p.Fails {
			return nil
		}
		return new(d.Milliseconds())
	}
	header := ms(p.HeaderTime)
	response := ms(p.ResponseTime)
	if c.isStreamEndpoint {
		return streamPeerObject{o, p.Requests, ms(p.ConnectTime), ms(p.FirstByteTime), response}
	}
	peer := peerObject{commonPeerFields: o, Requests: p.Requests, Responses: c.responsesObjectOf(p.Responses), HeaderTime: header, ResponseTime: response}
	if c.apiVersion >= 9 {
		peer.Latencies = latencyHistogramObjectOf(&p.Outcomes)
	}
	return peer
}

func latencyHistogramObjectOf(c *outcome.Counts) *latencyHistogramObject {
	o := &latencyHistogramObject{Sum: c.TotalLatency().Milliseconds(), Buckets: map[string]uint64{}}
	for i, n := range c.Latencies {
		name := "inf"
		if i < len(outcome.LatencyBounds) {
			name = strconv.FormatInt(outcome.LatencyBounds[i].Milliseconds(), 10)
		}
		o.Count += n
		o.Buckets[name] = o.Count
	}
	return o
}

// readServersAndSetETag calls read, which reads an upstream's server list, and sets the response's ETag to that of the list that
// was read. It returns the Raft log index of the list's last change.
func (c *apiCall) readServersAndSetETag(read func() error) (index uint64, err error) {
	if c.admin == nil {
		return 0, read()
	}
	c.catchUpWithLeader()
	etag, index := c.admin.Servers.ReadUpstream(c.r.Context(), string(c.upstreamKey()), func() { err = read() })
	if err == nil {
		admin.SetETag(c.responseHeader, etag)
	}
	return index, err
}

func getServers(c *apiCall) (any, error) {
	var u *lb.UpstreamStatus
	_, err := c.readServersAndSetETag(func() (err error) {
		u, err = c.upstreamWithServerLines()
		if err == nil && hasResolvedServers(u) {
			u, err = c.upstreamWithPeers()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return serverObjectsOf(u), nil
}

// hasResolvedServers reports whether any server of u is a DNS name that resolves at runtime.
func hasResolvedServers(u *lb.UpstreamStatus) bool {
	return slices.ContainsFunc(u.Servers, func(s upstream.Server) bool { return s.DNSQuery != config.Question{} })
}

func getServer(c *apiCall) (any, error) {
	var o *serverObject
	_, err := c.readServersAndSetETag(func() (err error) {
		_, o, err = c.serverFromPath()
		return err
	})
	return o, err
}

// serverFromPath returns the server whose numeric ID is in the path.
func (c *apiCall) serverFromPath() (*lb.UpstreamStatus, *serverObject, error) {
	u, err := c.upstreamWithServerLines()
	if err != nil {
		return nil, nil, err
	}
	number, err := strconv.ParseUint(c.pathParams[1], 10, 64)
	if err != nil {
		return nil, nil, errorf(http.StatusBadRequest, "UpstreamBadServerId", "invalid server id")
	}
	return c.serverByID(u, number)
}

func (c *apiCall) serverByID(u *lb.UpstreamStatus, number uint64) (_ *lb.UpstreamStatus, _ *serverObject, err error) {
	if i, _ := findServerLine(u, number); i >= 0 {
		o := serverLineObject(u, i)
		return u, &o, nil
	}
	u, err = c.upstreamWithPeers()
	if err != nil {
		return nil, nil, err
	}
	if at := peerIndexByID(u, number); at >= 0 {
		if i, _ := findServerLine(u, servers.PlusID(u.Pool.Peers[at].ServerLineID)); i >= 0 {
			o := resolvedAddressObject(u, serverLineObject(u, i), &u.Pool.Peers[at])
			return u, &o, nil
		}
	}
	return nil, nil, notFound("UpstreamServerNotFound", "server with id "+strconv.FormatUint(number, 10))
}

// findServerLine returns the index and ID of the server line with the given numeric ID. The index is -1 if there is none.
func findServerLine(u *lb.UpstreamStatus, number uint64) (int, upstream.ServerID) {
	for i := range u.Servers {
		if id := u.Servers[i].LineID(u.Config.Key()); servers.PlusID(id) == number {
			return i, id
		}
	}
	return -1, 0
}

// serverObjectsOf returns the server lines of an upstream, each followed by its resolved addresses.
func serverObjectsOf(u *lb.UpstreamStatus) []serverObject {
	out := make([]serverObject, 0, len(u.Servers))
	children := map[upstream.ServerID][]*upstream.PeerStatus{}
	for i := range u.Pool.Peers {
		if p := &u.Pool.Peers[i]; p.ID != p.ServerLineID {
			children[p.ServerLineID] = append(children[p.ServerLineID], p)
		}
	}
	for i := range u.Servers {
		o := serverLineObject(u, i)
		out = append(out, o)
		if u.Servers[i].DNSQuery == (config.Question{}) {
			continue
		}
		for _, p := range children[u.Servers[i].LineID(u.Config.Key())] {
			out = append(out, resolvedAddressObject(u, o, p))
		}
	}
	return out
}

func serverObjectOf(line *config.ServerLine, id upstream.ServerID, stream bool) serverObject {
	seconds := func(d time.Duration) string { return strconv.Itoa(int(d/time.Second)) + "s" }
	o := serverObject{
		ID: servers.PlusID(id), Server: line.Address, Service: line.Service, Weight: line.Weight, MaxConns: line.MaxConns, MaxFails: line.MaxFails,
		FailTimeout: seconds(line.FailTimeout), SlowStart: seconds(line.SlowStart), Backup: line.Backup, Down: line.Down, draining: line.Drain,
	}
	if !stream {
		o.Route = &line.Route
		o.Drain = line.Drain
	}
	return o
}
