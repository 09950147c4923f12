package lb

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
)

// targetResolver returns the function that resolves a proxy_pass with variables. It tries upstream names first, then IP
// addresses; a host name needs a resolver.
func (c *compiler) targetResolver() proxy.ResolveFunc {
	b := c.b
	return func(r *request.Request, host string, port uint16) (*proxy.Target, int) {
		if path, ok := strings.CutPrefix(host, "unix:"); ok {
			return b.onDemandProxyTarget(r, proxyDestination{host: path, isUnixSocket: true}, nil, nil)
		}
		if target := r.Upstreams.(proxyTargets).find(string(r.ProxyHost), port); target != nil {
			return target, 0
		}
		if port == 0 {
			r.LogError(errorlog.Error, `no port in upstream "`+host+`"`)
			return nil, 500
		}
		if addr, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
			return b.onDemandProxyTarget(r, proxyDestination{host: host, port: port}, []netip.Addr{addr}, nil)
		}
		return b.resolveTarget(r, host, port)
	}
}

// proxyTargets holds the upstreams of a generation by their lowercase keys.
type proxyTargets map[string]*proxy.Target

// find returns the upstream that a URL refers to, ignoring case, or nil: an upstream block if the URL has no port, or the host
// and port of another proxy_pass.
func (t proxyTargets) find(name string, port uint16) *proxy.Target {
	name = ascii.ToLower(name)
	if target := t[name]; target != nil {
		return target
	}
	return t[name+":"+strconv.Itoa(int(port))] // try name:port; this never matches if name already includes a port
}

func (b *Balancer) resolveTarget(r *request.Request, host string, port uint16) (*proxy.Target, int) {
	conf := r.Location.(*site.Location).Resolver
	if conf == nil || b.options.Resolver == nil {
		r.LogError(errorlog.Error, "no resolver defined to resolve "+host)
		return nil, 502
	}
	addrs, ok := b.options.Resolver.CachedAddrs(host, conf)
	if !ok {
		var status int
		addrs, status = b.queryDNS(r, host, conf)
		if status != 0 {
			return nil, status
		}
	}
	return b.onDemandProxyTarget(r, proxyDestination{
		host: host, port: port, nameServers: strings.Join(conf.Servers, " "), noIPv4: conf.NoIPv4, noIPv6: conf.NoIPv6,
		search: conf.Search, ndots: conf.NDots, valid: conf.Valid, statusZone: conf.StatusZone,
	}, addrs, conf)
}

func (b *Balancer) onDemandProxyTarget(r *request.Request, k proxyDestination, addrs []netip.Addr, conf *config.Resolver) (*proxy.Target, int) {
	target, err := b.onDemandUpstreams.getOrCreate(k, addrs, conf)
	if err != nil {
		r.LogError(errorlog.Error, err.Error())
		return nil, 500
	}
	return target, 0
}

func (c *compiler) compileResolver(s *site.Settings, conf *config.Settings) (err error) {
	s.Resolver, err = c.resolveNameServers(conf.Resolver)
	return err
}

// resolveNameServers returns a copy of conf with its name servers' host names replaced by addresses, or nil if conf is
// nil. The result is cached per conf.
func (c *compiler) resolveNameServers(conf *config.Resolver) (*config.Resolver, error) {
	if conf == nil || c.resolversWithResolvedServers[conf] != nil {
		return c.resolversWithResolvedServers[conf], nil
	}
	found := *conf
	found.Servers = nil
	for _, s := range conf.Servers {
		host, port, err := net.SplitHostPort(s)
		if err != nil {
			return nil, conf.Pos.Errorf("invalid host in resolver %q", s)
		}
		addrs, err := c.lookupHost(host, conf.Pos)
		if err != nil {
			return nil, conf.Pos.Errorf("host not found in resolver %q", strings.TrimSuffix(s, ":53"))
		}
		for _, a := range addrs {
			found.Servers = append(found.Servers, net.JoinHostPort(a.String(), port))
		}
	}
	c.resolversWithResolvedServers[conf] = &found
	return &found, nil
}

// errClientClosed cancels a lookup whose client has disconnected.
var errClientClosed = errors.New("epoll_wait() reported that client prematurely closed connection")

// queryDNS resolves host, giving up if the client disconnects. On failure it returns a nonzero HTTP status.
func (b *Balancer) queryDNS(r *request.Request, host string, conf *config.Resolver) ([]netip.Addr, int) {
	site := r.Location.(*site.Location).Conf
	ctx, abort := context.WithCancelCause(context.Background())
	defer abort(nil)
	ctx, cancel := context.WithTimeout(ctx, site.ResolverTimeout)
	defer cancel()
	if !site.UpstreamSettings().IgnoreClientAbort {
		r.Out.Watch(func() { abort(errClientClosed) })
		defer r.Out.Unwatch()
	}
	r.BeginDirectiveWait("resolver")
	addrs, err := b.options.Resolver.Lookup(ctx, host, conf)
	r.EndWait()
	switch {
	case err == nil:
		return addrs, 0
	case errors.Is(err, errClientClosed):
		r.LogError(errorlog.Info, err.Error())
		r.Response.Aborted = true
		return nil, 499
	}
	name := ascii.ToLower(strings.TrimSuffix(host, ".")) // for log messages: host as it appears in the DNS query
	if cause := errors.Unwrap(err); cause != nil {
		r.Logf(errorlog.Info, "%v while resolving %s", cause, name)
	}
	r.Logf(errorlog.Error, "%s could not be resolved (%v)", name, err)
	return nil, 502
}
