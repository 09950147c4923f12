package lb

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/oidc"
	"github.com/weir-lb/weir/lb/proxy"
)

// OIDC returns the state of the OpenID Connect providers.
func (b *Balancer) OIDC() *oidc.Service { return b.oidc }

func (c *compiler) compileOIDCProviders(h *config.HTTP) error {
	if len(h.OIDCProviders) == 0 {
		return nil
	}
	resolver, err := c.resolveNameServers(h.Resolver)
	if err != nil {
		return err
	}
	dial := c.b.providerDialer(resolver, h.ResolverTimeout)
	c.oidcServers = oidc.NewServerSet(h.Servers)
	c.oidcProviders = map[string]*oidc.Provider{}
	for _, conf := range h.OIDCProviders {
		tlsConfig, err := c.certFiles.NewHTTPSConfig(conf.TrustedCertificate, conf.CRL)
		if err != nil {
			c.addError(conf.Pos.Errorf(`"oidc_provider" "%s": %v`, conf.Name, err))
		}
		p := c.b.oidc.NewProvider(conf, tlsConfig, dial)
		c.oidcProviders[conf.Name] = p
		c.g.oidcProviders = append(c.g.oidcProviders, p)
	}
	c.oidcProvidersByHost = map[string][]*oidc.Provider{}
	for _, s := range h.Servers {
		c.addOIDCHosts(s, s.Locations)
	}
	return nil
}

// addOIDCHosts records that the providers whose endpoints are among the locations set cookies for the names of a server.
func (c *compiler) addOIDCHosts(s *config.Server, locations []*config.Location) {
	for _, l := range locations {
		c.addOIDCHosts(s, l.Locations)
		if l.OIDCEndpoint == nil || l.OIDCEndpoint.Kind != config.OIDCCallback {
			continue
		}
		for _, provider := range l.OIDCEndpoint.Providers {
			for _, host := range s.Names {
				c.oidcProvidersByHost[host.Name] = append(c.oidcProvidersByHost[host.Name], c.oidcProviders[provider])
			}
		}
	}
}

// hideLoginCookies keeps weir's cookies from a backend of the current server. Browsers send them to every port of a host, and thus also
// to servers with other names, such as a wildcard. There the same name may be the backend's own cookie, so only the value tells.
func (c *compiler) hideLoginCookies(f *proxy.Fetcher) {
	all := c.g.oidcProviders
	if len(all) == 0 {
		return
	}
	var own []*oidc.Provider
	for _, host := range c.locationScope.server.Names {
		own = append(own, c.oidcProvidersByHost[host.Name]...)
	}
	own = slices.Compact(own)
	f.HideCookies(func(name, value []byte) bool {
		return slices.ContainsFunc(all, func(p *oidc.Provider) bool {
			return p.OwnsCookie(name) && (slices.Contains(own, p) || p.MayBeSession(value))
		})
	})
}

// providerDialer returns a function that connects with the help of a resolver directive, or of the system if that is nil.
func (b *Balancer) providerDialer(resolver *config.Resolver, resolverTimeout time.Duration) oidc.DialFunc {
	dial := b.options.Host.Dialer(net.Dialer{Timeout: 3 * time.Second}) // leaves time for another address
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, port, _ := net.SplitHostPort(addr) // net/http passes a valid address
		_, notIP := netip.ParseAddr(host)
		if resolver == nil || b.options.Resolver == nil || notIP == nil {
			return dial(ctx, network, addr)
		}
		lookupCtx, cancel := context.WithTimeout(ctx, resolverTimeout)
		defer cancel()
		addrs, err := b.options.Resolver.Lookup(lookupCtx, host, resolver)
		if err != nil {
			return nil, fmt.Errorf("%s could not be resolved (%w)", host, err)
		}
		var firstErr error
		addrs = slices.Clone(addrs)
		for i := 0; i < len(addrs); i++ {
			conn, err := dial(ctx, network, net.JoinHostPort(addrs[i].String(), port))
			if err == nil {
				return conn, nil
			}
			b.options.Resolver.RecheckHost(host, resolver, addrs[i])
			firstErr = cmp.Or(firstErr, err)
			if i == len(addrs)-1 {
				others := slices.Clone(b.options.Resolver.LookupRest(ctx.Done(), host, resolver))
				addrs = append(addrs, slices.DeleteFunc(others, func(ip netip.Addr) bool { return slices.Contains(addrs, ip) })...)
			}
		}
		return nil, firstErr
	}
}
