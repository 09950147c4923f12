package lb

import (
	"net/netip"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/variable"
)

// upstreamState holds an upstream and its state that survives reloads: peer counters and idle connections.
type upstreamState struct {
	upstream *upstream.Upstream
	idle     *connect.Group
	target   *proxy.Target
	state    *stateFile // nil without a state directive

	// DNS settings for servers resolved at run time; resolver may be nil.
	resolver        *config.Resolver
	resolverTimeout time.Duration

	// Applied when the generation starts.
	change *upstream.Change
	limits connect.Keepalive
}

// compileUpstream compiles one upstream block.
func (c *compiler) compileUpstream(u *config.Upstream) error {
	cfg := upstream.Config{Key: u.Key(), Method: u.Method, Sticky: c.compileSticky(u), AllowEmpty: u.Zone != "", FromState: u.State != "",
		InitialHealth: initialHealth(u), Queue: upstream.Queue{Length: u.Queue.Length, Timeout: u.Queue.Timeout}}
	for i := range u.Servers {
		s, err := upstreamServer(&u.Servers[i])
		if err != nil {
			return err
		}
		cfg.Servers = append(cfg.Servers, s)
	}
	idle := keepaliveLimits(&u.Keepalive)
	if u.Keepalive.Written {
		idle.Connections *= c.g.conf.Workers()
	}
	p, err := c.preparePool(cfg, idle)
	if err != nil {
		return u.Pos.Errorf("%v", err)
	}
	if p.resolver, err = c.resolveNameServers(u.Resolver); err != nil {
		return err
	}
	if p.state, err = newStateFile(u); err != nil {
		return u.StatePos.Errorf("%v", err)
	}
	p.resolverTimeout = u.ResolverTimeout
	p.target = &proxy.Target{Target: connect.Target{Name: u.Name, Pool: p.upstream.Current(), Idle: p.idle}}
	if p.target.Sticky, err = proxy.NewSticky(c.table, &u.Sticky); err != nil {
		return err
	}
	if u.Method.Kind == config.Hash {
		if p.target.Key, err = variable.Compile(c.table, u.Method.Key.Value); err != nil {
			return u.Method.Pos.Errorf("%v", err)
		}
	}
	return nil
}

// preparePool builds an upstream's peers, reusing the state of the active upstream with the same name.
func (c *compiler) preparePool(cfg upstream.Config, limits connect.Keepalive) (*upstreamState, error) {
	change, err := c.b.table.Prepare(cfg)
	if err != nil {
		return nil, err
	}
	// The upstreamState is new because its target belongs to the generation. Its contents carry over from the old one,
	// if any.
	p := &upstreamState{upstream: change.Upstream(), change: change, limits: limits}
	if known := c.oldUpstreams[cfg.Key]; known != nil {
		p.idle = known.idle
	} else {
		p.idle = connect.NewGroup(limits)
	}
	c.g.upstreams[cfg.Key] = p
	return p, nil
}

// target returns the upstream of a proxy_pass: an upstream block, or an implicit one for a single host.
func (c *compiler) target(p *config.ProxyPass) (*proxy.Target, error) {
	if z := c.g.upstreams[config.KeyOf(c.block, p.Host)]; z != nil && p.Unix == "" && !p.PortSet {
		return z.target, nil
	}
	server := config.UpstreamServer{Pos: p.Pos, Host: p.Host, Port: p.Port, Unix: p.Unix, ServerParams: config.DefaultServerParams()}
	if p.Unix != "" {
		server.Address = "unix:" + p.Unix
	} else {
		server.Address = p.Host + ":" + strconv.Itoa(int(p.Port))
	}
	if z := c.g.upstreams[config.KeyOf(c.block, server.Address)]; z != nil {
		return z.target, nil
	}
	s, err := upstreamServer(&server)
	if err != nil {
		written := p.Host
		if p.PortSet {
			written = server.Address
		}
		return nil, p.Pos.Errorf("host not found in upstream %q", written)
	}
	defaults := config.DefaultKeepalive()
	z, err := c.preparePool(upstream.Config{Key: config.KeyOf(c.block, server.Address), Servers: []upstream.Server{s}}, keepaliveLimits(&defaults))
	if err != nil {
		return nil, p.Pos.Errorf("%v", err)
	}
	z.target = &proxy.Target{Target: connect.Target{Name: p.Host, Pool: z.upstream.Current(), Idle: z.idle}}
	return z.target, nil
}

// upstreamServer converts one server directive. It resolves the host name once, unless the name is resolved at run
// time.
func upstreamServer(s *config.UpstreamServer) (upstream.Server, error) {
	out, needsLookup := upstream.NewServer(s)
	if !needsLookup {
		return out, nil
	}
	addrs, err := lookupHost(s.Host)
	if err != nil || len(addrs) == 0 {
		return out, s.Pos.Errorf("host not found in upstream %q", s.Address)
	}
	for _, a := range addrs {
		out.Addrs = append(out.Addrs, upstream.Addr{AddrPort: netip.AddrPortFrom(a, s.Port)})
	}
	return out, nil
}

// keepaliveLimits converts an upstream's keepalive settings. Without a keepalive directive the pool sizes itself.
func keepaliveLimits(k *config.Keepalive) connect.Keepalive {
	out := connect.Keepalive{Connections: k.Connections, Requests: k.Requests, Time: k.Time, Timeout: k.Timeout}
	if !k.Written {
		out.Connections = connect.Auto
	}
	return out
}
