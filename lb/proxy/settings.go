package proxy

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// fetchSettings holds a location's compiled proxy_* or grpc_* directives for fetching responses.
type fetchSettings struct {
	Method, SetBody       *variable.Template // nil to use the client's
	PassHeaders, PassBody bool
	RequestBuffering      bool
	IgnoreClientAbort     bool

	ConnectTimeout, SendTimeout, ReadTimeout time.Duration

	NextUpstream config.NextUpstream
	NextTries    int
	NextTimeout  time.Duration

	grpc               bool // grpc_pass
	tunnel             bool // tunnel_pass
	clientChosenTarget bool // tunnel_pass with variables
	bindPerAttempt     bool // the bind address is evaluated for each attempt
	allow              []*variable.Template
	passTE             bool // forward the client's "TE: trailers"
	requestTrailers    bool // forward request trailers over HTTP/2

	setHeaders    []setHeader
	strip         headerSet // request headers that are not forwarded
	versionLine   []byte    // " HTTP/1.1" and CRLF
	isHTTP10      bool      // the body length must be known in advance
	bodyBuffering request.BufferOptions
	copyLimit     int64 // see requestBody.copyLimit
	earlyHints    []*variable.Template
	limits        http1.Limits // for response headers

	limitRate *variable.Template // proxy_limit_rate, or nil

	url         *variable.Template // set if proxy_pass has variables
	uri, prefix []byte             // uri replaces the location's prefix in the path
}

// Env holds the dependencies for compiling a location's proxy settings.
type Env struct {
	Table *variable.Table
	// Target finds the upstream of a proxy_pass without variables.
	Target func(p *config.ProxyPass) (*Target, error)
	// Resolve finds the upstream of a proxy_pass with variables, per request.
	Resolve Resolve
	Files   *cert.Files // cache of loaded files; may be nil
	// ConfPrefix is the base directory for relative paths from variables.
	ConfPrefix string
	ShedIdle   func() bool // see connect.Profile
}

// New compiles the proxy settings of a location. Errors include the directive's position, like other configuration
// errors.
func New(conf *config.Location, env *Env) (*Handler, error) {
	c := compiler{table: env.Table}
	h := &Handler{responseRules: c.rules(conf)}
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

// newFetcher compiles the directives for fetching responses.
func newFetcher(conf *config.Location, env *Env) (*Fetcher, error) {
	pass, ps := conf.Proxy, conf.UpstreamSettings()
	h := &Fetcher{resolve: env.Resolve, proto: protocols()[ps.HTTPVersion]}
	h.copyFrom(conf)
	c := compiler{table: env.Table}
	if pass.Tunnel {
		h.proto = rawTunnelProtocol{}
	}
	for _, t := range ps.Allow {
		h.allow = append(h.allow, c.text(t))
	}
	h.limitRate = c.optional(ps.LimitRate)
	h.Method, h.SetBody = c.optional(ps.Method), c.optional(ps.SetBody)
	for _, t := range conf.EarlyHints {
		h.earlyHints = append(h.earlyHints, c.text(t))
	}
	h.setHeaders, h.strip = c.setHeaders(ps)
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
	if h.connSettings, err = newConnSettings(pass, ps, env); err != nil {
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

// copyFrom copies the settings that need no compilation.
func (s *fetchSettings) copyFrom(conf *config.Location) {
	ps := conf.UpstreamSettings()
	s.PassHeaders, s.PassBody = ps.PassHeaders, ps.PassBody
	s.IgnoreClientAbort, s.RequestBuffering = ps.IgnoreClientAbort, ps.RequestBuffering
	s.ConnectTimeout, s.SendTimeout, s.ReadTimeout = ps.ConnectTimeout, ps.SendTimeout, ps.ReadTimeout
	s.NextUpstream, s.NextTries, s.NextTimeout = ps.NextUpstream, ps.NextUpstreamTries, ps.NextUpstreamTimeout
	s.grpc, s.requestTrailers = conf.Proxy.GRPC, ps.PassTrailers
	s.tunnel, s.clientChosenTarget, s.bindPerAttempt = conf.Proxy.Tunnel, conf.Proxy.Tunnel && conf.Proxy.Vars, ps.BindDynamic
	s.versionLine = []byte(" HTTP/1.1\r\n")
	if ps.HTTPVersion == config.HTTP10 {
		s.versionLine, s.isHTTP10 = []byte(" HTTP/1.0\r\n"), true
	}
	s.bodyBuffering = request.NewBufferOptions(conf.Settings)
	size := int(ps.BufferSize)
	s.limits = http1.Limits{LineSize: size, FieldSize: size, TotalSize: size, AllowUnderscores: true, IgnoreInvalid: true}
}

// compiler compiles directive values and records the first error.
type compiler struct {
	table *variable.Table
	err   error
}

func (c *compiler) text(t config.Text) *variable.Template {
	x, err := variable.Compile(c.table, t.Value)
	if err != nil && c.err == nil {
		c.err = t.Pos.Errorf("%v", err)
	}
	return x
}

// optional is like text but returns nil for an unset value.
func (c *compiler) optional(t config.Text) *variable.Template {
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

// setHeaders merges proxy_set_header with its defaults. It also returns the client headers that must be removed as a
// result.
func (c *compiler) setHeaders(ps *config.ProxySettings) (set []setHeader, strip headerSet) {
	list := []config.SetHeader{{Name: "Host", Value: config.Text{Value: "$proxy_host"}}}
	if ps.HTTPVersion == config.HTTP10 {
		list = append(list, config.SetHeader{Name: "Connection", Value: config.Text{Value: "close"}})
	}
	strip.known = regeneratedHeaders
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
		id := request.LookupHeaderID([]byte(s.Name))
		switch {
		case id == request.HeaderHost: // the last one wins
			set = slices.DeleteFunc(set, func(f setHeader) bool { return f.id == id })
			s.Name = id.String()
		case s.Value.Value == "", id == request.HeaderContentLength, id == request.HeaderTransferEncoding:
			continue // the configuration cannot set framing headers
		}
		f := setHeader{name: s.Name, id: id, prefix: []byte(s.Name + ": "), value: c.text(s.Value)}
		if value, static := f.value.Static(); static && len(value) > 0 { // trusted text from the configuration
			f.line = append(append(slices.Clone(f.prefix), value...), "\r\n"...)
		}
		set = append(set, f)
	}
	return set, strip
}

// AddVariables registers $proxy_host and $proxy_port.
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
