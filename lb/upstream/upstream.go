package upstream

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/internal/worklist"
)

// Upstream is the long-lived state of an upstream across reloads and membership changes: its inputs and the Pool built
// from them. Every change builds a new Pool and swaps one pointer, so a concurrent pick sees either the old peers or
// the new ones. It is safe for concurrent use.
type Upstream struct {
	name       config.UpstreamKey
	table      *Table
	activePool atomic.Pointer[Pool]

	isRemoved            atomic.Bool // a reload has removed the upstream
	possiblyDegradedFlag worklist.Flag
	unansweredFlag       worklist.Flag
	demandedFlag         worklist.Flag
	activeFlag           worklist.Flag
	removedServersFlag   worklist.Flag

	mu             sync.Mutex // serializes writers; picking does not take it
	inputs         poolInputs
	inputsRevision uint64         // counts changes to inputs, except admin states and health
	peerCountByID  map[PeerID]int // number of peers with each ID in the active pool; nil until the first SetHealth
	onPeersChanged func()         // may be nil
}

// poolInputs holds the latest data from which an upstream's Pool is built: configuration, runtime edits, DNS
// answers and health statuses.
type poolInputs struct {
	cfg        Config // the upstream as configured
	dnsAnswers map[config.Question][]config.Record
	edits      ServerEdits             // runtime edits and admin states
	health     map[PeerID]HealthStatus // results of active health checks

	removedServers    map[config.Question][]RemovedServer // see removed.go; the lists are immutable and not empty
	omittedDrainTimes map[config.Question]time.Duration   // see Upstream.KeepOmitted

	cachedServerList *serverList // built from cfg and edits; nil if stale
}

// HealthUpdate is the new health status of one peer.
type HealthUpdate struct {
	Peer   PeerID
	Health HealthStatus
}

func newUpstream(name config.UpstreamKey, table *Table) *Upstream {
	return &Upstream{name: name, table: table, inputs: poolInputs{
		dnsAnswers: map[config.Question][]config.Record{}, health: map[PeerID]HealthStatus{},
	}}
}

// now returns the time on the clock of PickArgs.Now.
func (u *Upstream) now() int64 { return u.table.now() }

// Key returns the key of the upstream.
func (u *Upstream) Key() config.UpstreamKey { return u.name }

// PoolPointer returns the pointer to the active pool. It holds nil until Table.Commit first activates the upstream.
func (u *Upstream) PoolPointer() *atomic.Pointer[Pool] { return &u.activePool }

// Pool returns the active pool.
func (u *Upstream) Pool() *Pool { return u.activePool.Load() }

// OnPeersChanged sets the function that is called after peers were added or removed, or none if f is nil. It must not block or use u.
func (u *Upstream) OnPeersChanged(f func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.onPeersChanged = f
}

// SetDNSAnswer replaces the answer to q. It is ignored if no server line needs q. On error nothing changes.
func (u *Upstream) SetDNSAnswer(q config.Question, a []config.Record) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	before, known := u.inputs.dnsAnswers[q]
	if known && slices.EqualFunc(before, a, config.Record.Equal) {
		return nil
	}
	if !slices.ContainsFunc(u.inputs.serverLines(), func(s Server) bool { return s.DNSQuery == q }) {
		return nil
	}
	removedBefore := u.inputs.removedServers[q]
	u.inputs.setRemoved(q, u.inputs.removedAfter(q, a))
	u.inputs.dnsAnswers[q] = a
	next, err := u.inputs.buildPool(u.activePool.Load())
	if err != nil {
		u.inputs.setRemoved(q, removedBefore)
		u.inputs.dnsAnswers[q] = before
		if !known {
			delete(u.inputs.dnsAnswers, q)
		}
		return err
	}
	u.swapPool(next)
	if known {
		u.reportDiscoveryChange(q, before, a)
	}
	return nil
}

// setEdits replaces the runtime edits and admin states.
func (u *Upstream) setEdits(e ServerEdits) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	before := u.inputs.edits
	oldList := u.inputs.cachedServerList
	u.inputs.setEdits(e)
	if before.sameServers(&e) {
		if !maps.Equal(before.AdminStates, u.inputs.edits.AdminStates) {
			u.applyAdminAndHealth()
		}
		return nil
	}
	next, err := u.inputs.buildPool(u.activePool.Load())
	if err != nil {
		u.inputs.edits = before
		u.inputs.cachedServerList = oldList
		return err
	}
	u.inputs.pruneDNSAnswers()
	u.swapPool(next)
	return nil
}

// Servers returns the configured server lines with runtime edits applied, but without DNS answers or admin states. The
// result is read-only.
func (u *Upstream) Servers() []Server {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.inputs.serverLines()
}

// ServersWithAdminStates is like Servers but also applies admin states that were set on a whole server line rather than
// on one of its addresses. The result is read-only.
func (u *Upstream) ServersWithAdminStates() []Server {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.inputs.edits.AdminStates) == 0 {
		return u.inputs.serverLines()
	}
	lines := slices.Clone(u.inputs.serverLines())
	for i := range lines {
		lines[i].Down, lines[i].Drain = u.inputs.edits.AdminStates[lines[i].LineID(u.name)].Apply(lines[i].Down, lines[i].Drain)
	}
	return lines
}

// AdminStates returns the admin states, by Peer.AdminStateKey or Server.LineID. The map is read-only.
func (u *Upstream) AdminStates() map[ServerID]AdminState {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.inputs.edits.AdminStates
}

// DNSQueries returns the distinct DNS queries that the upstream needs.
func (u *Upstream) DNSQueries() []config.Question {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.inputs.dnsQueries()
}

// SetHealth atomically updates the health status of the listed peers. Peers that are not in the upstream are ignored.
func (u *Upstream) SetHealth(list ...HealthUpdate) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if pool := u.Pool(); pool != nil && u.peerCountByID == nil {
		u.recountPeers(pool)
	}
	changed := false
	unhealthy := map[PeerID]bool{}
	for _, update := range list {
		if before, hasHealth := u.inputs.health[update.Peer]; u.peerCountByID[update.Peer] > 0 && (!hasHealth || before != update.Health) {
			u.inputs.health[update.Peer] = update.Health
			if update.Health.isFailing() {
				unhealthy[update.Peer] = true
			}
			changed = true
		}
	}
	if changed {
		u.noteUnhealthy(unhealthy)
		u.applyAdminAndHealth()
	}
}

// applyAdminAndHealth activates the current admin states and health statuses. u.mu must be held.
func (u *Upstream) applyAdminAndHealth() {
	if pool := u.activePool.Load(); pool != nil {
		next := pool.cloneWithAdminAndHealth(u.inputs.peerState)
		u.storePool(next)
		u.markPossiblyDegraded()
		next.markPeersWithoutTraffic()
		next.slowStartNewPeers(pool, u.now())
		next.wakeWaiters()
	}
}

// buildPool builds a pool from all inputs, based on old.
func (s *poolInputs) buildPool(old *Pool) (*Pool, error) {
	cfg := s.cfg
	cfg.Servers = s.resolvedServers()
	cfg.needsDNS = s.effectiveServerList().needsDNS
	return newPool(cfg, old, s.peerState)
}

// swapPool activates next. u.mu must be held.
func (u *Upstream) swapPool(next *Pool) {
	if next.shared.owner == nil {
		next.shared.owner = u
	}
	next.updateSharedLoad()
	before := u.activePool.Swap(next)
	u.markPossiblyDegraded()
	if len(u.inputs.removedServers) > 0 {
		u.table.withRemovedServers.Add(u, &u.removedServersFlag)
	}
	base := next.previousPool
	added := next.addedPeerRecords
	retired := next.TakeOver(before)
	u.table.pastUses.addRemoved(retired, u.now())
	next.markPeersWithoutTraffic()
	next.slowStartNewPeers(before, u.now())
	next.wakeWaiters()
	u.inputsRevision++
	if before != nil && before.hasSamePeers(next) {
		return
	}
	switch {
	case u.peerCountByID == nil:
	case base == before:
		u.updatePeerCounts(added, retired)
	default:
		u.recountPeers(next)
	}
	u.table.peersRevision.Add(1)
	if u.onPeersChanged != nil {
		u.onPeersChanged()
	}
}

// updatePeerCounts updates peerCountByID for added and removed peers; peers of identical server lines share a PeerID.
// It drops the health status of IDs that no peer has anymore.
func (u *Upstream) updatePeerCounts(added []*peerRecord, retired []*Peer) {
	for _, record := range added {
		u.peerCountByID[record.peerID(u.name)]++
	}
	for _, p := range retired {
		id := p.PeerID()
		u.peerCountByID[id]--
		if u.peerCountByID[id] == 0 {
			delete(u.peerCountByID, id)
			delete(u.inputs.health, id)
		}
	}
}

// recountPeers rebuilds peerCountByID from scratch, for a pool that was not derived from the one it replaces.
func (u *Upstream) recountPeers(next *Pool) {
	u.peerCountByID = map[PeerID]int{}
	u.updatePeerCounts(next.records(), nil)
	maps.DeleteFunc(u.inputs.health, func(id PeerID, _ HealthStatus) bool { return u.peerCountByID[id] == 0 })
}

// hasSamePeers reports whether p and q have the same peers in the same order.
func (p *Pool) hasSamePeers(q *Pool) bool {
	return slices.EqualFunc(p.groups(), q.groups(), func(g, h *peerGroup) bool { return slices.Equal(g.records, h.records) })
}

func (s *poolInputs) dnsQueries() []config.Question {
	l := s.effectiveServerList()
	if !l.needsDNS {
		return nil
	}
	var list []config.Question
	seen := map[config.Question]bool{{}: true}
	for i := range l.lines {
		if q := l.lines[i].DNSQuery; !seen[q] {
			seen[q] = true
			list = append(list, q)
		}
	}
	return list
}

// pruneDNSAnswers drops the DNS answers and removed servers that no line needs anymore.
func (s *poolInputs) pruneDNSAnswers() {
	if len(s.dnsAnswers)+len(s.removedServers)+len(s.omittedDrainTimes) == 0 {
		return
	}
	queries := s.dnsQueries()
	maps.DeleteFunc(s.dnsAnswers, func(q config.Question, _ []config.Record) bool { return !slices.Contains(queries, q) })
	maps.DeleteFunc(s.omittedDrainTimes, func(q config.Question, _ time.Duration) bool { return !slices.Contains(queries, q) })
	maps.DeleteFunc(s.removedServers, func(q config.Question, _ []RemovedServer) bool {
		return s.drainTime(q) == 0 || !slices.Contains(queries, q)
	})
}

// resolvedServers returns the server lines in order, with DNS-based lines expanded from their answers. It has no side effects.
func (s *poolInputs) resolvedServers() []Server {
	l := s.effectiveServerList()
	lines := l.lines
	if !l.needsDNS {
		return lines
	}
	out := make([]Server, 0, len(lines))
	var removed []Server
	for _, line := range lines {
		if line.DNSQuery == (config.Question{}) {
			out = append(out, line)
			continue
		}
		if s.drainTime(line.DNSQuery) > 0 {
			line.idHasAddress = true
			removed = s.appendRemoved(removed, &line)
		}
		out = append(out, line.expandDNSRecords(s.cfg.Key, s.dnsAnswers[line.DNSQuery])...)
	}
	return append(out, removed...)
}

// peerState returns a peer's admin state and health status.
func (s *poolInputs) peerState(p *Peer) (AdminState, HealthStatus) {
	if len(s.health) == 0 && len(s.edits.AdminStates) == 0 {
		return AdminNone, s.cfg.InitialHealth
	}
	health, hasHealth := s.health[p.PeerID()]
	if !hasHealth {
		health = s.cfg.InitialHealth
	}
	admin, hasAdmin := s.edits.AdminStates[p.AdminStateKey]
	if !hasAdmin {
		admin = s.edits.AdminStates[p.ServerLineID]
	}
	return admin, health
}
