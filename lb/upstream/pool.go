package upstream

import (
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
)

// ErrNoLive is returned by Pick when no peer can take the request. nginx logs this as "no live upstreams while
// connecting to upstream".
var ErrNoLive = errors.New("no live upstreams")

// Config describes one upstream for NewPool.
type Config struct {
	Key     config.UpstreamKey
	Method  config.Method
	Servers []Server
	// Sticky configures session affinity.
	Sticky Sticky
	// AllowEmpty permits an upstream without primary servers, as needed when servers are resolved or edited at run
	// time.
	AllowEmpty bool
	// FromState means that Servers was read from a state file.
	FromState bool
	// InitialHealth applies to peers that have no health check result yet.
	InitialHealth HealthStatus
	// Queue configures waiting when no peer is available.
	Queue Queue
	// Rand is the source for the random methods, or nil for a randomly seeded one. It is used under the upstream's
	// lock.
	Rand rand.Source
}

// Pool is an immutable snapshot of an upstream's peers. It is safe for concurrent use.
type Pool struct {
	name         config.UpstreamKey
	methodConfig config.Method
	method       method // compiled from methodConfig
	primary      *group
	backup       *group // nil if there are no backup servers
	single       bool
	hasSlowStart bool // a server has slow_start and the method supports it
	sticky       stickyPolicy
	tries        int
	queue        Queue
	shared       *sharedState
	lines        []Server // the servers it was built from

	base          *Pool         // the previous pool; cleared on activation
	added         []*peerRecord // records that base does not have
	appendOnly    bool          // all peers of base are unchanged
	hasDuplicates bool          // two server lines are identical
}

// sharedState is the state common to all Pools of an upstream.
type sharedState struct {
	mu         sync.Mutex // the upstream's lock; guards all peer records
	zombies    int        // retired peers that still have active requests
	nextRampUp int64      // time of the next slow-start step in ns, or never
	queue      waitQueue
	sticky     stickyCounts

	suspects chan<- PeerID // receives peers with failed requests; may be nil

	// known and hasDuplicates describe the active pool and are used to build the next one. Only TakeOver changes them,
	// and its caller must prevent concurrent builds.
	known         map[peerIdentity]*peerRecord
	hasDuplicates bool
}

// group holds the primary or the backup peers of a pool, in server line order. slots, peers, records, rr, inflight,
// loads and PickArgs all use the same indexes.
type group struct {
	slots        []slot
	peers        []Peer
	records      []*peerRecord
	rr           []*rrState // rr and inflight point into records
	inflight     []*inflightStats
	loads        *loadCache
	totalWeight  int64      // includes peers that are down
	lookup       *peerIndex // shared by groups with the same peers
	table        any        // the method's precomputed state
	equalWeights bool
	scale        int32 // multiplier of the weights in slots; see updateWeights
}

// Outcome is the result of an attempt.
type Outcome struct {
	// Now is the time on the clock of PickArgs.Now.
	Now int64
	// Failed means that the attempt counts toward max_fails.
	Failed bool
	// Next means that the request is retried on another peer although this one did not fail, as with
	// proxy_next_upstream http_403 and http_404.
	Next bool
	// Status is the response status code, or 0 if there was none.
	Status int
	// HeaderTime and ResponseTime are measured from the start of the attempt to the response header and to the end of
	// the response. A negative HeaderTime means that no header arrived, and neither time is recorded.
	HeaderTime, ResponseTime time.Duration
	// Connect and FirstByte are set for stream sessions, regardless of the least_time metric. 0 means not measured.
	Connect, FirstByte time.Duration
	// Sent and Received are bytes to and from the peer.
	Sent, Received int64
}

// Key returns the key of the upstream.
func (p *Pool) Key() config.UpstreamKey { return p.name }

// TimeMetric returns the time that least_time compares, or TimeNone for other methods.
func (p *Pool) TimeMetric() config.TimeKind { return p.methodConfig.Time }

// IsUsable reports whether peer, which may be from an earlier pool, is still in p and neither down nor unhealthy.
func (p *Pool) IsUsable(peer *Peer) bool {
	q := p.find(peer)
	return q != nil && q.admit != admitNone
}

// IsEnabled is like IsUsable but ignores the peer's health.
func (p *Pool) IsEnabled(peer *Peer) bool {
	q := p.find(peer)
	return q != nil && Combine(q.inputs) != StateDown
}

// find returns this pool's version of a peer, or nil.
func (p *Pool) find(peer *Peer) *Peer {
	for _, g := range p.groups() {
		for i := range g.peers {
			if q := &g.peers[i]; q.Same(peer) {
				return q
			}
		}
	}
	return nil
}

// Single reports whether the pool has exactly one server and no backup. Such a peer is never disabled: its failures are
// ignored and requests are not retried.
func (p *Pool) Single() bool { return p.single }

// Tries returns the number of attempts a request gets if proxy_next_upstream_tries sets no limit: the number of
// servers, including backups, not excluded by configuration, admin state or health.
func (p *Pool) Tries() int { return p.tries }

// Peers returns the primary peers and then the backup peers, each in server line order. The caller owns the slice.
func (p *Pool) Peers() []*Peer {
	all := make([]*Peer, 0, len(p.primary.peers))
	for _, g := range p.groups() {
		for i := range g.peers {
			all = append(all, &g.peers[i])
		}
	}
	return all
}

// records returns the records of all peers.
func (p *Pool) records() (all []*peerRecord) {
	for _, g := range p.groups() {
		all = append(all, g.records...)
	}
	return all
}

// Pick chooses the peer for a request's next attempt or returns ErrNoLive. The peer must be released with the same a
// before the next Pick.
func (p *Pool) Pick(a *PickArgs) (*Peer, error) {
	if a.pool != p {
		a.switchPool(p)
	}
	p.shared.mu.Lock()
	if p.shared.queue.first != nil && p.HasQueue() { // do not overtake queued requests
		p.shared.mu.Unlock()
		return nil, ErrNoLive
	}
	peer := p.pick(a)
	p.shared.mu.Unlock()
	if peer == nil {
		return nil, ErrNoLive
	}
	return peer, nil
}

// pick chooses a peer and records the pick, or returns nil. The lock must be held.
func (p *Pool) pick(a *PickArgs) *Peer {
	if a.Now >= p.shared.nextRampUp {
		p.rampUp(a.Now)
	}
	g, i := p.choose(a)
	if i < 0 {
		return nil
	}
	peer := g.recordPick(a, i)
	if a.isBound() {
		p.shared.sticky.countAttempt(a, peer)
	}
	if p.methodConfig.Inflight {
		a.inflightCounted = true
		peer.record.inflight.begin(a.Now)
	}
	a.peer, a.last = peer, peer
	return peer
}

// choose returns the group and index of a peer for the request. The index is -1 if there is none.
func (p *Pool) choose(a *PickArgs) (*group, int) {
	now := a.Now / int64(time.Second)
	if p.single {
		if s := &p.primary.slots[0]; s.hot.conns < s.capacity {
			return p.primary, 0
		}
		return p.primary, p.primary.pickBound(a, now) // it may be draining
	}
	g := p.group(a.backup)
	if i := p.boundBackup(a, now); i >= 0 {
		return p.backup, i
	}
	i := p.method.pick(g, a, now)
	if i < 0 && !a.backup && p.backup != nil {
		return p.backup, p.chooseBackup(a, now)
	}
	return g, i
}

// chooseBackup switches the request to the backup servers. If none is available and the request may queue, it switches
// back to the primary servers.
func (p *Pool) chooseBackup(a *PickArgs, now int64) int {
	var before triedSet
	if p.HasQueue() {
		before = a.tried.clone()
	}
	a.backup = true
	a.tried.clear()
	if a.triedBackup > 0 {
		a.tried.add(int(a.triedBackup - 1))
	}
	i := p.method.pick(p.backup, a, now)
	if i < 0 && p.HasQueue() {
		a.backup, a.tried = false, before
	}
	return i
}

// boundBackup returns the index of the available backup peer that the request is bound to, or -1. A client that was
// bound while the primary servers were down keeps its server after they recover.
func (p *Pool) boundBackup(a *PickArgs, now int64) int {
	if a.backup || p.backup == nil || a.triedBackup > 0 || !a.isBound() || p.primary.boundIndex(a) >= 0 {
		return -1
	}
	i := p.backup.boundIndex(a)
	if i < 0 || !p.backup.acceptsBound(i, now) {
		return -1
	}
	return i
}

// recordPick updates peer i's counters and marks it as tried.
func (g *group) recordPick(a *PickArgs, i int) *Peer {
	s, peer := &g.slots[i], &g.peers[i]
	h := s.hot
	if now := a.Now / int64(time.Second); now-h.checked > int64(s.failTimeout) {
		h.checked = now
	}
	h.conns++
	a.hadFailures = h.fails > 0
	peer.record.invalidateLoad()
	c := &peer.record.counters
	c.Requests++
	c.Selected = a.Now
	if h.conns == 1 && peer.Retired() {
		peer.shared.zombies++
	}
	if peer.Backup && !a.backup {
		a.triedBackup = int32(i) + 1
	} else {
		a.tried.add(i)
	}
	return peer
}

// pickBound returns the index of the request's sticky peer if it can take the request, or -1. A draining peer can.
func (g *group) pickBound(a *PickArgs, now int64) int {
	if !a.isBound() {
		return -1
	}
	i := g.boundIndex(a)
	if i < 0 || a.tried.has(i) || !g.acceptsBound(i, now) {
		return -1
	}
	return i
}

// isBound reports whether the request has a sticky server.
func (a *PickArgs) isBound() bool { return a.Bound != 0 || len(a.Hint) > 0 }

// boundIndex returns the index of the request's sticky peer, or -1 if it is not in g.
func (g *group) boundIndex(a *PickArgs) int {
	i, ok := int32(0), false
	if a.Bound != 0 {
		i, ok = g.byID()[a.Bound]
	} else {
		i, ok = g.bySID()[string(a.Hint)]
	}
	if !ok {
		return -1
	}
	return int(i)
}

// acceptsBound reports whether the peer at index i can take requests that are bound to it.
func (g *group) acceptsBound(i int, now int64) bool {
	s, peer := &g.slots[i], &g.peers[i]
	return peer.admit != admitNone && s.hot.conns < peer.maxConns && s.isLive(s.hot, now)
}

func (p *Pool) group(backup bool) *group {
	if backup && p.backup != nil {
		return p.backup
	}
	return p.primary
}

func (p *Pool) groups() []*group {
	if p.backup == nil {
		return []*group{p.primary}
	}
	return []*group{p.primary, p.backup}
}
