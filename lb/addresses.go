package lb

import (
	"errors"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
)

func (c *compiler) groupByAddress(servers []*site.Server) error {
	byKey := map[string]*site.Address{}
	addresses := make([][]*site.Address, len(servers))
	for n, s := range servers {
		for i := range s.Conf.Listens {
			l := &s.Conf.Listens[i]
			if c.skipsIPv6Listen(s.Conf, l) {
				continue
			}
			spec, err := c.listenSpec(l)
			if err != nil {
				return err
			}
			a := byKey[spec.Key()]
			if a == nil {
				a = &site.Address{ListenIndex: len(c.g.listenSpecs), DefaultServer: s}
				byKey[spec.Key()] = a
				c.g.Addresses = append(c.g.Addresses, a)
				c.g.listenSpecs = append(c.g.listenSpecs, spec)
			} else if l.OptionsSet {
				c.g.listenSpecs[a.ListenIndex] = spec
			}
			if l.DefaultServer {
				a.DefaultServer = s
			}
			a.TLS = a.TLS || l.SSL || l.QUIC
			a.QUIC = l.QUIC
			a.HTTP2 = a.HTTP2 || l.HTTP2
			a.ProxyProtocol = a.ProxyProtocol || l.ProxyProtocol
			a.AddServerLimits(s)
			addresses[n] = append(addresses[n], a)
		}
	}
	for _, a := range c.g.Addresses {
		a.OwnListener = c.g.OwnListeners.Add(&c.g.listenSpecs[a.ListenIndex], true)
	}
	for n, s := range servers {
		c.addError(c.registerServer(s, addresses[n]))
		if err := c.stopOnErrors(); err != nil {
			return err
		}
	}
	return errors.Join(c.errs...)
}

// registerServer adds a server's names to its addresses, and loads its certificate if one of them uses TLS.
func (c *compiler) registerServer(s *site.Server, addresses []*site.Address) error {
	for _, a := range addresses {
		if a.Hosts == nil {
			a.Hosts = route.NewHostTable(a.DefaultServer)
		}
		for _, n := range s.Conf.Names {
			if _, err := a.Hosts.Add(c.g.varTable, n, s); err != nil {
				return err
			}
		}
		if a.TLS && s.TLS == nil {
			if err := c.compileTLS(s, a.DefaultServer); err != nil {
				return err
			}
		}
		if a.QUIC {
			if err := c.addQUICServer(a, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// listenSpec converts a listen directive to a listen.AddressSpec, resolving a host name if necessary.
func (c *compiler) listenSpec(l *config.Listen) (listen.AddressSpec, error) {
	s := listen.AddressSpec{Addr: l.Addr, UnixPath: l.Unix, UDP: l.UDP, SeparateSocket: l.Options.Bind || l.OptionsSet, Options: listenOptions(&l.Options)}
	s.Options.FreeBind = c.g.conf.Cluster.IsVirtualIP(l.Addr.Addr()) || c.g.conf.BGP.Announces(l.Addr.Addr())
	if l.QUIC { // no SO_REUSEPORT or separate socket: QUIC packets are routed by connection ID, not by client address
		s.QUIC = true
		s.BindFailureIsNonFatal = true
		s.SeparateSocket = false
		s.Options.ReusePort = false
	}
	if l.Host != "" {
		addrs, err := c.lookupHost(l.Host, l.Pos)
		if err != nil {
			return s, l.Pos.Errorf("host not found in %q of the \"listen\" directive", l.Text)
		}
		s.Addr = netip.AddrPortFrom(addrs[0], l.Port)
	}
	return s, nil
}

func listenOptions(o *config.ListenOptions) listen.SocketOptions {
	out := listen.SocketOptions{
		Backlog: o.Backlog, ReusePort: o.ReusePort, DualStack: !o.IPv6Only, FastOpenQueueLen: max(o.FastOpen, 0),
		RcvBuf: int(o.RcvBuf), SndBuf: int(o.SndBuf), Multipath: o.Multipath,
	}
	if o.Deferred {
		out.DeferAcceptTimeout = time.Second
	}
	k := o.KeepAlive
	out.KeepAlive = listen.KeepAlive{IdleTime: k.Idle, ProbeInterval: k.Interval, ProbeCount: k.Count}
	switch k.Mode {
	case config.FlagOn:
		out.KeepAlive.Mode = listen.KeepAliveOn
	case config.FlagOff:
		out.KeepAlive.Mode = listen.KeepAliveOff
	}
	return out
}

// skipsIPv6Listen reports whether l is the IPv6 wildcard on a host without IPv6, in a server that also listens on the IPv4 wildcard at that
// port. Default configurations have both lines, and must start on any host. The first call for a line logs a warning.
func (c *compiler) skipsIPv6Listen(s *config.Server, l *config.Listen) bool {
	ipv4 := netip.AddrPortFrom(netip.IPv4Unspecified(), l.Addr.Port())
	if c.b.options.Offline || l.Addr.Addr() != netip.IPv6Unspecified() ||
		!slices.ContainsFunc(s.Listens, func(other config.Listen) bool { return other.Addr == ipv4 && other.UDP == l.UDP }) || !c.lacksIPv6() {
		return false
	}
	if !c.warnedPositions[l.Pos] {
		c.warnedPositions[l.Pos] = true
		c.b.options.Log.Logf(errorlog.Warn, 0, `"listen %s" ignored: this host does not support IPv6 in %s`, l.Text, l.Pos)
	}
	return true
}

// lacksIPv6 reports whether the kernel refuses IPv6 sockets.
func lacksIPv6() bool {
	fd, err := syscall.Socket(syscall.AF_INET6, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err == nil {
		_ = syscall.Close(fd) // the socket was never used, so a close error does not matter
	}
	return errors.Is(err, syscall.EAFNOSUPPORT)
}

// markLiveReadyListeners marks the listen addresses that have a `ready` or `live` location and proxy nothing. They open
// immediately at startup, while DelayListen still keeps the other ports closed.
func (c *compiler) markLiveReadyListeners() error {
	if c.g.conf.HTTP == nil {
		return nil
	}
	hasProbe := map[string]bool{}
	hasProxy := map[string]bool{}
	for _, s := range c.g.conf.HTTP.Servers {
		probe, proxy := hasProbeOrProxyLocations(s.Locations)
		for i := range s.Listens {
			spec, err := c.listenSpec(&s.Listens[i])
			if err != nil {
				return err
			}
			name := spec.Name()
			hasProbe[name] = hasProbe[name] || probe
			hasProxy[name] = hasProxy[name] || proxy
		}
	}
	for i := range c.g.listenSpecs {
		name := c.g.listenSpecs[i].Name()
		c.g.listenSpecs[i].ExemptFromListenDelay = hasProbe[name] && !hasProxy[name]
	}
	return nil
}

// hasProbeOrProxyLocations reports whether any location is a `ready` or `live` probe, and whether any proxies to an upstream.
func hasProbeOrProxyLocations(list []*config.Location) (hasProbe, hasProxy bool) {
	for _, l := range list {
		inner := l.Locations
		for _, step := range l.Rewrite {
			if op, ok := step.(*config.If); ok {
				inner = append(slices.Clip(inner), op.Body)
			}
		}
		probe, proxy := hasProbeOrProxyLocations(inner)
		hasProbe = hasProbe || probe || l.Ready || l.Live
		hasProxy = hasProxy || proxy || l.Proxy != nil
	}
	return hasProbe, hasProxy
}
