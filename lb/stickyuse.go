package lb

import (
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
)

// countStickyUseEarly makes the requests of a location count as use of their sticky servers while it delays them. h is its proxy.
func (c *compiler) countStickyUseEarly(l *site.Location, h *proxy.Handler, fetcher *proxy.Fetcher) {
	if !mayDelayRequests(l.Conf) || !c.mayBeSticky(l.Conf.Proxy) {
		return
	}
	at := 0
	if l.RealIP != nil { // the sticky ID may depend on the client's address
		at = 1
	}
	l.Handlers = slices.Insert(l.Handlers, at, h.CountUseEarly(fetcher, findConfiguredUpstream))
}

// mayDelayRequests reports whether a request may wait in a location before it reaches the upstream's proxy.Fetcher.
func mayDelayRequests(l *config.Location) bool {
	asksOtherServer := l.AuthRequest != "" || l.JWT.KeyRequests != nil || !l.OIDC.Provider.IsZero()
	waitsForBodyOrCache := len(l.Mirror) > 0 || !l.UpstreamSettings().Cache.Zone.IsZero()
	return len(l.LimitReq) > 0 || asksOtherServer || waitsForBodyOrCache
}

func (c *compiler) mayBeSticky(p *config.ProxyPass) bool {
	if p.Vars {
		return slices.ContainsFunc(c.g.conf.HTTP.Upstreams, func(u *config.Upstream) bool { return u.Sticky.Kind != config.NotSticky })
	}
	u := c.g.upstreams[config.UpstreamKeyOf(config.InHTTP, p.Host)]
	return u != nil && u.proxyTarget.Sticky != nil
}

func findConfiguredUpstream(r *request.Request, host string, port uint16) *proxy.Target {
	targets, _ := r.Upstreams.(proxyTargets)
	return targets.find(host, port)
}
