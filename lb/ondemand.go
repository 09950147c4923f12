package lb

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// onDemandUpstreamCache holds the upstreams created at request time by a proxy_pass with variables. They are cached for
// their idle connections, which survive reloads and DNS changes as long as their address remains.
//
// Their peers are never marked as failed: as in nginx, each request tries all addresses again, since they were not
// configured as a group.
type onDemandUpstreamCache struct {
	tasks    *task.Supervisor
	resolver Resolver

	mu            sync.RWMutex
	byDestination map[proxyDestination]*onDemandUpstream
}

// proxyDestination identifies the host and port to which a proxy_pass with variables evaluated.
type proxyDestination struct {
	host           string
	port           uint16
	isUnixSocket   bool   // host is a socket path
	nameServers    string // DNS servers that resolve host; empty if host is an IP address
	noIPv4, noIPv6 bool
	search         string
	ndots          int
	valid          time.Duration
	statusZone     string
}

// onDemandUpstream is an upstream created at request time by a proxy_pass with variables.
type onDemandUpstream struct {
	pool        atomic.Pointer[upstream.Pool]
	idleConns   *connpool.ConnPool
	proxyTarget *proxy.Target

	addrs    []netip.Addr
	lastUsed int64 // time of the last use, from wire.Now, with one-second precision
}

const (
	maxOnDemandUpstreams        = 1024
	onDemandUpstreamIdleTimeout = 5 * time.Minute
)

// getOrCreate returns the upstream for k, updated to the given addresses. conf has resolved them, unless it is nil.
func (t *onDemandUpstreamCache) getOrCreate(k proxyDestination, addrs []netip.Addr, conf *config.Resolver) (*proxy.Target, error) {
	t.mu.RLock()
	z := t.byDestination[k]
	upToDate := z != nil && slices.Equal(z.addrs, addrs) && wire.Now()-z.lastUsed < int64(time.Second)
	t.mu.RUnlock()
	if upToDate {
		return z.proxyTarget, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	z = t.byDestination[k]
	if z == nil {
		z = t.add(k)
		if conf != nil {
			z.proxyTarget.AwaitOtherAddrs = func(done <-chan struct{}) { t.awaitOtherAddrs(done, k, conf) }
		}
	}
	z.lastUsed = wire.Now()
	if z.pool.Load() == nil || !slices.Equal(z.addrs, addrs) {
		if err := z.setAddrs(k, addrs); err != nil {
			return nil, err
		}
		if conf != nil {
			t.recheckOnFailure(z, k.host, conf)
		}
	}
	return z.proxyTarget, nil
}

// awaitOtherAddrs implements connpool.UpstreamTarget.AwaitOtherAddrs.
func (t *onDemandUpstreamCache) awaitOtherAddrs(done <-chan struct{}, k proxyDestination, conf *config.Resolver) {
	if addrs := t.resolver.LookupRest(done, k.host, conf); len(addrs) > 0 {
		_, _ = t.getOrCreate(k, addrs, conf) // on error, the request fails as it would have
	}
}

// recheckOnFailure has a host looked up again when a peer of its upstream cannot be reached.
func (t *onDemandUpstreamCache) recheckOnFailure(z *onDemandUpstream, host string, conf *config.Resolver) {
	z.pool.Load().OnUnreachable(func(addr netip.Addr) { t.resolver.RecheckHost(host, conf, addr) })
}

// add creates an upstream without peers. The caller holds t.mu.
func (t *onDemandUpstreamCache) add(k proxyDestination) *onDemandUpstream {
	if t.byDestination == nil {
		t.byDestination = map[proxyDestination]*onDemandUpstream{}
	}
	if len(t.byDestination) >= maxOnDemandUpstreams {
		t.evictOne()
	}
	limits := config.DefaultKeepalive()
	z := &onDemandUpstream{idleConns: connpool.NewConnPool(keepaliveLimits(&limits))}
	z.idleConns.Tasks = t.tasks
	z.proxyTarget = &proxy.Target{
		UpstreamTarget: connpool.UpstreamTarget{Name: k.host, PeerPool: &z.pool, IdleConns: z.idleConns, IsImplicit: true, HostFromVariables: true},
	}
	t.byDestination[k] = z
	return z
}

// setAddrs replaces the upstream's addresses. Remaining peers keep their idle connections.
func (z *onDemandUpstream) setAddrs(k proxyDestination, addrs []netip.Addr) error {
	server := upstream.Server{Name: k.host, ServerParams: config.ServerParams{Weight: 1}}
	if k.isUnixSocket {
		server.Addrs = []upstream.Addr{{Path: k.host}}
	}
	for _, a := range addrs {
		server.Addrs = append(server.Addrs, upstream.Addr{AddrPort: netip.AddrPortFrom(a, k.port)})
	}
	before := z.pool.Load()
	next, err := upstream.NewPool(upstream.Config{
		Key:            config.UpstreamKeyOf(config.InHTTP, k.host),
		Servers:        []upstream.Server{server},
		AllowNoServers: true,
	}, before)
	if err != nil {
		return err
	}
	z.addrs = addrs
	z.pool.Store(next)
	next.TakeOver(before)
	return nil
}

// evictOne removes the least recently used upstream of a random sample.
func (t *onDemandUpstreamCache) evictOne() {
	const evictionSampleSize = 16 // map iteration order is random enough
	var victim proxyDestination
	seen := 0
	oldest := int64(0)
	for k, z := range t.byDestination {
		if seen == 0 || z.lastUsed < oldest {
			victim = k
			oldest = z.lastUsed
		}
		seen++
		if seen == evictionSampleSize {
			break
		}
	}
	t.remove(victim)
}

// remove deletes an upstream. Requests that use it finish normally.
func (t *onDemandUpstreamCache) remove(k proxyDestination) {
	z := t.byDestination[k]
	delete(t.byDestination, k)
	if p := z.pool.Load(); p != nil {
		p.Retire()
	}
	z.idleConns.Close()
}

// sweep closes connections and removes upstreams that have been idle for too long.
func (t *onDemandUpstreamCache) sweep() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, z := range t.byDestination {
		z.idleConns.Sweep()
		if wire.Now()-z.lastUsed > int64(onDemandUpstreamIdleTimeout) {
			t.remove(k)
		}
	}
}

// shedIdleConns closes idle upstream connections to free file descriptors, and returns how many it closed.
func (t *onDemandUpstreamCache) shedIdleConns() (closed int) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, z := range t.byDestination {
		closed += z.idleConns.ShedIdle()
	}
	return closed
}

func (t *onDemandUpstreamCache) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.byDestination {
		t.remove(k)
	}
}

// keepaliveLimits converts an upstream's keepalive settings. Without a keepalive directive the pool sizes itself.
func keepaliveLimits(k *config.Keepalive) connpool.KeepaliveLimits {
	out := connpool.KeepaliveLimits{MaxIdleConns: k.Connections, MaxRequests: k.Requests, MaxLifetime: k.Time, IdleTimeout: k.Timeout}
	if !k.Explicit {
		out.MaxIdleConns = connpool.AutoPoolSize
	}
	return out
}
