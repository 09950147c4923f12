package lb

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/upstream"
)

// wantedCheck is a health_check line whose location has been compiled.
type wantedCheck struct {
	conf   *config.HealthCheck
	at     *config.Location
	pool   *upstreamState
	way    *proxy.Fetcher // to the peers
	answer health.Answer
}

// matches compiles every match block for its errors, which count also where no
// check uses it.
func (c *compiler) matches(h *config.HTTP) error {
	for _, m := range h.Matches {
		if _, err := health.NewMatch(c.g.table, m); err != nil {
			return err
		}
	}
	return nil
}

// checking notes the health checks of a location, which are made ready when
// everything that has variables is known.
func (c *compiler) checking(l *site.Location, way *proxy.Fetcher) error {
	for i := range l.Conf.HealthChecks {
		w := wantedCheck{conf: &l.Conf.HealthChecks[i], at: l.Conf, pool: c.g.upstream(l.Conf.Proxy.Host), way: way}
		if w.conf.GRPC {
			w.answer = health.GRPCAnswer{Status: w.conf.GRPCStatus}
		} else {
			var err error
			if w.answer, err = health.NewMatch(c.g.table, w.conf.Match); err != nil {
				return err
			}
		}
		c.wanted = append(c.wanted, w)
	}
	return nil
}

// checks makes the health checks ready, those of one upstream together.
func (c *compiler) checks() error {
	plans := map[config.UpstreamKey]*health.Plan{}
	servers := map[*config.Location]*config.Server{}
	if len(c.wanted) > 0 {
		for _, s := range c.g.conf.HTTP.Servers {
			noteServer(servers, s, s.Locations)
		}
	}
	for i := range c.wanted {
		w := &c.wanted[i]
		check, err := w.check(c, servers[w.at])
		if err != nil {
			return w.conf.Pos.Errorf("%v", err)
		}
		name := w.pool.upstream.Key()
		if plans[name] == nil {
			plans[name] = &health.Plan{Upstream: w.pool.upstream}
		}
		plans[name].Checks = append(plans[name].Checks, check)
	}
	for _, name := range slices.Sorted(maps.Keys(plans)) {
		c.g.plans = append(c.g.plans, *plans[name])
	}
	return nil
}

// noteServer notes the server of each location, those within others included.
func noteServer(servers map[*config.Location]*config.Server, s *config.Server, list []*config.Location) {
	for _, l := range list {
		servers[l] = s
		noteServer(servers, s, l.Locations)
	}
}

// check makes one health_check ready; s is the server that it stands in.
func (w *wantedCheck) check(c *compiler, s *config.Server) (*health.Check, error) {
	h := w.conf
	method, uri := "GET", h.URI
	o := proxy.ProbeOptions{
		Fields: [][2]string{{"User-Agent", "weir/" + c.b.options.Version + " (health check)"}},
		Looks:  w.answer.WantsBody(), Keep: h.KeepaliveTime > 0,
	}
	switch {
	case h.GRPC:
		method, uri, o.Body = "POST", health.GRPCPath, health.GRPCBody(h.GRPCService)
		o.Fields = append(o.Fields, [2]string{"Content-Type", "application/grpc"}, [2]string{"TE", "trailers"})
	case h.KeepaliveTime == 0:
		o.Fields = append(o.Fields, [2]string{"Connection", "close"})
	}
	o.Request = w.request(s, method+" "+uri, o.Fields, c.g.Slots)
	p, err := w.way.Probe(o)
	if err != nil {
		return nil, err
	}
	return &health.Check{
		Key: w.key(&o, p), Name: h.MatchName, Asked: askedBy(p.Head), Interval: h.Interval, Jitter: h.Jitter, Fails: h.Fails, Passes: h.Passes,
		Local: h.Local, Mandatory: h.Mandatory, Persistent: h.Persistent, Port: h.Port, KeepaliveTime: h.KeepaliveTime,
		Prober: &health.Question{Client: p, Slots: c.g.Slots, Answer: w.answer},
	}, nil
}

// request makes the request up of which the question is made: as if a client
// of the server asked its location, of which nothing is known.
func (w *wantedCheck) request(s *config.Server, line string, fields [][2]string, slots int) *request.Request {
	conn, host := &client.Info{Start: time.Now()}, hostOf(s, string(w.pool.upstream.Key()))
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
	r.Head.Reset([]byte(line + "\r\n"))
	r.Verb = request.VerbOf([]byte(method))
	r.Head.AddText("Host", host)
	r.HostRaw = r.Head.Fields[0].Value
	r.HostName = r.HostRaw
	for _, f := range fields {
		r.Head.AddText(f[0], f[1])
	}
	r.Path, r.Args, r.HasArgs = http1.SplitTarget(r.URI())
	return r
}

// hostOf is the name by which clients would ask for a server: the first one that
// is written in full, else that of the upstream.
func hostOf(s *config.Server, upstream string) string {
	for _, n := range s.Names {
		if n.Kind == config.NameExact && n.Name != "" && n.Name != "_" || n.Kind == config.NameDot {
			return strings.TrimPrefix(n.Name, ".")
		}
	}
	return upstream
}

// askedBy tells for the log what a check asks.
func askedBy(head []byte) string {
	line, rest, _ := strings.Cut(string(head), "\r\n")
	said := `request: "` + line + `"`
	for field := range strings.SplitSeq(rest, "\r\n") {
		if name, value, _ := strings.Cut(field, ": "); ascii.EqualFold(name, "Host") {
			return said + `, host: "` + value + `"`
		}
	}
	return said
}

// key tells checks apart by all that is written about them, but not by where,
// nor by what variables make of it now.
func (w *wantedCheck) key(o *proxy.ProbeOptions, p *proxy.Probe) string {
	var b strings.Builder
	h := w.conf
	bare := *h
	bare.Pos, bare.Match = config.Pos{}, nil
	fmt.Fprintf(&b, "%+v\n%s%s\n", bare, o.Request.Head.Buf, p.Key())
	for _, f := range w.at.Exchanges().SetHeaders {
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

// unjudged is what holds for servers of which no check has concluded anything.
func unjudged(u *config.Upstream) upstream.Verdict {
	if u.CheckFirst {
		return upstream.VerdictChecking
	}
	return upstream.VerdictUsable
}

// assumeHealthy lets all servers count as checked, where nobody checks them.
func (g *generation) assumeHealthy() {
	for _, p := range g.plans {
		var all []upstream.Judgement
		for _, peer := range p.Upstream.Pool().Peers() {
			all = append(all, upstream.Judgement{Peer: peer.PeerID(), Verdict: upstream.VerdictUsable})
		}
		p.Upstream.SetVerdicts(all...)
	}
}

// newChecker returns what checks the servers.
func newChecker(o *Options) *health.Checker {
	h := health.Options{Log: o.Log}
	if o.Outlet != nil {
		h.Report = o.Outlet.Report
	}
	return health.NewChecker(h)
}

// Checked returns what the health checks have found about the servers of an
// upstream, in no order; nil where there are none.
func (b *Balancer) Checked(name config.UpstreamKey) []health.PeerStatus {
	return b.checker.Status(name)
}
