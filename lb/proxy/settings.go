package proxy

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/confine"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/internal/websocket"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/yield"
)

// fetchSettings is the compiled form of the config.ProxySettings for fetching responses. Locations that share the one share
// the other.
type fetchSettings struct {
	upstreamKindTraits
	upstreamKind config.UpstreamKind

	Method, ReplacementBody *variable.Template // proxy_method and proxy_set_body; if nil, the client's method or body is sent
	PassHeaders, PassBody   bool
	RequestBuffering        bool
	IgnoreClientAbort       bool
	webSocketCloseCode      uint16 // proxy_websocket_close_code; 0 is off

	ConnectTimeout, SendTimeout, ReadTimeout time.Duration

	NextUpstream        config.NextUpstreamConditions
	NextUpstreamTries   int
	NextUpstreamTimeout time.Duration

	evalBindAddrPerAttempt  bool // the local address (proxy_bind) is evaluated again for each upstream attempt
	allowUpstreamConditions []*variable.Template
	forwardsTEHeader        bool // forward the client's "TE: trailers"
	forwardsRequestTrailers bool // forward request trailers over HTTP/2

	requestHeaderSettings
	requestLineSuffix    []byte       // what follows the URI in the request line, such as " HTTP/1.1\r\n"
	isHTTP10             bool         // requests use HTTP/1.0, so the body length must be known in advance
	responseHeaderLimits http1.Limits // size limits for the upstream's response headers

	limitRate *variable.Template // proxy_limit_rate, or nil
}

// requestHeaderSettings holds the compiled proxy_set_header or fastcgi_param directives, or their equivalents.
type requestHeaderSettings struct {
	cgiParamSettings
	setHeaders      []setHeaderDirective
	strippedHeaders headerSet // request headers that are not forwarded
}

// CompileEnv holds the dependencies for compiling a location's proxy settings.
type CompileEnv struct {
	VarTable *variable.Table
	// FindFixedTarget finds the upstream of a proxy_pass without variables.
	FindFixedTarget func(p *config.ProxyPass) (*Target, error)
	// ResolveTarget finds the upstream of a proxy_pass with variables, per request.
	ResolveTarget ResolveFunc
	CertFiles     *tlsconfig.FileLoader // cache of certificate and key files; may be nil
	// ConfPrefix is the base directory for relative paths from variables.
	ConfPrefix string
	ShedIdle   func() bool       // closes idle connections when file descriptors run low; see connpool.DialProfile
	Listeners  *listen.SocketSet // used to close upstream connections in batches; may be nil
	// OwnListeners holds the configuration's listen addresses, for detecting proxy loops. It may be nil.
	OwnListeners *connpool.OwnListenerSet
	// WebSockets receives the open WebSockets, so that they can be closed. It may be nil.
	WebSockets *websocket.Set

	AllowedUnixSockets *confine.Dirs // the Unix sockets that may be dialed; nil allows all
	Host               host.Host
	Pacer              *yield.Pacer // may be nil

	shared sharedSettings
}

// New compiles the proxy settings of a location. Errors include the directive's position, like other configuration
// errors.
func New(conf *config.Location, env *CompileEnv) (*Handler, error) {
	c := compiler{varTable: env.VarTable}
	h := &Handler{responseRules: c.compileResponseRules(conf)}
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
func newFetcher(conf *config.Location, env *CompileEnv) (*Fetcher, error) {
	pass := conf.Proxy
	ps := conf.UpstreamSettings()
	h := &Fetcher{ownListeners: env.OwnListeners, webSockets: env.WebSockets, proto: traitsByKind[pass.Kind].newProtocol(ps)}
	c := compiler{varTable: env.VarTable}
	h.fetchSettings = env.shared.compileFetchSettings(&c, pass.Kind, ps)
	h.earlyHintsConditions = c.compileTemplates(conf.EarlyHints)
	h.clientMayChooseTarget = h.servesOnlyConnectMethod && pass.Vars
	h.checksEachPeer = len(h.allowUpstreamConditions) > 0 || h.clientMayChooseTarget || h.evalBindAddrPerAttempt
	h.bodyBuffering = request.NewBufferOptions(conf.Settings)
	if env.VarTable.AnyVariableUsed("request_body") {
		h.maxRequestBodyVarSize = conf.ClientBodyBufferSize
	}
	if pass.Vars {
		h.urlTemplate = c.compileTemplate(pass.URL)
		h.resolveTarget = env.ResolveTarget
	}
	if c.err != nil {
		return nil, c.err
	}
	var err error
	h.connSettings, err = newConnSettings(pass, ps, env)
	if err != nil {
		return nil, err
	}
	h.useTLS = pass.TLS
	if pass.Vars {
		return h, nil
	}
	h.proxyHost, h.proxyPort = proxyHostAndPort(pass)
	h.unixSocket = []byte(pass.Unix)
	if pass.HasURI {
		h.replacementURI = []byte(pass.URI)
		h.locationPrefix = []byte(pass.Prefix)
	}
	h.fixedTarget, err = env.FindFixedTarget(pass)
	if err != nil {
		return nil, err
	}
	return h, nil
}

// newFetchSettings compiles the settings for one kind of upstream, except for its headers or parameters.
func (c *compiler) newFetchSettings(kind config.UpstreamKind, ps *config.ProxySettings) *fetchSettings {
	s := &fetchSettings{upstreamKindTraits: traitsByKind[kind], upstreamKind: kind}
	s.allowUpstreamConditions = c.compileTemplates(ps.Allow)
	s.limitRate = c.compileOptional(ps.LimitRate)
	s.Method = c.compileOptional(ps.Method)
	s.ReplacementBody = c.compileOptional(ps.SetBody)
	s.forwardsTEHeader = s.upstreamKindTraits.forwardsTEHeader &&
		!slices.ContainsFunc(ps.SetHeaders, func(h config.SetHeader) bool { return ascii.EqualFold(h.Name, "TE") })
	s.PassHeaders = ps.PassHeaders
	s.PassBody = ps.PassBody
	s.IgnoreClientAbort = ps.IgnoreClientAbort
	s.webSocketCloseCode = ps.WebSocketCloseCode
	s.RequestBuffering = ps.RequestBuffering
	s.ConnectTimeout = ps.ConnectTimeout
	s.SendTimeout = ps.SendTimeout
	s.ReadTimeout = ps.ReadTimeout
	s.NextUpstream = ps.NextUpstream
	s.NextUpstreamTries = ps.NextUpstreamTries
	s.NextUpstreamTimeout = ps.NextUpstreamTimeout
	s.forwardsRequestTrailers = ps.PassTrailers
	s.evalBindAddrPerAttempt = ps.BindDynamic
	s.requestLineSuffix = []byte(" HTTP/1.1\r\n")
	if ps.HTTPVersion == config.HTTP10 {
		s.requestLineSuffix = []byte(" HTTP/1.0\r\n")
		s.isHTTP10 = true
	}
	size := config.Buffers{Number: 1, Size: ps.BufferSize}.TotalSize()
	s.responseHeaderLimits = http1.Limits{MaxStartLineSize: size, MaxFieldSize: size, MaxHeaderSize: size, AllowUnderscores: true, IgnoreInvalidHeaders: true}
	return s
}

// compiler compiles directive values and records the first error.
type compiler struct {
	varTable *variable.Table
	err      error
}

func (c *compiler) compileTemplate(t config.Text) *variable.Template {
	x, err := variable.Compile(c.varTable, t.Value)
	if err != nil && c.err == nil {
		c.err = t.Pos.Errorf("%v", err)
	}
	return x
}

func (c *compiler) compileTemplates(list []config.Text) (compiled []*variable.Template) {
	for _, t := range list {
		compiled = append(compiled, c.compileTemplate(t))
	}
	return compiled
}

// compileOptional is like compileTemplate but returns nil for an unset value.
func (c *compiler) compileOptional(t config.Text) *variable.Template {
	if t.IsZero() {
		return nil
	}
	return c.compileTemplate(t)
}

func (c *compiler) compileRegex(x *config.Regex) *variable.Regex {
	re, err := variable.CompileRegex(c.varTable, *x)
	if err != nil && c.err == nil {
		c.err = err
	}
	return re
}

// compileSetHeaders merges the proxy_set_header directives with their defaults. It returns the headers to set on the
// upstream request, and the client's headers to strip from it.
func (c *compiler) compileSetHeaders(ps *config.ProxySettings) (set []setHeaderDirective, strip headerSet) {
	list := []config.SetHeader{{Name: "Host", Value: config.Text{Value: "$proxy_host"}}}
	if ps.HTTPVersion == config.HTTP10 {
		list = append(list, config.SetHeader{Name: "Connection", Value: config.Text{Value: "close"}})
	}
	strip.wellKnownIDs = headersNotCopiedFromClient
	list = slices.DeleteFunc(list, func(def config.SetHeader) bool {
		return slices.ContainsFunc(ps.SetHeaders, func(s config.SetHeader) bool { return ascii.EqualFold(s.Name, def.Name) })
	})
	for _, s := range append(list, ps.SetHeaders...) {
		if s.Name == "" {
			continue
		}
		strip.add(s.Name)
		id := request.LookupHeaderID([]byte(s.Name))
		switch {
		case id == request.HeaderHost: // of several proxy_set_header directives for Host, the last one wins
			set = slices.DeleteFunc(set, func(f setHeaderDirective) bool { return f.id == id })
			s.Name = id.String()
		case s.Value.Value == "", id == request.HeaderContentLength, id == request.HeaderTransferEncoding:
			continue // skip empty values, and Content-Length and Transfer-Encoding, which proxy_set_header cannot set
		}
		f := setHeaderDirective{name: s.Name, id: id, namePrefix: []byte(s.Name + ": "), value: c.compileTemplate(s.Value)}
		if value, static := f.value.ConstantValue(); static && len(value) > 0 { // a constant value comes from the configuration, so it needs no sanitizing
			f.constantLine = append(append(slices.Clone(f.namePrefix), value...), "\r\n"...)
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
