package api

import (
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/node/control"
)

// numericID shortens a server ID to 53 bits, so that clients that parse JSON numbers as floats keep it exact. It is the
// same on every node and across restarts.
func numericID(id upstream.ServerID) uint64 { return uint64(id) >> 11 }

// upstreams returns the upstreams with a zone in the requested block, http or stream.
func upstreams(c *call) collection {
	c.catchUp()
	out := collection{}
	for _, u := range c.Balancer.Upstreams("") {
		if u.Config.Zone != "" && u.Config.Stream == c.stream {
			out[u.Config.Name] = c.upstream(&u)
		}
	}
	return out
}

// upstreamKey returns the key of the upstream named in the path.
func (c *call) upstreamKey() config.UpstreamKey {
	if c.stream {
		return config.KeyOf(config.InStream, c.pathArgs[0])
	}
	return config.KeyOf(config.InHTTP, c.pathArgs[0])
}

// upstreamLines returns the server lines of the upstream named in the path.
func (c *call) upstreamLines() (*lb.UpstreamStatus, error) {
	c.catchUp()
	u, ok := c.Balancer.UpstreamServers(c.upstreamKey())
	switch {
	case !ok:
		return nil, notFound("UpstreamNotFound", "upstream")
	case u.Config.Zone == "":
		return nil, fail(http.StatusBadRequest, "UpstreamStatic", "upstream is static")
	}
	return &u, nil
}

// upstreamWithPeers returns the upstream named in the path, including the state of its peers.
func (c *call) upstreamWithPeers() (*lb.UpstreamStatus, error) {
	if _, err := c.upstreamLines(); err != nil {
		return nil, err
	}
	if list := c.Balancer.Upstreams(c.upstreamKey()); len(list) > 0 {
		return &list[0], nil
	}
	return nil, notFound("UpstreamNotFound", "upstream")
}

func upstreamOf(c *call) (int, any, error) {
	u, err := c.upstreamWithPeers()
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, c.upstream(u), nil
}

func resetUpstream(c *call) (int, any, error) {
	if _, err := c.upstreamLines(); err != nil {
		return 0, nil, err
	}
	c.Balancer.ResetStatistics(c.upstreamKey())
	return http.StatusNoContent, nil, nil
}

func (c *call) upstream(u *lb.UpstreamStatus) upstreamObject {
	out := upstreamObject{Peers: make([]any, 0, len(u.Pool.Peers)), Zombies: u.Pool.Zombies, Zone: u.Config.Zone}
	if !u.Config.Stream {
		out.Keepalive = &u.Idle
	}
	if n := u.Config.Queue.Length; n > 0 {
		out.Queue = &queueObject{Size: u.Queued, MaxSize: n, Overflows: u.Pool.Overflows}
	}
	checks := map[string]health.Counts{}
	for _, p := range c.Balancer.HealthCheckStatus(u.Config.Key()) {
		checks[p.Peer.Addr] = p.Counts
	}
	now, clock := time.Now(), wire.Now()
	at := func(t int64) string { return formatTime(now.Add(time.Duration(t - clock))) }
	services := map[upstream.ServerID]string{}
	for i := range u.Servers {
		if s := u.Servers[i].Query.Service; s != "" {
			services[u.Servers[i].LineID(u.Config.Key())] = s
		}
	}
	for i := range u.Pool.Peers {
		p := &u.Pool.Peers[i]
		o := commonPeerObject{
			ID: numericID(p.ID), Server: p.Addr, Name: p.Server, Service: services[p.Line], Backup: p.Backup, Weight: p.Weight, State: p.State.String(), Active: p.Active, MaxConns: p.MaxConns,
			Sent: p.Sent, Received: p.Received, Fails: p.Fails, Unavail: p.Unavail, Downtime: p.Downtime.Milliseconds(),
		}
		if p.Requests > 0 {
			o.Selected = at(p.Selected)
		}
		if p.Downstart != 0 {
			o.Downstart = at(p.Downstart)
		}
		if n, checked := checks[p.Addr]; checked && n.Checks > 0 {
			o.HealthChecks = checksObject{Checks: n.Checks, Fails: n.Fails, Unhealthy: n.Unhealthy, LastPassed: &n.Passed}
		}
		out.Peers = append(out.Peers, c.peer(o, p))
	}
	return out
}

// peer adds the http-specific or stream-specific fields to o.
func (c *call) peer(o commonPeerObject, p *upstream.PeerStatus) any {
	// A time is omitted until an attempt has succeeded; below a millisecond it is 0.
	ms := func(d time.Duration) *int64 {
		if d == 0 && p.Requests <= p.Fails {
			return nil
		}
		return new(d.Milliseconds())
	}
	header, response := ms(p.HeaderTime), ms(p.ResponseTime)
	if c.stream {
		return streamPeerObject{o, p.Requests, ms(p.ConnectTime), ms(p.FirstByte), response}
	}
	whole := peerObject{commonPeerObject: o, Requests: p.Requests, Responses: c.responses(p.Responses), HeaderTime: header, ResponseTime: response}
	if c.version >= 9 {
		whole.Latencies = latenciesOf(&p.Latencies)
	}
	return whole
}

func latenciesOf(l *upstream.Latencies) *latencyObject {
	o := &latencyObject{Sum: l.Sum.Milliseconds(), Buckets: map[string]uint64{}}
	l.EachBucket(func(bound time.Duration, upTo uint64) {
		name := "inf"
		if bound > 0 {
			name = strconv.FormatInt(bound.Milliseconds(), 10)
		}
		o.Count, o.Buckets[name] = upTo, upTo
	})
	return o
}

// readTagged calls read and sets the ETag of the servers that it saw. It returns the index of their last change.
func (c *call) readTagged(read func() error) (index uint64, err error) {
	node := c.node.Load()
	if node == nil {
		return 0, read()
	}
	c.catchUp()
	etag, index := (*node).ReadUpstream(c.r.Context(), string(c.upstreamKey()), func() { err = read() })
	if err == nil {
		control.SetETag(c.header, etag)
	}
	return index, err
}

func servers(c *call) (int, any, error) {
	var u *lb.UpstreamStatus
	_, err := c.readTagged(func() (err error) {
		if u, err = c.upstreamLines(); err == nil && hasResolvedServers(u) {
			u, err = c.upstreamWithPeers()
		}
		return err
	})
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, serversOf(u), nil
}

// hasResolvedServers reports whether any server of u is a DNS name that resolves at runtime.
func hasResolvedServers(u *lb.UpstreamStatus) bool {
	return slices.ContainsFunc(u.Servers, func(s upstream.Server) bool { return s.Query != config.Question{} })
}

func server(c *call) (int, any, error) {
	var o *serverObject
	_, err := c.readTagged(func() (err error) {
		_, o, err = c.serverFromPath()
		return err
	})
	return http.StatusOK, o, err
}

// serverFromPath returns the server whose numeric ID is in the path.
func (c *call) serverFromPath() (*lb.UpstreamStatus, *serverObject, error) {
	u, err := c.upstreamLines()
	if err != nil {
		return nil, nil, err
	}
	number, err := strconv.ParseUint(c.pathArgs[1], 10, 64)
	if err != nil {
		return nil, nil, fail(http.StatusBadRequest, "UpstreamBadServerId", "invalid server id")
	}
	return c.serverByID(u, number)
}

func (c *call) serverByID(u *lb.UpstreamStatus, number uint64) (_ *lb.UpstreamStatus, _ *serverObject, err error) {
	if i, _ := findLine(u, number); i >= 0 {
		o := lineObject(u, i)
		return u, &o, nil
	}
	if u, err = c.upstreamWithPeers(); err != nil {
		return nil, nil, err
	}
	if at := peerIndex(u, number); at >= 0 {
		if i, _ := findLine(u, numericID(u.Pool.Peers[at].Line)); i >= 0 {
			o := addressObject(u, lineObject(u, i), &u.Pool.Peers[at])
			return u, &o, nil
		}
	}
	return nil, nil, notFound("UpstreamServerNotFound", "server with id "+strconv.FormatUint(number, 10))
}

// findLine returns the index and ID of the server line with the given numeric ID. The index is -1 if there is none.
func findLine(u *lb.UpstreamStatus, number uint64) (int, upstream.ServerID) {
	for i := range u.Servers {
		if id := u.Servers[i].LineID(u.Config.Key()); numericID(id) == number {
			return i, id
		}
	}
	return -1, 0
}

// serversOf returns the server lines of an upstream, each followed by its resolved addresses.
func serversOf(u *lb.UpstreamStatus) []serverObject {
	out := make([]serverObject, 0, len(u.Servers))
	children := map[upstream.ServerID][]*upstream.PeerStatus{}
	for i := range u.Pool.Peers {
		if p := &u.Pool.Peers[i]; p.ID != p.Line {
			children[p.Line] = append(children[p.Line], p)
		}
	}
	for i := range u.Servers {
		o := lineObject(u, i)
		out = append(out, o)
		if !u.Servers[i].ConfigLine().Resolve {
			continue
		}
		for _, p := range children[u.Servers[i].LineID(u.Config.Key())] {
			out = append(out, addressObject(u, o, p))
		}
	}
	return out
}

func serverObjectOf(line *config.ServerLine, id upstream.ServerID, stream bool) serverObject {
	seconds := func(d time.Duration) string { return strconv.Itoa(int(d/time.Second)) + "s" }
	o := serverObject{
		ID: numericID(id), Server: line.Address, Service: line.Service, Weight: line.Weight, MaxConns: line.MaxConns, MaxFails: line.MaxFails,
		FailTimeout: seconds(line.FailTimeout), SlowStart: seconds(line.SlowStart), Backup: line.Backup, Down: line.Down, draining: line.Drain,
	}
	if !stream {
		o.Route, o.Drain = &line.Route, line.Drain
	}
	return o
}
