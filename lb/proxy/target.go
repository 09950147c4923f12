package proxy

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// Resolve finds the upstream that a request's variables name: an upstream block, or else the addresses of a host. On
// failure it logs the reason and returns a non-zero HTTP status.
type Resolve func(r *request.Request, host string, port uint16) (target *Target, status int)

// findTarget sets the request's upstream and connection profile. On failure it returns a non-zero HTTP status.
func (x *fetch) findTarget() int {
	h, target, secure := x.h, x.h.target, x.h.secure
	if h.url == nil {
		x.r.ProxyHost, x.r.ProxyPort = h.host, h.port
	} else {
		u, err := h.parseURL(h.url.Value(x.r))
		if err != nil {
			x.r.Logf(errorlog.Error, "%v", err)
			return 500
		}
		secure, x.dynamicURI = u.tls, u.uri
		x.r.ProxyHost, x.r.ProxyPort = u.host, []byte(strconv.Itoa(int(u.port)))
		var status int
		if target, status = h.resolve(x.r, string(u.name), u.port); status != 0 {
			return status
		}
	}
	x.Target, x.sticky, x.secure = &target.Target, target.Sticky, secure
	var err error
	if x.profile, err = h.connSettings.Profile(x.r, secure); err != nil {
		x.r.Logf(errorlog.Error, "%v", err)
		return 500
	}
	return 0
}

// SetProxyHost sets $proxy_host and $proxy_port before Fetch, for cache keys that use them. If the variables yield no
// valid URL, they stay unset and Fetch reports the error.
func (h *Fetcher) SetProxyHost(r *request.Request) {
	r.ProxyHost, r.ProxyPort = h.host, h.port
	if h.url == nil {
		return
	}
	if u, err := h.parseURL(h.url.Value(r)); err == nil {
		r.ProxyHost, r.ProxyPort = u.host, []byte(strconv.Itoa(int(u.port)))
	}
}

// dynamicURL is the parsed value of a proxy_pass with variables.
type dynamicURL struct {
	tls  bool
	host []byte // including the port, if given
	name []byte // without the port; "unix:/path" for a socket
	port uint16
	uri  []byte // nil if absent
}

// parseURL parses a URL by the rules of proxy_pass, grpc_pass or tunnel_pass.
func (h *Fetcher) parseURL(raw []byte) (dynamicURL, error) {
	if h.grpc || h.tunnel {
		return parseGRPCURL(raw)
	}
	return parseURL(raw)
}

func parseURL(raw []byte) (u dynamicURL, err error) {
	rest, ok := bytes.CutPrefix(raw, []byte("http://"))
	u.port = 80
	if !ok {
		if rest, ok = bytes.CutPrefix(raw, []byte("https://")); !ok {
			return u, fmt.Errorf("invalid URL prefix in %q", raw)
		}
		u.tls, u.port = true, 443
	}
	return u, u.parseAfterScheme(raw, rest)
}

// parseGRPCURL is parseURL for grpc_pass: the scheme is optional, no URI is allowed and there is no default port.
func parseGRPCURL(raw []byte) (u dynamicURL, err error) {
	rest, ok := bytes.CutPrefix(raw, []byte("grpc://"))
	if !ok {
		rest, u.tls = bytes.CutPrefix(raw, []byte("grpcs://"))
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
		u.name, u.host = rest[:len("unix:")+len(path)], []byte("localhost")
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
	} else if u.uri = rest[end:]; u.uri[0] != '/' {
		u.uri = append([]byte("/"), u.uri...)
	}
	u.host = rest[:end]
	u.name = u.host
	if i := bytes.LastIndexByte(u.host, ':'); i >= 0 && !bytes.HasSuffix(u.host, []byte("]")) {
		n, err := strconv.ParseUint(string(u.host[i+1:]), 10, 16)
		if err != nil || n == 0 {
			return fmt.Errorf("invalid port in upstream %q", u.host)
		}
		u.name, u.port = u.host[:i], uint16(n)
	}
	if len(u.name) == 0 {
		return fmt.Errorf("no host in upstream %q", raw)
	}
	return nil
}

// hostPort returns $proxy_host and $proxy_port for a fixed target.
func hostPort(p *config.ProxyPass) (host, port []byte) {
	if p.Port != 0 {
		port = strconv.AppendUint(nil, uint64(p.Port), 10)
	}
	return []byte(p.HostHeader), port
}

// newConnSettings compiles a location's upstream connection settings.
func newConnSettings(pass *config.ProxyPass, ps *config.ProxySettings, env *Env) (*connect.Settings, error) {
	o := connect.Options{
		Table: env.Table, Files: env.Files, ConfPrefix: env.ConfPrefix, Bind: ps.Bind, Keepalive: ps.SocketKeepalive, Pos: pass.Pos,
		ShedIdle: env.ShedIdle,
	}
	if ps.HTTPVersion == config.HTTP20 {
		o.ALPN = []string{"h2"}
	}
	if !pass.Tunnel && (pass.TLS || pass.Vars) {
		t := ps.TLS
		if t.Name.IsZero() {
			t.Name = config.Text{Value: "$proxy_host", Pos: pass.Pos}
		}
		if t.Name.Value == "$proxy_host" && !pass.Vars { // the same for all requests
			t.Name.Value = pass.HostHeader
		}
		o.TLS = &t
	}
	return connect.NewSettings(&o)
}
