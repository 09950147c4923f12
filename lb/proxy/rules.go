package proxy

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// responseRules holds a location's compiled proxy_* directives for delivering responses.
type responseRules struct {
	PassTrailers    bool
	UsesTunnelPass  bool // the location uses tunnel_pass
	InterceptErrors bool
	Buffering       bool

	hiddenHeaders     headerSet // response headers that are not forwarded
	ignoredHeaderMask uint64    // response headers that are not interpreted (proxy_ignore_headers)
	redirectRules     []redirectRule
	cookieRules       cookieRules

	maxBufferBytes  int // total size of proxy_buffers in bytes
	maxTempFileSize int64
	tempDir         string
}

// honorsHeader reports whether weir acts on an upstream response header, that is, whether proxy_ignore_headers does not
// list it.
func (u *responseRules) honorsHeader(id request.HeaderID) bool {
	return u.ignoredHeaderMask&(1<<id) == 0
}

// compileResponseRules compiles the directives for delivering responses.
func (c *compiler) compileResponseRules(conf *config.Location) responseRules {
	ps := conf.UpstreamSettings()
	k := traitsByKind[conf.Proxy.Kind]
	return responseRules{
		PassTrailers: ps.PassTrailers, UsesTunnelPass: k.servesOnlyConnectMethod, InterceptErrors: ps.InterceptErrors, Buffering: ps.Buffering,
		hiddenHeaders: hiddenHeaders(ps, k), ignoredHeaderMask: ignoredHeaders(ps, k),
		redirectRules: c.compileRedirects(conf.Proxy, ps), cookieRules: c.compileCookieRules(ps),
		maxBufferBytes:  ps.Buffers.TotalSize(),
		maxTempFileSize: ps.MaxTempFileSize, tempDir: ps.TempPath.Path,
	}
}

// hiddenHeaders returns the response headers that are not forwarded to the client.
func hiddenHeaders(ps *config.ProxySettings, k upstreamKindTraits) (hide headerSet) {
	hide.wellKnownIDs = k.hiddenHeaders
	for _, name := range ps.HideHeaders {
		hide.add(name)
	}
	for _, name := range ps.PassResponseHeaders {
		hide.remove(name)
	}
	return hide
}

func ignoredHeaders(ps *config.ProxySettings, k upstreamKindTraits) uint64 {
	mask := uint64(k.ignoredHeaders)
	for _, name := range ps.IgnoreHeaders {
		mask |= 1 << request.LookupHeaderID([]byte(name))
	}
	return mask &^ (1 << request.HeaderOther)
}

// compileRedirects compiles proxy_redirect. The default rule maps the upstream's URL to the location.
func (c *compiler) compileRedirects(pass *config.ProxyPass, ps *config.ProxySettings) (rules []redirectRule) {
	if ps.RedirectOff || pass.Kind != config.KindHTTP {
		return nil
	}
	list := ps.Redirects
	if len(list) == 0 {
		list = []config.ProxyRedirect{{Default: true}}
	}
	for _, d := range list {
		if d.Default {
			if from, to, ok := defaultRedirect(pass); ok {
				rules = append(rules, redirectRule{matchText: c.compileTemplate(from), replacement: c.compileTemplate(to)})
			}
			continue
		}
		rules = append(rules, c.compileRedirectRule(d.From, d.Regex, d.To))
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

// compileRedirectRule compiles one proxy_redirect rule, which replaces from with to. If regex is not nil, it is matched
// instead of from.
func (c *compiler) compileRedirectRule(from config.Text, regex *config.Regex, to config.Text) redirectRule {
	if regex != nil {
		return redirectRule{replacement: c.compileTemplate(to), regex: c.compileRegex(regex)}
	}
	return redirectRule{replacement: c.compileTemplate(to), matchText: c.compileTemplate(from)}
}
