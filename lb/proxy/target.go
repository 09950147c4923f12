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

// Resolve finds the upstream that a request's variables name: a group of that
// name, or the addresses of a host. A status that is not 0 is the answer where
// there is none; the reason has been logged.
type Resolve func(r *request.Request, host string, port uint16) (target *Target, status int)

// findTarget finds the request's upstream, and how its peers are reached; a status that
// is not 0 is the answer.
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
	if x.profile, err = h.reaching.Profile(x.r, secure); err != nil {
		x.r.Logf(errorlog.Error, "%v", err)
		return 500
	}
	return 0
}

// NameTarget sets what proxy_pass names ($proxy_host, $proxy_port) ahead of
// Fetch, for a cache whose key tells upstreams apart by it. Where the variables
// give no URL there is no name, and Fetch tells why.
func (h *Fetcher) NameTarget(r *request.Request) {
	r.ProxyHost, r.ProxyPort = h.host, h.port
	if h.url == nil {
		return
	}
	if u, err := h.parseURL(h.url.Value(r)); err == nil {
		r.ProxyHost, r.ProxyPort = u.host, []byte(strconv.Itoa(int(u.port)))
	}
}

// dynamicURL is what the variables of a proxy_pass gave.
type dynamicURL struct {
	tls  bool
	host []byte // with the port where one was written
	name []byte // without; "unix:/path" for a socket
	port uint16
	uri  []byte // nil: none was written
}

// parseURL reads the URL in the manner of proxy_pass, or of grpc_pass and tunnel_pass.
func (h *Fetcher) parseURL(raw []byte) (dynamicURL, error) {
	if h.grpc || h.tunnel {
		return parseGRPC(raw)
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
	return u, u.address(raw, rest)
}

// parseGRPC is parseURL for grpc_pass: the scheme may be left out, and there
// is no URI and no port by default.
func parseGRPC(raw []byte) (u dynamicURL, err error) {
	rest, ok := bytes.CutPrefix(raw, []byte("grpc://"))
	if !ok {
		rest, u.tls = bytes.CutPrefix(raw, []byte("grpcs://"))
	}
	if err := u.address(raw, rest); err != nil {
		return u, err
	}
	if u.uri != nil {
		return u, fmt.Errorf("invalid host in upstream %q", rest)
	}
	return u, nil
}

// address takes apart what follows the scheme.
func (u *dynamicURL) address(raw, rest []byte) error {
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
		n, bad := strconv.ParseUint(string(u.host[i+1:]), 10, 16)
		if bad != nil || n == 0 {
			return fmt.Errorf("invalid port in upstream %q", u.host)
		}
		u.name, u.port = u.host[:i], uint16(n)
	}
	if len(u.name) == 0 {
		return fmt.Errorf("no host in upstream %q", raw)
	}
	return nil
}

// hostPort are $proxy_host and $proxy_port of a fixed target.
func hostPort(p *config.ProxyPass) (host, port []byte) {
	if p.Port != 0 {
		port = strconv.AppendUint(nil, uint64(p.Port), 10)
	}
	return []byte(p.HostHeader), port
}

// wayTo makes ready how the peers of a location are reached.
func wayTo(pass *config.ProxyPass, ps *config.ProxySettings, env *Env) (*connect.Settings, error) {
	o := connect.Options{
		Table: env.Table, Files: env.Files, ConfPrefix: env.ConfPrefix, Bind: ps.Bind, Keepalive: ps.SocketKeepalive, Pos: pass.Pos,
		Relieve: env.Relieve,
	}
	if ps.HTTPVersion == config.HTTP20 {
		o.ALPN = []string{"h2"}
	}
	if !pass.Tunnel && (pass.TLS || pass.Vars) {
		t := ps.TLS
		if t.Name.IsZero() {
			t.Name = config.Text{Value: "$proxy_host", Pos: pass.Pos}
		}
		if t.Name.Value == "$proxy_host" && !pass.Vars { // it is the same for all requests
			t.Name.Value = pass.HostHeader
		}
		o.TLS = &t
	}
	return connect.NewSettings(&o)
}
