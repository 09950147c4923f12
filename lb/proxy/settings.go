package proxy

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// settings are the proxy_* or grpc_* directives of a location that say how
// replies are fetched, made ready.
type settings struct {
	Method, SetBody       *variable.Text // nil: the client's own
	PassHeaders, PassBody bool
	RequestBuffering      bool
	IgnoreClientAbort     bool

	ConnectTimeout, SendTimeout, ReadTimeout time.Duration

	NextUpstream config.NextUpstream
	NextTries    int
	NextTimeout  time.Duration

	grpc            bool // grpc_pass
	tunnel          bool // tunnel_pass
	asked           bool // clients name the upstream themselves
	rebind          bool // the own address is chosen for each attempt
	allow           []*variable.Text
	passTE          bool // a client that takes trailers is announced as such
	requestTrailers bool // HTTP/2: trailers of the request go on to the peer

	set         []setField
	strip       fieldSet // fields of the request that are not passed on
	versionLine []byte   // " HTTP/1.1" and the line's end
	plainOld    bool     // HTTP/1.0: a body's length must be known
	keeping     request.Keeping
	copyLimit   int64 // see body.copyLimit
	earlyHints  []*variable.Text
	limits      http1.Limits // of reply heads

	limitRate *variable.Text // proxy_limit_rate; nil: none

	url         *variable.Text // of proxy_pass with variables
	uri, prefix []byte         // what replaces the location's part of the path
}

// Env is what the settings of a location need from outside.
type Env struct {
	Table *variable.Table
	// Target finds the upstream of a proxy_pass without variables.
	Target func(p *config.ProxyPass) (*Target, error)
	// Resolve finds that of one with variables, per request.
	Resolve Resolve
	Files   *cert.Files // what was read so far; nil: nothing is shared
	// ConfPrefix is the directory of relative names that variables give.
	ConfPrefix string
	Relieve    func() bool // of connect.Profile
}

// New compiles the proxy settings of a location. Errors name the directive's
// place, as configuration errors do.
func New(conf *config.Location, env *Env) (*Handler, error) {
	c := compiler{table: env.Table}
	h := &Handler{rules: c.rules(conf)}
	if c.err != nil {
		return nil, c.err
	}
	source, err := newFetcher(conf, env)
	if err != nil {
		return nil, err
	}
	h.Source = source
	return h, nil
}

// newFetcher compiles the way to the upstream.
func newFetcher(conf *config.Location, env *Env) (*Fetcher, error) {
	pass, ps := conf.Proxy, conf.Exchanges()
	h := &Fetcher{resolve: env.Resolve, via: protocols()[ps.HTTPVersion]}
	h.take(conf)
	c := compiler{table: env.Table}
	if pass.Tunnel {
		h.via = untouched{}
	}
	for _, t := range ps.Allow {
		h.allow = append(h.allow, c.text(t))
	}
	h.limitRate = c.optional(ps.LimitRate)
	h.Method, h.SetBody = c.optional(ps.Method), c.optional(ps.SetBody)
	for _, t := range conf.EarlyHints {
		h.earlyHints = append(h.earlyHints, c.text(t))
	}
	h.set, h.strip = c.setFields(ps)
	h.passTE = pass.GRPC && !slices.ContainsFunc(ps.SetHeaders, func(s config.SetHeader) bool { return ascii.EqualFold(s.Name, "TE") })
	if env.Table.Used("request_body") {
		h.copyLimit = conf.ClientBodyBufferSize
	}
	if pass.Vars {
		h.url = c.text(pass.URL)
	}
	if c.err != nil {
		return nil, c.err
	}
	var err error
	if h.reaching, err = wayTo(pass, ps, env); err != nil {
		return nil, err
	}
	if h.secure = pass.TLS; pass.Vars {
		return h, nil
	}
	h.host, h.port = hostPort(pass)
	if pass.HasURI {
		h.uri, h.prefix = []byte(pass.URI), []byte(pass.Prefix)
	}
	if h.target, err = env.Target(pass); err != nil {
		return nil, err
	}
	return h, nil
}

// take copies what needs no compiling.
func (s *settings) take(conf *config.Location) {
	ps := conf.Exchanges()
	s.PassHeaders, s.PassBody = ps.PassHeaders, ps.PassBody
	s.IgnoreClientAbort, s.RequestBuffering = ps.IgnoreClientAbort, ps.RequestBuffering
	s.ConnectTimeout, s.SendTimeout, s.ReadTimeout = ps.ConnectTimeout, ps.SendTimeout, ps.ReadTimeout
	s.NextUpstream, s.NextTries, s.NextTimeout = ps.NextUpstream, ps.NextUpstreamTries, ps.NextUpstreamTimeout
	s.grpc, s.requestTrailers = conf.Proxy.GRPC, ps.PassTrailers
	s.tunnel, s.asked, s.rebind = conf.Proxy.Tunnel, conf.Proxy.Tunnel && conf.Proxy.Vars, ps.BindDynamic
	s.versionLine = []byte(" HTTP/1.1\r\n")
	if ps.HTTPVersion == config.HTTP10 {
		s.versionLine, s.plainOld = []byte(" HTTP/1.0\r\n"), true
	}
	s.keeping = request.NewKeeping(conf.Settings)
	size := int(ps.BufferSize)
	s.limits = http1.Limits{LineSize: size, FieldSize: size, TotalSize: size, Underscores: true, IgnoreInvalid: true}
}

// compiler compiles texts and keeps the first error.
type compiler struct {
	table *variable.Table
	err   error
}

func (c *compiler) text(t config.Text) *variable.Text {
	x, err := variable.Compile(c.table, t.Value)
	if err != nil && c.err == nil {
		c.err = t.Pos.Errorf("%v", err)
	}
	return x
}

// optional returns nil for a text that was not written.
func (c *compiler) optional(t config.Text) *variable.Text {
	if t.IsZero() {
		return nil
	}
	return c.text(t)
}

func (c *compiler) regex(x *config.Regex) *variable.Regex {
	re, err := variable.CompileRegex(c.table, *x)
	if err != nil && c.err == nil {
		c.err = err
	}
	return re
}

// setFields merges proxy_set_header with its defaults and tells which of the
// client's fields must stay behind for them.
func (c *compiler) setFields(ps *config.ProxySettings) (set []setField, strip fieldSet) {
	list := []config.SetHeader{{Name: "Host", Value: config.Text{Value: "$proxy_host"}}}
	if ps.HTTPVersion == config.HTTP10 {
		list = append(list, config.SetHeader{Name: "Connection", Value: config.Text{Value: "close"}})
	}
	strip.known = ownFields
	for i := range list {
		for _, s := range ps.SetHeaders {
			if request.EqualFold([]byte(s.Name), []byte(list[i].Name)) {
				list[i].Name = ""
			}
		}
	}
	for _, s := range append(list, ps.SetHeaders...) {
		if s.Name == "" {
			continue
		}
		strip.add(s.Name)
		id := request.Known([]byte(s.Name))
		switch {
		case id == request.FieldHost: // the last one wins
			set = slices.DeleteFunc(set, func(f setField) bool { return f.id == id })
			s.Name = id.String()
		case s.Value.Value == "", id == request.FieldContentLength, id == request.FieldTransferEncoding:
			continue // framing is never the operator's to set
		}
		f := setField{name: s.Name, id: id, lead: []byte(s.Name + ": "), value: c.text(s.Value)}
		if value, static := f.value.Static(); static && len(value) > 0 { // the operator's own text
			f.line = append(append(slices.Clone(f.lead), value...), "\r\n"...)
		}
		set = append(set, f)
	}
	return set, strip
}

// AddVariables puts the variables of this package into a table.
func AddVariables(t *variable.Table) {
	t.Add(variable.Variable{Name: "proxy_host", Get: func(s variable.Source) ([]byte, bool) {
		r := s.(*request.Request)
		return r.ProxyHost, r.ProxyHost != nil
	}})
	t.Add(variable.Variable{Name: "proxy_port", Get: func(s variable.Source) ([]byte, bool) {
		r := s.(*request.Request)
		return r.ProxyPort, r.ProxyPort != nil
	}})
}
