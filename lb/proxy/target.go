package proxy

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/request"
)

// ResolveFunc finds the upstream that a request's variables name: an upstream block, or else the addresses of a host. On
// failure it logs the reason and returns a non-zero HTTP status.
type ResolveFunc func(r *request.Request, host string, port uint16) (target *Target, status int)

// findTarget sets the request's upstream and connection profile. On failure it returns a non-zero HTTP status.
func (x *upstreamFetch) findTarget() int {
	h := x.fetcher
	target := x.fetcher.fixedTarget
	secure := x.fetcher.useTLS
	if h.urlTemplate == nil {
		x.r.ProxyHost = h.proxyHost
		x.r.ProxyPort = h.proxyPort
	} else {
		u, err := h.parseURL(h.urlTemplate.Value(x.r))
		if err != nil {
			x.r.Logf(errorlog.Error, "%v", err)
			return 500
		}
		secure = u.tls
		x.uriFromVariables = u.uri
		x.r.ProxyHost = u.host
		x.r.ProxyPort = []byte(strconv.Itoa(int(u.port)))
		var status int
		target, status = h.resolveTarget(x.r, string(u.hostname), u.port)
		if status != 0 {
			return status
		}
	}
	x.Target = &target.UpstreamTarget
	x.sticky = target.Sticky
	if x.sticky != nil {
		x.countUseUntilPick(target)
	}
	x.canaryRelease = target.CanaryRelease.Load()
	x.useTLS = secure
	var err error
	x.connProfile, err = h.connSettings.Profile(x.r, secure)
	if err != nil {
		x.r.Logf(errorlog.Error, "%v", err)
		return 500
	}
	return 0
}

// SetProxyHost sets $proxy_host and $proxy_port before Fetch, for cache keys that use them. If the variables yield no
// valid URL, they stay unset and Fetch reports the error.
func (h *Fetcher) SetProxyHost(r *request.Request) {
	r.ProxyHost = h.proxyHost
	r.ProxyPort = h.proxyPort
	if h.urlTemplate == nil {
		return
	}
	if u, err := h.parseURL(h.urlTemplate.Value(r)); err == nil {
		r.ProxyHost = u.host
		r.ProxyPort = []byte(strconv.Itoa(int(u.port)))
	}
}

// dynamicURL is the parsed value of a proxy_pass with variables.
type dynamicURL struct {
	tls      bool
	host     []byte // the host, including the port if one was given
	hostname []byte // the host without the port, or "unix:/path" for a socket
	port     uint16
	uri      []byte // nil if the URL has no URI part
}

// parseURL parses the evaluated target of proxy_pass, or of a similar directive such as fastcgi_pass, by that
// directive's rules.
func (h *Fetcher) parseURL(raw []byte) (dynamicURL, error) {
	if h.upstreamKind != config.KindHTTP {
		return parseAddress(h.upstreamKind, raw)
	}
	return parseURL(raw)
}

func parseURL(raw []byte) (u dynamicURL, err error) {
	rest, ok := bytes.CutPrefix(raw, []byte("http://"))
	u.port = 80
	if !ok {
		rest, ok = bytes.CutPrefix(raw, []byte("https://"))
		if !ok {
			return u, fmt.Errorf("invalid URL prefix in %q", raw)
		}
		u.tls = true
		u.port = 443
	}
	return u, u.parseAfterScheme(raw, rest)
}

// parseAddress is parseURL for upstream kinds that take an address rather than a URL: the scheme is optional, no URI is
// allowed and there is no default port.
func parseAddress(k config.UpstreamKind, raw []byte) (u dynamicURL, err error) {
	rest := raw
	if k.SupportsTLS() {
		rest, u.tls = bytes.CutPrefix(raw, []byte(k.Scheme(true)))
		if !u.tls {
			rest = bytes.TrimPrefix(raw, []byte(k.Scheme(false)))
		}
	}
	if err := u.parseAfterScheme(raw, rest); err != nil {
		return u, err
	}
	if u.uri != nil {
		return u, fmt.Errorf("invalid host in upstream %q", rest)
	}
	return u, nil
}

// parseAfterScheme parses the host, port and URI in rest.
func (u *dynamicURL) parseAfterScheme(raw, rest []byte) error {
	if bytes.HasPrefix(rest, []byte("unix:")) {
		path, uri, _ := bytes.Cut(rest[len("unix:"):], []byte(":"))
		u.hostname = rest[:len("unix:")+len(path)]
		u.host = []byte("localhost")
		switch {
		case len(path) == 0:
			return fmt.Errorf("no path in the unix domain socket in upstream %q", raw)
		case len(uri) > 0 && uri[0] != '/':
			u.uri = append([]byte("/"), uri...)
		case len(uri) > 0:
			u.uri = uri
		}
		return nil
	}
	end := bytes.IndexAny(rest, "/?#")
	if end < 0 {
		end = len(rest)
	} else {
		u.uri = rest[end:]
		if u.uri[0] != '/' {
			u.uri = append([]byte("/"), u.uri...)
		}
	}
	u.host = rest[:end]
	u.hostname = u.host
	if i := bytes.LastIndexByte(u.host, ':'); i >= 0 && !bytes.HasSuffix(u.host, []byte("]")) {
		n, err := strconv.ParseUint(string(u.host[i+1:]), 10, 16)
		if err != nil || n == 0 {
			return fmt.Errorf("invalid port in upstream %q", u.host)
		}
		u.hostname = u.host[:i]
		u.port = uint16(n)
	}
	if len(u.hostname) == 0 {
		return fmt.Errorf("no host in upstream %q", raw)
	}
	return nil
}

// proxyHostAndPort returns $proxy_host and $proxy_port for a proxy_pass without variables.
func proxyHostAndPort(p *config.ProxyPass) (host, port []byte) {
	if p.Port != 0 {
		port = strconv.AppendUint(nil, uint64(p.Port), 10)
	}
	return []byte(p.HostHeader), port
}

// newConnSettings compiles a location's upstream connection settings.
func newConnSettings(pass *config.ProxyPass, ps *config.ProxySettings, env *CompileEnv) (*connpool.DialSettings, error) {
	o := connpool.DialOptions{
		Variables: env.VarTable, CertFileLoader: env.CertFiles, ConfPrefix: env.ConfPrefix, Bind: ps.Bind, TCPKeepalive: ps.SocketKeepalive, Pos: pass.Pos,
		ShedIdleConns: env.ShedIdle, AllowedUnixSockets: env.AllowedUnixSockets, Host: env.Host, Pacer: env.Pacer,
	}
	if pass.Kind.IsCGI() && !ps.CGI.KeepConn {
		o.BatchCloseSocketSet = env.Listeners
	}
	if ps.HTTPVersion == config.HTTP20 {
		o.ALPN = []string{"h2"}
	}
	if pass.MayUseTLS() {
		t := ps.TLS
		if t.Name.IsZero() {
			t.Name = config.Text{Value: "$proxy_host", Pos: pass.Pos}
		}
		if t.Name.Value == "$proxy_host" && !pass.Vars { // $proxy_host is constant if proxy_pass has no variables, so substitute it in the TLS server name now
			t.Name.Value = pass.HostHeader
		}
		o.TLS = &t
		return connpool.NewSettings(&o)
	}
	return env.shared.compilePlainDialSettings(&o)
}
