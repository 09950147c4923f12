package upstream

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/sticky"
)

// noLimit stands for a max_conns or max_fails of 0, which means unlimited.
const noLimit = math.MaxInt32

// NewPool builds a pool from cfg. Peers that also exist in old (same line, address and route) share their record with
// it, so active requests, failures, weights, counters and idle connections carry over. NewPool does not modify old, so
// the result can be discarded without cleanup. Call TakeOver to activate it. old may be nil.
func NewPool(cfg Config, old *Pool) (*Pool, error) { return newPool(cfg, old, nil) }

// newPool is like NewPool but also applies admin states and health statuses.
func newPool(cfg Config, old *Pool, of peerStateFunc) (*Pool, error) {
	same := old.numUnchangedServerLines(cfg.Servers)
	if err := validateServers(&cfg, same); err != nil {
		return nil, err
	}
	if cfg.Rand == nil {
		cfg.Rand = rand.NewPCG(rand.Uint64(), rand.Uint64())
	}
	cfg.Sticky.OwnIDs = translateServerIDs(cfg.Servers, cfg.Sticky.OtherUpstreams, cfg.Key)
	p := &Pool{
		name:         cfg.Key,
		methodConfig: cfg.Method,
		needsDNS:     cfg.needsDNS,
		sharesLoad:   cfg.SharesLoad,
		hashesUsers:  cfg.HashesUsers,
		queueConfig:  cfg.Queue,
		ejection:     cfg.Ejection,
		method:       withPriorities(newMethod(&cfg.Method, cfg.Rand), cfg.Method.Kind, cfg.Servers),
	}
	cfg.Sticky.Backends = poolBackends{p}
	p.sticky = sticky.NewPolicy(cfg.Sticky, cfg.Key)
	if old == nil {
		p.shared = &sharedPoolState{nextSlowStartStep: timeNever}
	} else {
		p.shared = old.shared
		p.previousPool = old
	}
	p.serverLines = cfg.Servers
	p.locality = cfg.Locality
	if same == 0 || !p.appendServers(&cfg, same) {
		p.buildGroups(&cfg)
	}
	for _, g := range p.groups() {
		g.loadCache.inActivePool = old == nil // A pool that replaces another becomes the active one only in TakeOver.
		for i := range g.peers {
			g.peers[i].poolState = p.shared
		}
	}
	p.prepareGroups()
	if old == nil {
		p.updateRecordIndex()
	}
	p.isSinglePeer = len(p.primary.peers) == 1 && p.backup == nil
	if p.BindsOnlyByHash() {
		p.requireFailureRuns()
	}
	p.hasSlowStart = cfg.Method.AllowsSlowStart() && !p.isSinglePeer &&
		(cfg.Ejection.SlowStart > 0 || slices.ContainsFunc(cfg.Servers, func(s Server) bool { return s.SlowStart > 0 }))
	p.applyAdminAndHealth(of)
	return p, nil
}

// prepareGroups builds the lookup tables and the balancing method's state for the primary and backup peer groups.
func (p *Pool) prepareGroups() {
	var before []*peerGroup
	if p.previousPool != nil {
		before = p.previousPool.groups()
	}
	for i, g := range p.groups() {
		var was *peerGroup
		if i < len(before) {
			was = before[i]
		}
		if was != nil {
			g.prebuildIndexes(was)
		}
		p.method.prepare(g, was)
	}
}

// validateServers validates cfg.Servers[checked:]; the earlier servers have already been validated.
func validateServers(cfg *Config, checked int) error {
	primaries := 0
	for i := checked; i < len(cfg.Servers); i++ {
		s := &cfg.Servers[i]
		if err := s.Check(); err != nil {
			return fmt.Errorf("upstream %q: server %q: %w", cfg.Key, s.Name, err)
		}
		switch {
		case s.isUnsupportedBackup(&cfg.Method):
			return fmt.Errorf("upstream %q: server %q: balancing method does not support parameter \"backup\"", cfg.Key, s.Name)
		case !s.Backup:
			primaries += len(s.Addrs)
		}
	}
	if primaries == 0 && checked == 0 && !cfg.AllowNoServers {
		return fmt.Errorf("no servers in upstream %q", cfg.Key)
	}
	return nil
}

// buildGroups creates the pool's primary and backup peers. Peers kept from the previous pool are simply copied if their
// order is unchanged, as when servers are added or removed one at a time. Otherwise each one is looked up by identity.
func (p *Pool) buildGroups(cfg *Config) {
	known := p.previousPeerRecords()
	total := 0
	for i := range cfg.Servers {
		total += len(cfg.Servers[i].Addrs)
	}
	for _, inOrder := range []bool{p.previousPool != nil && !p.shared.hasDuplicateServerLines, false} {
		b := &groupBuilder{
			cfg:                   cfg,
			previousPeerRecords:   known,
			newRecord:             newRecordAllocator(total, len(known) == 0),
			occurrencesByIdentity: map[peerIdentity]int{},
			assumeSamePeerOrder:   inOrder,
		}
		p.primary = b.buildGroup(false, p.previousPool)
		p.backup = b.buildGroup(true, p.previousPool)
		p.hasDuplicateServerLines = b.hasDuplicateServerLines
		p.addedPeerRecords = b.addedPeerRecords
		if !b.peersReordered {
			break
		}
	}
	if len(p.backup.peers) == 0 {
		p.backup = nil
	}
}

// groupBuilder builds a pool's groups of primary and backup peers.
type groupBuilder struct {
	cfg                     *Config
	previousPeerRecords     map[peerIdentity]*peerRecord
	newRecord               func() *peerRecord
	occurrencesByIdentity   map[peerIdentity]int // how often each peer identity has occurred so far, to distinguish identical server lines
	addedPeerRecords        []*peerRecord
	hasDuplicateServerLines bool // two server lines are identical
	assumeSamePeerOrder     bool // assume that the peers kept from the previous pool are in the same order
	peersReordered          bool // the peers are not in the previous pool's order, so the build must be repeated without assumeSamePeerOrder
}

func (b *groupBuilder) buildGroup(backup bool, base *Pool) *peerGroup {
	g := &peerGroup{equalWeights: true, weightScale: 1, idIndex: &peerIndex{}}
	servers := b.cfg.Servers
	n := 0
	for i := range servers {
		if servers[i].Backup == backup {
			n += len(servers[i].Addrs)
		}
	}
	g.pickStates = make([]peerPickState, n)
	g.peers = make([]Peer, n)
	g.records = make([]*peerRecord, n)
	g.inflight = make([]*inflightStats, n)
	g.rrStates = make([]*rrState, n)
	g.loadCache = newPeerLoadCache(roundRobin{}, g.rrStates)
	rest := base.peersOf(backup)
	n = 0
	for i := range servers {
		if servers[i].Backup != backup {
			continue
		}
		for _, addr := range servers[i].Addrs {
			var before *Peer
			if b.assumeSamePeerOrder {
				before = b.findPreviousPeer(&rest, &servers[i], addr)
			}
			g.initPeer(n, b.cfg.Key, &servers[i], addrAndPreviousPeer{addr, before})
			b.attachPeerRecord(g, n, &servers[i], before)
			n++
		}
	}
	return g
}

// peersOf returns the primary or the backup peers of p. p may be nil.
func (p *Pool) peersOf(backup bool) []Peer {
	if p == nil || (backup && p.backup == nil) {
		return nil
	}
	return p.group(backup).peers
}

// findPreviousPeer searches rest, the previous pool's unmatched peers, for the peer of server s at addr, and returns nil if
// there is none. Peers before the match are treated as removed.
func (b *groupBuilder) findPreviousPeer(rest *[]Peer, s *Server, addr Addr) *Peer {
	is := func(p *Peer) bool {
		id := &p.record.identity
		return p.Addr == addr && id.serverLine == s.identity() && id.route == s.Route
	}
	at := 0
	if len(*rest) == 0 || !is(&(*rest)[0]) {
		if b.previousPeerRecords[peerIdentity{serverLine: s.identity(), addr: addr.String(), route: s.Route}] == nil {
			return nil
		}
		for at < len(*rest) && !is(&(*rest)[at]) {
			at++
		}
	}
	// The peer was in the previous pool but is not among its unmatched peers (rest): it was reordered, or moved between
	// primary and backup.
	if at == len(*rest) {
		b.peersReordered = true
		return nil
	}
	p := &(*rest)[at]
	*rest = (*rest)[at+1:]
	return p
}

// newRecordAllocator returns a function that allocates peer records. Records of a new upstream are contiguous, for
// cache locality. Records added later are allocated separately, so that one of them does not keep its whole batch
// alive.
func newRecordAllocator(n int, contiguous bool) func() *peerRecord {
	if !contiguous {
		return func() *peerRecord {
			return &peerRecord{
				hotState:             &peerHotState{},
				rrState:              &rrState{},
				inflight:             &inflightStats{},
				lastFailureAtSeconds: timeUnset,
				slowStartBeganAt:     timeUnset,
				failureReportedAt:    timeUnset,
			}
		}
	}
	hots := make([]peerHotState, n)
	rrs := make([]rrState, n)
	inflights := make([]inflightStats, n)
	return func() *peerRecord {
		r := &peerRecord{
			hotState:             &hots[0],
			rrState:              &rrs[0],
			inflight:             &inflights[0],
			lastFailureAtSeconds: timeUnset,
			slowStartBeganAt:     timeUnset,
			failureReportedAt:    timeUnset,
		}
		hots = hots[1:]
		rrs = rrs[1:]
		inflights = inflights[1:]
		return r
	}
}

// addrAndPreviousPeer pairs a server address with the peer that had it in the pool being replaced. previous is nil if
// the address is new, or if the peers were reordered and are matched by identity instead.
type addrAndPreviousPeer struct {
	addr     Addr
	previous *Peer
}

// initPeer sets the immutable fields of the peer at index n.
func (g *peerGroup) initPeer(n int, upstream config.UpstreamKey, s *Server, at addrAndPreviousPeer) {
	p := &g.peers[n]
	p.upstream = upstream
	p.ServerName = s.Name
	p.Addr = at.addr
	p.Backup = s.Backup
	p.priority = s.priority
	p.hasSingleStaticAddr = s.hasSingleStaticAddr()
	if o := at.previous; o != nil && p.hasSingleStaticAddr && o.hasSingleStaticAddr && o.ServerName == s.Name {
		p.AddrText = o.AddrText
		p.StickyID = o.StickyID
		p.ID = o.ID
		p.ServerLineID = o.ServerLineID
		p.AdminStateKey = o.AdminStateKey
	} else {
		p.computeIDs(s)
	}
	p.stateInputs = StateInputs{Down: s.Down, Drain: s.Drain, Terminating: s.Terminating}
	p.drainDeadline = s.drainDeadline
	p.isDiscovered = s.needsDNS() && s.DNSQuery.Discovery.IsZero()
	p.hashesByAddress = s.needsDNS() && (s.DNSQuery.Service == "" || len(s.Addrs) > 1)
	p.backendName = s.backendName()
	p.clientsFollowName = s.clientsFollowName()
	p.Locality = s.Locality
	p.maxConns = zeroToNoLimit(s.MaxConns)
	p.weight = int32(s.Weight)
	p.slowStartNanos = int64(s.SlowStart)
	p.pickState = &g.pickStates[n]
	*p.pickState = peerPickState{
		weight:             int32(s.Weight),
		maxFails:           zeroToNoLimit(s.MaxFails),
		failTimeoutSeconds: int32(min(s.FailTimeout/time.Second, math.MaxInt32)),
	}
	g.totalWeight += int64(s.Weight)
	g.equalWeights = g.equalWeights && s.Weight == int(g.pickStates[0].weight)
}

// hasSingleStaticAddr reports whether the server has exactly one address that does not come from DNS or service
// discovery. Its peer's IDs then depend only on its name, address and route.
func (s *Server) hasSingleStaticAddr() bool {
	return len(s.Addrs) == 1 && s.DNSQuery == config.Question{} && s.ParentLineID == 0
}

// computeIDs sets the peer's address text and IDs.
func (p *Peer) computeIDs(s *Server) {
	p.AddrText = p.Addr.String()
	p.OtherAddrText = s.otherAddrText(p.Addr)
	p.StickyID = plainStickyID(s.Route, p.AddrText)
	p.ID = NewServerID(p.upstream, s.serverIDHashInput(p.AddrText))
	p.aliasID = s.aliasID(p.upstream, p.AddrText)
	p.ServerLineID = s.ParentLineID
	if p.ServerLineID == 0 {
		p.ServerLineID = s.LineID(p.upstream)
	}
	p.AdminStateKey = p.ServerLineID
	if p.ID != p.ServerLineID {
		p.AdminStateKey = NewServerID(p.upstream, p.AddrText)
	}
}

// attachPeerRecord links the peer at index n to the peerRecord that holds its runtime state: the one from the previous
// pool, or a new one.
func (b *groupBuilder) attachPeerRecord(g *peerGroup, n int, s *Server, before *Peer) {
	p := &g.peers[n]
	r := (*peerRecord)(nil)
	if before != nil {
		r = before.record
	} else {
		r = b.findOrCreateRecord(peerIdentity{serverLine: s.identity(), addr: p.AddrText, route: s.Route}, g, n)
	}
	p.record = r
	g.records[n] = r
	g.rrStates[n] = r.rrState
	g.inflight[n] = r.inflight
	p.pickState.hotState = r.hotState
}

// findOrCreateRecord returns the previous pool's peerRecord (runtime state) for id, or creates one for the peer at
// index n.
func (b *groupBuilder) findOrCreateRecord(id peerIdentity, g *peerGroup, n int) *peerRecord {
	nth := b.occurrencesByIdentity[id]
	b.occurrencesByIdentity[id]++
	if nth > 0 {
		b.hasDuplicateServerLines = true
		b.peersReordered = b.assumeSamePeerOrder
	}
	id.duplicateIndex = nth
	if r := b.previousPeerRecords[id]; r != nil {
		return r
	}
	r := b.newRecord()
	r.identity = id
	r.loadCache = g.loadCache
	r.indexInGroup = int32(n)
	*r.hotState = peerHotState{failPeriodStart: timeUnset, roundedAvgLatencies: [2]int16{latencyBucketWidthMillis, latencyBucketWidthMillis}}
	weight := g.pickStates[n].weight
	*r.rrState = rrState{effectiveWeight: weight, weight: weight}
	b.addedPeerRecords = append(b.addedPeerRecords, r)
	return r
}

// zeroToNoLimit maps a configured limit of 0 to noLimit, so that one comparison suffices.
func zeroToNoLimit(n int) int32 {
	if n == 0 {
		return noLimit
	}
	return int32(min(n, noLimit-1))
}
