package upstream

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/weir-lb/weir/config"
)

// noLimit represents nginx's 0 (unlimited) in a slot's limits.
const noLimit = math.MaxInt32

// NewPool builds a pool from cfg. Peers that also exist in old (same line, address and route) share their record with
// it, so active requests, failures, weights, counters and idle connections carry over. NewPool does not modify old, so
// the result can be discarded without cleanup. Call TakeOver to activate it. old may be nil.
func NewPool(cfg Config, old *Pool) (*Pool, error) { return newPool(cfg, old, nil) }

// newPool is like NewPool but also applies admin states and health statuses.
func newPool(cfg Config, old *Pool, of peerStateFunc) (*Pool, error) {
	same := old.sharedPrefixLen(cfg.Servers)
	if err := validateServers(&cfg, same); err != nil {
		return nil, err
	}
	if cfg.Rand == nil {
		cfg.Rand = rand.NewPCG(rand.Uint64(), rand.Uint64())
	}
	p := &Pool{name: cfg.Key, methodConfig: cfg.Method, queue: cfg.Queue, method: newMethod(&cfg.Method, cfg.Rand), sticky: newStickyPolicy(cfg.Sticky, cfg.Key)}
	if old == nil {
		p.shared = &sharedState{nextRampUp: never}
	} else {
		p.shared, p.base = old.shared, old
	}
	p.lines = cfg.Servers
	if same == 0 || !p.extend(&cfg, same) {
		p.buildGroups(&cfg)
	}
	for _, g := range p.groups() {
		g.loads.active = old == nil // otherwise set by TakeOver
		for i := range g.peers {
			g.peers[i].shared = p.shared
		}
	}
	p.prepare()
	if old == nil {
		p.updateKnown()
	}
	p.single = len(p.primary.peers) == 1 && p.backup == nil
	p.hasSlowStart = cfg.Method.AllowsSlowStart() && !p.single && anySlowStart(cfg.Servers)
	p.applyStates(of)
	return p, nil
}

func anySlowStart(servers []Server) bool {
	for i := range servers {
		if servers[i].SlowStart > 0 {
			return true
		}
	}
	return false
}

// prepare builds the lookup tables and method state that picking needs.
func (p *Pool) prepare() {
	var before []*group
	if p.base != nil {
		before = p.base.groups()
	}
	for i, g := range p.groups() {
		var was *group
		if i < len(before) {
			was = before[i]
		}
		if was != nil {
			g.prebuildIndexes(was)
		}
		p.method.prepare(g, was)
	}
}

// validateServers checks the servers in cfg, skipping the first checked ones, which were validated earlier.
func validateServers(cfg *Config, checked int) error {
	primaries := 0
	for i := checked; i < len(cfg.Servers); i++ {
		s := &cfg.Servers[i]
		if err := s.Check(); err != nil {
			return fmt.Errorf("upstream %q: server %q: %w", cfg.Key, s.Name, err)
		}
		switch {
		case s.Backup && !cfg.Method.AllowsBackup():
			return fmt.Errorf("upstream %q: server %q: balancing method does not support parameter \"backup\"", cfg.Key, s.Name)
		case !s.Backup:
			primaries += len(s.Addrs)
		}
	}
	if primaries == 0 && checked == 0 && !cfg.AllowEmpty {
		return fmt.Errorf("no servers in upstream %q", cfg.Key)
	}
	return nil
}

// buildGroups creates the peers. If the remaining peers of the previous pool keep their order, as when servers are
// added or removed one at a time, they are simply copied. Otherwise each one is looked up.
func (p *Pool) buildGroups(cfg *Config) {
	known, total := p.knownRecords(), 0
	for i := range cfg.Servers {
		total += len(cfg.Servers[i].Addrs)
	}
	for _, inOrder := range []bool{p.base != nil && !p.shared.hasDuplicates, false} {
		b := &groupBuilder{cfg: cfg, known: known, newRecord: newRecordAllocator(total, len(known) == 0), seen: map[peerIdentity]int{}, inOrder: inOrder}
		p.primary = b.buildGroup(false, p.base)
		p.backup = b.buildGroup(true, p.base)
		p.hasDuplicates, p.added = b.hasDuplicates, b.added
		if !b.outOfOrder {
			break
		}
	}
	if len(p.backup.peers) == 0 {
		p.backup = nil
	}
}

// groupBuilder builds the groups of a pool.
type groupBuilder struct {
	cfg           *Config
	known         map[peerIdentity]*peerRecord // records of the previous pool
	newRecord     func() *peerRecord
	seen          map[peerIdentity]int // number of lookups per identity
	added         []*peerRecord        // new records
	hasDuplicates bool                 // two server lines are identical
	inOrder       bool                 // assume that remaining peers keep their order
	outOfOrder    bool                 // that assumption failed
}

// buildGroup builds the primary or the backup group.
func (b *groupBuilder) buildGroup(backup bool, base *Pool) *group {
	g := &group{equalWeights: true, scale: 1, lookup: &peerIndex{}}
	servers, n := b.cfg.Servers, 0
	for i := range servers {
		if servers[i].Backup == backup {
			n += len(servers[i].Addrs)
		}
	}
	g.slots, g.peers = make([]slot, n), make([]Peer, n)
	g.records, g.inflight, g.rr = make([]*peerRecord, n), make([]*inflightStats, n), make([]*rrState, n)
	g.loads = newLoadCache(roundRobin{}, g.rr)
	rest := base.peersOf(backup)
	n = 0
	for i := range servers {
		if servers[i].Backup != backup {
			continue
		}
		for _, addr := range servers[i].Addrs {
			var before *Peer
			if b.inOrder {
				before = b.findExisting(&rest, &servers[i], addr)
			}
			g.initPeer(n, b.cfg.Key, &servers[i], peerSource{addr, before})
			b.attachRecord(g, n, &servers[i], before)
			n++
		}
	}
	return g
}

// peersOf returns the primary or the backup peers of p, which may be nil.
func (p *Pool) peersOf(backup bool) []Peer {
	if p == nil || backup && p.backup == nil {
		return nil
	}
	return p.group(backup).peers
}

// findExisting looks for a server's address in the rest of the previous pool's peers and returns nil if it is new.
// Skipped peers count as removed.
func (b *groupBuilder) findExisting(rest *[]Peer, s *Server, addr Addr) *Peer {
	is := func(p *Peer) bool {
		id := &p.record.identity
		return p.Addr == addr && id.line == s.identity() && id.route == s.Route
	}
	at := 0
	if len(*rest) == 0 || !is(&(*rest)[0]) {
		if b.known[peerIdentity{line: s.identity(), addr: addr.String(), route: s.Route}] == nil {
			return nil
		}
		for at < len(*rest) && !is(&(*rest)[at]) {
			at++
		}
	}
	if at == len(*rest) { // already skipped, or in the other group
		b.outOfOrder = true
		return nil
	}
	p := &(*rest)[at]
	*rest = (*rest)[at+1:]
	return p
}

// newRecordAllocator returns a function that allocates peer records. Records of a new upstream are contiguous, for
// cache locality. Records added later are allocated separately, so that one of them does not keep its whole batch
// alive.
func newRecordAllocator(n int, together bool) func() *peerRecord {
	if !together {
		return func() *peerRecord {
			return &peerRecord{hot: &hotState{}, rr: &rrState{}, inflight: &inflightStats{}, accessed: longAgo, slowStartAt: longAgo, suspectedAt: longAgo}
		}
	}
	hots, turns, ages := make([]hotState, n), make([]rrState, n), make([]inflightStats, n)
	return func() *peerRecord {
		r := &peerRecord{hot: &hots[0], rr: &turns[0], inflight: &ages[0], accessed: longAgo, slowStartAt: longAgo, suspectedAt: longAgo}
		hots, turns, ages = hots[1:], turns[1:], ages[1:]
		return r
	}
}

// peerSource is a server address and its peer in the previous pool. previous is nil if the peer is new or must be
// looked up.
type peerSource struct {
	addr     Addr
	previous *Peer
}

// initPeer sets the immutable fields of the peer at index n.
func (g *group) initPeer(n int, upstream config.UpstreamKey, s *Server, at peerSource) {
	p := &g.peers[n]
	p.upstream = upstream
	p.Server, p.Addr, p.Backup, p.hasSimpleID = s.Name, at.addr, s.Backup, s.hasSimpleID()
	if o := at.previous; o != nil && p.hasSimpleID && o.hasSimpleID && o.Server == s.Name {
		p.Text, p.SID, p.ID, p.Line, p.AdminID = o.Text, o.SID, o.ID, o.Line, o.AdminID
	} else {
		p.computeIDs(s)
	}
	p.inputs = StateInputs{Down: s.Down, Drain: s.Drain}
	p.maxConns, p.weight, p.slowStart = normalizeLimit(s.MaxConns), int32(s.Weight), int64(s.SlowStart)
	p.slot = &g.slots[n]
	*p.slot = slot{
		weight:      int32(s.Weight),
		failLimit:   normalizeLimit(s.MaxFails),
		failTimeout: int32(min(s.FailTimeout/time.Second, math.MaxInt32)),
	}
	g.totalWeight += int64(s.Weight)
	g.equalWeights = g.equalWeights && s.Weight == int(g.slots[0].weight)
}

// hasSimpleID reports whether the IDs of the server's peer depend only on its name, address and route.
func (s *Server) hasSimpleID() bool {
	return len(s.Addrs) == 1 && s.Query == config.Question{} && s.Line == 0
}

// computeIDs sets the peer's address text and IDs.
func (p *Peer) computeIDs(s *Server) {
	p.Text = p.Addr.String()
	p.SID, p.ID = routeID(s.Route, p.Text), NewServerID(p.upstream, s.idName(p.Text))
	if p.Line = s.Line; p.Line == 0 {
		p.Line = s.LineID(p.upstream)
	}
	if p.AdminID = p.Line; p.ID != p.Line {
		p.AdminID = NewServerID(p.upstream, p.Text)
	}
}

// attachRecord links the peer at index n to its existing record or a new one.
func (b *groupBuilder) attachRecord(g *group, n int, s *Server, before *Peer) {
	p := &g.peers[n]
	r := (*peerRecord)(nil)
	if before != nil {
		r = before.record
	} else {
		r = b.findOrCreateRecord(peerIdentity{line: s.identity(), addr: p.Text, route: s.Route}, g, n)
	}
	p.record, g.records[n], g.rr[n], g.inflight[n] = r, r, r.rr, r.inflight
	p.slot.hot = r.hot
}

// findOrCreateRecord returns the record for id, creating one for the peer at index n if needed.
func (b *groupBuilder) findOrCreateRecord(id peerIdentity, g *group, n int) *peerRecord {
	nth := b.seen[id]
	b.seen[id]++
	if nth > 0 {
		b.hasDuplicates, b.outOfOrder = true, b.inOrder
	}
	id.nth = nth
	if r := b.known[id]; r != nil {
		return r
	}
	r := b.newRecord()
	r.identity, r.loads, r.index = id, g.loads, int32(n)
	*r.hot = hotState{checked: longAgo, buckets: [2]int16{bucketMillis, bucketMillis}}
	weight := g.slots[n].weight
	*r.rr = rrState{effective: weight, weight: weight}
	b.added = append(b.added, r)
	return r
}

// normalizeLimit maps a configured limit of 0 to noLimit, so that one comparison suffices.
func normalizeLimit(n int) int32 {
	if n == 0 {
		return noLimit
	}
	return int32(min(n, noLimit-1))
}
