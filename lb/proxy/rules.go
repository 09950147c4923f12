package proxy

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// responseRules holds a location's compiled proxy_* directives for delivering responses.
type responseRules struct {
	PassTrailers    bool
	Tunnel          bool // tunnel_pass
	InterceptErrors bool
	Buffering       bool

	hide      headerSet // response headers that are not forwarded
	ignore    uint64    // response headers that are not interpreted (proxy_ignore_headers)
	redirects []redirectRule
	cookies   cookieRules

	bufferMemory int // proxy_buffers in bytes
	maxTempFile  int64
	tempDir      string
}

// honors reports whether a response header is interpreted rather than ignored.
func (u *responseRules) honors(id request.HeaderID) bool { return u.ignore&(1<<id) == 0 }

// rules compiles the directives for delivering responses.
func (c *compiler) rules(conf *config.Location) responseRules {
	ps := conf.UpstreamSettings()
	return responseRules{
		PassTrailers: ps.PassTrailers, Tunnel: conf.Proxy.Tunnel, InterceptErrors: ps.InterceptErrors, Buffering: ps.Buffering,
		hide: hiddenHeaders(ps, conf.Proxy.GRPC), ignore: ignoredHeaders(conf),
		redirects: c.redirects(conf.Proxy, ps), cookies: c.cookieRules(ps),
		bufferMemory: int(ps.Buffers.Size) * int(ps.Buffers.Number),
		maxTempFile:  ps.MaxTempFileSize, tempDir: ps.TempPath.Path,
	}
}

// hiddenHeaders returns the response headers that are not forwarded to the client.
func hiddenHeaders(ps *config.ProxySettings, grpc bool) (hide headerSet) {
	if !grpc {
		hide.known |= request.NewHeaderSet(request.HeaderXPad)
	}
	for _, id := range []request.HeaderID{
		request.HeaderDate, request.HeaderServer, request.HeaderXAccelExpires,
		request.HeaderXAccelRedirect, request.HeaderXAccelLimitRate, request.HeaderXAccelBuffering, request.HeaderXAccelCharset,
	} {
		hide.known |= request.NewHeaderSet(id)
	}
	for _, name := range ps.HideHeaders {
		hide.add(name)
	}
	for _, name := range ps.PassFields {
		hide.remove(name)
	}
	return hide
}

func ignoredHeaders(conf *config.Location) (mask uint64) {
	for _, name := range conf.UpstreamSettings().IgnoreHeaders {
		mask |= 1 << request.LookupHeaderID([]byte(name))
	}
	if conf.Proxy.GRPC { // gRPC responses are never buffered
		mask |= 1 << request.HeaderXAccelBuffering
	}
	return mask &^ (1 << request.HeaderOther)
}

// redirects compiles proxy_redirect. The default rule maps the upstream's URL to the location.
func (c *compiler) redirects(pass *config.ProxyPass, ps *config.ProxySettings) (rules []redirectRule) {
	if ps.RedirectOff || pass.Tunnel {
		return nil
	}
	list := ps.Redirects
	if len(list) == 0 {
		list = []config.ProxyRedirect{{Default: true}}
	}
	for _, d := range list {
		if d.Default {
			if from, to, ok := defaultRedirect(pass); ok {
				rules = append(rules, redirectRule{from: c.text(from), to: c.text(to)})
			}
			continue
		}
		rule := redirectRule{to: c.text(d.To)}
		if d.Regex != nil {
			rule.regex = c.regex(d.Regex)
		} else {
			rule.from = c.text(d.From)
		}
		rules = append(rules, rule)
	}
	return rules
}

func defaultRedirect(pass *config.ProxyPass) (from, to config.Text, ok bool) {
	switch {
	case pass.Vars:
		return from, to, false
	case pass.HasURI:
		return config.Text{Value: pass.URL.Value}, config.Text{Value: pass.Prefix}, true
	}
	return config.Text{Value: pass.URL.Value + "/"}, config.Text{Value: "/"}, true
}
