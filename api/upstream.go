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

// numberOf makes a number of an id that programs keep whole which know floating-point numbers only. It is the same on every
// node, and after a restart.
func numberOf(id upstream.ServerID) uint64 { return uint64(id) >> 11 }

// upstreams are those of the block that is asked for.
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

// key is that of the upstream that the path names.
func (c *call) key() config.UpstreamKey {
	if c.stream {
		return config.KeyOf(config.InStream, c.names[0])
	}
	return config.KeyOf(config.InHTTP, c.names[0])
}

// named returns the lines of the upstream that the path names.
func (c *call) named() (*lb.UpstreamStatus, error) {
	c.catchUp()
	u, ok := c.Balancer.Lines(c.key())
	switch {
	case !ok:
		return nil, notFound("UpstreamNotFound", "upstream")
	case u.Config.Zone == "":
		return nil, fail(http.StatusBadRequest, "UpstreamStatic", "upstream is static")
	}
	return &u, nil
}

// whole returns the upstream with what its servers do.
func (c *call) whole() (*lb.UpstreamStatus, error) {
	if _, err := c.named(); err != nil {
		return nil, err
	}
	if list := c.Balancer.Upstreams(c.key()); len(list) > 0 {
		return &list[0], nil
	}
	return nil, notFound("UpstreamNotFound", "upstream")
}

func upstreamOf(c *call) (int, any, error) {
	u, err := c.whole()
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, c.upstream(u), nil
}

func resetUpstream(c *call) (int, any, error) {
	if _, err := c.named(); err != nil {
		return 0, nil, err
	}
	c.Balancer.ResetStatistics(c.key())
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
	for _, p := range c.Balancer.Checked(u.Config.Key()) {
		checks[p.Peer.Addr] = p.Counts
	}
	now, clock := time.Now(), wire.Now()
	at := func(t int64) string { return stamp(now.Add(time.Duration(t - clock))) }
	services := map[upstream.ServerID]string{}
	for i := range u.Servers {
		if s := u.Servers[i].Question.Service; s != "" {
			services[u.Servers[i].LineID(u.Config.Key())] = s
		}
	}
	for i := range u.Pool.Peers {
		p := &u.Pool.Peers[i]
		o := commonPeerObject{
			ID: numberOf(p.ID), Server: p.Addr, Name: p.Server, Service: services[p.Line], Backup: p.Backup, Weight: p.Weight, State: p.State.String(), Active: p.Active, MaxConns: p.MaxConns,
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

// peer adds what is told of a server by the kind of its upstream.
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
	l.Classes(func(bound time.Duration, upTo uint64) {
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
	etag, index := (*node).ReadUpstream(c.r.Context(), string(c.key()), func() { err = read() })
	if err == nil {
		control.SetETag(c.header, etag)
	}
	return index, err
}

func servers(c *call) (int, any, error) {
	var u *lb.UpstreamStatus
	_, err := c.readTagged(func() (err error) {
		if u, err = c.named(); err == nil && follows(u) {
			u, err = c.whole()
		}
		return err
	})
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, serversOf(u), nil
}

// follows reports whether names are among the lines of an upstream, which stand for other servers.
func follows(u *lb.UpstreamStatus) bool {
	return slices.ContainsFunc(u.Servers, func(s upstream.Server) bool { return s.Question != config.Question{} })
}

func server(c *call) (int, any, error) {
	var o *serverObject
	_, err := c.readTagged(func() (err error) {
		_, o, err = c.serverNamed()
		return err
	})
	return http.StatusOK, o, err
}

// serverNamed returns the server of the number in the path.
func (c *call) serverNamed() (*lb.UpstreamStatus, *serverObject, error) {
	u, err := c.named()
	if err != nil {
		return nil, nil, err
	}
	number, err := strconv.ParseUint(c.names[1], 10, 64)
	if err != nil {
		return nil, nil, fail(http.StatusBadRequest, "UpstreamBadServerId", "invalid server id")
	}
	return c.serverByID(u, number)
}

func (c *call) serverByID(u *lb.UpstreamStatus, number uint64) (_ *lb.UpstreamStatus, _ *serverObject, err error) {
	if i, _ := lineOf(u, number); i >= 0 {
		o := lineObject(u, i)
		return u, &o, nil
	}
	if u, err = c.whole(); err != nil {
		return nil, nil, err
	}
	if at := peerIndex(u, number); at >= 0 {
		if i, _ := lineOf(u, numberOf(u.Pool.Peers[at].Line)); i >= 0 {
			o := addressObject(u, lineObject(u, i), &u.Pool.Peers[at])
			return u, &o, nil
		}
	}
	return nil, nil, notFound("UpstreamServerNotFound", "server with id "+strconv.FormatUint(number, 10))
}

// lineOf finds the line with a number, and returns its place and its id; -1: there is none.
func lineOf(u *lb.UpstreamStatus, number uint64) (int, upstream.ServerID) {
	for i := range u.Servers {
		if id := u.Servers[i].LineID(u.Config.Key()); numberOf(id) == number {
			return i, id
		}
	}
	return -1, 0
}

// serversOf are the lines of an upstream, each followed by the addresses that its name led to.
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
		if !u.Servers[i].Written().Resolve {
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
		ID: numberOf(id), Server: line.Address, Service: line.Service, Weight: line.Weight, MaxConns: line.MaxConns, MaxFails: line.MaxFails,
		FailTimeout: seconds(line.FailTimeout), SlowStart: seconds(line.SlowStart), Backup: line.Backup, Down: line.Down, draining: line.Drain,
	}
	if !stream {
		o.Route, o.Drain = &line.Route, line.Drain
	}
	return o
}
