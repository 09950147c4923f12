package lb

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// adHocUpstreams holds the upstreams created at request time by a proxy_pass with variables. They are cached for their
// idle connections, which survive reloads and DNS changes as long as their address remains.
//
// Their peers are never marked as failed: as in nginx, each request tries all addresses again, since they were not
// configured as a group.
type adHocUpstreams struct {
	mu    sync.RWMutex
	byKey map[adHocKey]*adHocUpstream
}

// adHocKey identifies the destination that a request named.
type adHocKey struct {
	host           string
	port           uint16
	unix           bool   // host is a socket path
	nameServers    string // empty if host is an IP address
	noIPv4, noIPv6 bool
}

// adHocUpstream is one entry of adHocUpstreams.
type adHocUpstream struct {
	current atomic.Pointer[upstream.Pool]
	idle    *connect.Group
	target  *proxy.Target

	addrs    []netip.Addr
	lastUsed int64 // wire.Now, with one-second precision
}

const (
	maxAdHocUpstreams = 1024
	adHocIdleTimeout  = 5 * time.Minute
)

// get returns the upstream for k, updated to the given addresses.
func (t *adHocUpstreams) get(k adHocKey, addrs []netip.Addr) (*proxy.Target, error) {
	t.mu.RLock()
	z := t.byKey[k]
	upToDate := z != nil && slices.Equal(z.addrs, addrs) && wire.Now()-z.lastUsed < int64(time.Second)
	t.mu.RUnlock()
	if upToDate {
		return z.target, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if z = t.byKey[k]; z == nil {
		z = t.add(k)
	}
	z.lastUsed = wire.Now()
	if z.current.Load() != nil && slices.Equal(z.addrs, addrs) {
		return z.target, nil
	}
	if err := z.setAddrs(k, addrs); err != nil {
		return nil, err
	}
	return z.target, nil
}

// add creates an upstream without peers. The caller holds t.mu.
func (t *adHocUpstreams) add(k adHocKey) *adHocUpstream {
	if t.byKey == nil {
		t.byKey = map[adHocKey]*adHocUpstream{}
	}
	if len(t.byKey) >= maxAdHocUpstreams {
		t.evictOne()
	}
	limits := config.DefaultKeepalive()
	z := &adHocUpstream{idle: connect.NewGroup(keepaliveLimits(&limits))}
	z.target = &proxy.Target{Target: connect.Target{Name: k.host, Pool: &z.current, Idle: z.idle, Transient: true}}
	t.byKey[k] = z
	return z
}

// setAddrs replaces the upstream's addresses. Remaining peers keep their idle connections.
func (z *adHocUpstream) setAddrs(k adHocKey, addrs []netip.Addr) error {
	server := upstream.Server{Name: k.host, ServerParams: config.ServerParams{Weight: 1}}
	if k.unix {
		server.Addrs = []upstream.Addr{{Path: k.host}}
	}
	for _, a := range addrs {
		server.Addrs = append(server.Addrs, upstream.Addr{AddrPort: netip.AddrPortFrom(a, k.port)})
	}
	before := z.current.Load()
	next, err := upstream.NewPool(upstream.Config{Key: config.KeyOf(config.InHTTP, k.host), Servers: []upstream.Server{server}, AllowEmpty: true}, before)
	if err != nil {
		return err
	}
	z.addrs = addrs
	z.current.Store(next)
	next.TakeOver(before)
	return nil
}

// evictOne removes the least recently used upstream of a random sample.
func (t *adHocUpstreams) evictOne() {
	const sampleSize = 16 // map iteration order is random enough
	var victim adHocKey
	seen, oldest := 0, int64(0)
	for k, z := range t.byKey {
		if seen == 0 || z.lastUsed < oldest {
			victim, oldest = k, z.lastUsed
		}
		if seen++; seen == sampleSize {
			break
		}
	}
	t.remove(victim)
}

// remove deletes an upstream. Requests that use it finish normally.
func (t *adHocUpstreams) remove(k adHocKey) {
	z := t.byKey[k]
	delete(t.byKey, k)
	if p := z.current.Load(); p != nil {
		p.Retire()
	}
	z.idle.Close()
}

// sweep closes connections and removes upstreams that have been idle for too long.
func (t *adHocUpstreams) sweep() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, z := range t.byKey {
		z.idle.Sweep()
		if wire.Now()-z.lastUsed > int64(adHocIdleTimeout) {
			t.remove(k)
		}
	}
}

// shedIdleConns closes idle connections and returns how many it closed.
func (t *adHocUpstreams) shedIdleConns() (closed int) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, z := range t.byKey {
		closed += z.idle.ShedIdle()
	}
	return closed
}

// close removes all upstreams.
func (t *adHocUpstreams) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.byKey {
		t.remove(k)
	}
}
