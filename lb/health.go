package lb

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/upstream"
)

// pendingCheck is a health_check directive whose location is compiled but whose check is not built yet.
type pendingCheck struct {
	conf     *config.HealthCheck
	location *config.Location
	upstream *upstreamState
	fetcher  *proxy.Fetcher // connects to the peers
	matcher  health.Matcher
}

// validateMatches compiles every match block, so that errors are reported even in unused ones.
func (c *compiler) validateMatches(h *config.HTTP) error {
	for _, m := range h.Matches {
		if _, err := health.NewMatch(c.g.table, m); err != nil {
			return err
		}
	}
	return nil
}

// collectHealthChecks records a location's health checks. They are built later, once all variables are known.
func (c *compiler) collectHealthChecks(l *site.Location, fetcher *proxy.Fetcher) error {
	for i := range l.Conf.HealthChecks {
		w := pendingCheck{conf: &l.Conf.HealthChecks[i], location: l.Conf, upstream: c.g.upstream(l.Conf.Proxy.Host), fetcher: fetcher}
		if w.conf.GRPC {
			w.matcher = health.GRPCMatcher{Status: w.conf.GRPCStatus}
		} else {
			var err error
			if w.matcher, err = health.NewMatch(c.g.table, w.conf.Match); err != nil {
				return err
			}
		}
		c.pendingChecks = append(c.pendingChecks, w)
	}
	return nil
}

// buildHealthPlans builds the collected health checks and groups them by upstream.
func (c *compiler) buildHealthPlans() error {
	plans := map[config.UpstreamKey]*health.Plan{}
	servers := map[*config.Location]*config.Server{}
	if len(c.pendingChecks) > 0 {
		for _, s := range c.g.conf.HTTP.Servers {
			mapLocationsToServer(servers, s, s.Locations)
		}
	}
	for i := range c.pendingChecks {
		w := &c.pendingChecks[i]
		check, err := w.build(c, servers[w.location])
		if err != nil {
			return w.conf.Pos.Errorf("%v", err)
		}
		name := w.upstream.upstream.Key()
		if plans[name] == nil {
			plans[name] = &health.Plan{Upstream: w.upstream.upstream}
		}
		plans[name].Checks = append(plans[name].Checks, check)
	}
	for _, name := range slices.Sorted(maps.Keys(plans)) {
		c.g.healthPlans = append(c.g.healthPlans, *plans[name])
	}
	return nil
}

// mapLocationsToServer records s as the server of each location, including nested ones.
func mapLocationsToServer(servers map[*config.Location]*config.Server, s *config.Server, list []*config.Location) {
	for _, l := range list {
		servers[l] = s
		mapLocationsToServer(servers, s, l.Locations)
	}
}

// build creates the check; s is the enclosing server.
func (w *pendingCheck) build(c *compiler, s *config.Server) (*health.Check, error) {
	h := w.conf
	method, uri := "GET", h.URI
	o := proxy.ProbeOptions{
		Headers:  [][2]string{{"User-Agent", "weir/" + c.b.options.Version + " (health check)"}},
		ReadBody: w.matcher.WantsBody(), KeepAlive: h.KeepaliveTime > 0,
	}
	switch {
	case h.GRPC:
		method, uri, o.Body = "POST", health.GRPCPath, health.GRPCBody(h.GRPCService)
		o.Headers = append(o.Headers, [2]string{"Content-Type", "application/grpc"}, [2]string{"TE", "trailers"})
	case h.KeepaliveTime == 0:
		o.Headers = append(o.Headers, [2]string{"Connection", "close"})
	}
	o.Request = w.probeRequest(s, method+" "+uri, o.Headers, c.g.Slots)
	p, err := w.fetcher.Probe(o)
	if err != nil {
		return nil, err
	}
	return &health.Check{
		Key: w.key(&o, p), Name: h.MatchName, Description: describeProbe(p.Header), Interval: h.Interval, Jitter: h.Jitter, Fails: h.Fails, Passes: h.Passes,
		Local: h.Local, Mandatory: h.Mandatory, Persistent: h.Persistent, Port: h.Port, KeepaliveTime: h.KeepaliveTime,
		Prober: &health.HTTPProber{Client: p, Slots: c.g.Slots, Matcher: w.matcher},
	}, nil
}

// probeRequest returns the synthetic request from which the probe is built, as if an unknown client had requested the
// location.
func (w *pendingCheck) probeRequest(s *config.Server, line string, fields [][2]string, slots int) *request.Request {
	conn, host := &client.Info{Start: time.Now()}, probeHost(s, string(w.upstream.upstream.Key()))
	if i := slices.IndexFunc(s.Listens, func(l config.Listen) bool { return l.SSL }); i >= 0 {
		conn.TLS = &cert.Info{}
		conn.Local = s.Listens[i].Addr
	} else {
		conn.Local = s.Listens[0].Addr
	}
	r := &request.Request{}
	r.Reset(conn, slots)
	r.Start, r.Version, r.ServerName, r.Host = conn.Start, request.HTTP11, []byte(firstName(s)), []byte(host)
	method, _, _ := strings.Cut(line, " ")
	r.Method.End = uint32(len(method))
	r.Target = request.Span{Off: r.Method.End + 1, End: uint32(len(line))}
	line += " HTTP/1.1"
	r.Line.End = uint32(len(line))
	r.Header.Reset([]byte(line + "\r\n"))
	r.MethodID = request.LookupMethodID([]byte(method))
	r.Header.AddString("Host", host)
	r.HostRaw = r.Header.Fields[0].Value
	r.HostName = r.HostRaw
	for _, f := range fields {
		r.Header.AddString(f[0], f[1])
	}
	r.Path, r.Args, r.HasArgs = http1.SplitTarget(r.URI())
	return r
}

// probeHost returns the Host header for probes: the server's first literal name, or else the upstream's name.
func probeHost(s *config.Server, upstream string) string {
	for _, n := range s.Names {
		if n.Kind == config.NameExact && n.Name != "" && n.Name != "_" || n.Kind == config.NameDot {
			return strings.TrimPrefix(n.Name, ".")
		}
	}
	return upstream
}

// describeProbe formats a probe's request line and host for the log.
func describeProbe(head []byte) string {
	line, rest, _ := strings.Cut(string(head), "\r\n")
	text := `request: "` + line + `"`
	for field := range strings.SplitSeq(rest, "\r\n") {
		if name, value, _ := strings.Cut(field, ": "); ascii.EqualFold(name, "Host") {
			return text + `, host: "` + value + `"`
		}
	}
	return text
}

// key identifies a check by all its settings. It ignores the position in the file and the current values of variables.
func (w *pendingCheck) key(o *proxy.ProbeOptions, p *proxy.Probe) string {
	var b strings.Builder
	h := w.conf
	bare := *h
	bare.Pos, bare.Match = config.Pos{}, nil
	fmt.Fprintf(&b, "%+v\n%s%s\n", bare, o.Request.Header.Buf, p.Key())
	for _, f := range w.location.UpstreamSettings().SetHeaders {
		fmt.Fprintf(&b, "field %q %q\n", f.Name, f.Value.Value)
	}
	m := h.Match
	if m == nil {
		return b.String()
	}
	if m.Status != nil {
		fmt.Fprintf(&b, "status %+v\n", *m.Status)
	}
	for _, t := range m.Headers {
		fmt.Fprintf(&b, "header %q %s %q", t.Name, t.Op, t.Value)
		if t.Regex != nil {
			fmt.Fprintf(&b, " %q", t.Regex.Pattern)
		}
		b.WriteByte('\n')
	}
	if m.Body != nil {
		fmt.Fprintf(&b, "body %v %q\n", m.Body.Not, m.Body.Regex.Pattern)
	}
	for _, r := range m.Require {
		fmt.Fprintf(&b, "require %q\n", r.Value)
	}
	return b.String()
}

// initialHealth returns the health status of servers that have no check result yet.
func initialHealth(u *config.Upstream) upstream.HealthStatus {
	if u.CheckFirst {
		return upstream.HealthChecking
	}
	return upstream.HealthUsable
}

// assumeHealthy marks all checked servers as healthy, for a generation in which no checks run.
func (g *generation) assumeHealthy() {
	for _, p := range g.healthPlans {
		var all []upstream.HealthUpdate
		for _, peer := range p.Upstream.Pool().Peers() {
			all = append(all, upstream.HealthUpdate{Peer: peer.PeerID(), Health: upstream.HealthUsable})
		}
		p.Upstream.SetHealth(all...)
	}
}

func newChecker(o *Options) *health.Checker {
	h := health.Options{Log: o.Log}
	if o.ClusterSync != nil {
		h.Report = o.ClusterSync.Report
	}
	return health.NewChecker(h)
}

// HealthCheckStatus returns the health check results for an upstream's servers in no particular order, or nil if there
// are none.
func (b *Balancer) HealthCheckStatus(name config.UpstreamKey) []health.PeerStatus {
	return b.checker.Status(name)
}
