package upstream

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
)

// Upstream is the long-lived state of an upstream across reloads and membership changes: its inputs and the Pool built
// from them. Every change builds a new Pool and swaps one pointer, so a concurrent pick sees either the old peers or
// the new ones. It is safe for concurrent use.
type Upstream struct {
	name    config.UpstreamKey
	now     func() int64 // the clock of PickArgs.Now
	current atomic.Pointer[Pool]

	mu       sync.Mutex // serializes writers; picking does not take it
	sources  sources
	revision uint64         // counts changes to sources, except admin states and health
	peers    map[PeerID]int // number of peers with each ID in the active pool
	changed  chan struct{}  // closed when the set of peers changes
	changes  atomic.Uint64  // number of such changes
}

// sources holds the latest value of each input to an upstream.
type sources struct {
	file    Config                              // from the configuration
	answers map[config.Question][]config.Record // from DNS
	edits   Edits                               // runtime edits and admin states
	health  map[PeerID]HealthStatus             // from health checks

	list *serverList // built from file and edits; nil if stale
}

// HealthUpdate is the new health status of one peer.
type HealthUpdate struct {
	Peer   PeerID
	Health HealthStatus
}

func newUpstream(name config.UpstreamKey, now func() int64) *Upstream {
	if now == nil {
		now = func() int64 { return 0 }
	}
	return &Upstream{name: name, now: now, changed: make(chan struct{}), sources: sources{
		answers: map[config.Question][]config.Record{}, health: map[PeerID]HealthStatus{},
	}}
}

// Key returns the key of the upstream.
func (u *Upstream) Key() config.UpstreamKey { return u.name }

// Current returns the pointer to the active pool. It holds nil until the upstream's first Change is committed.
func (u *Upstream) Current() *atomic.Pointer[Pool] { return &u.current }

// Pool returns the active pool.
func (u *Upstream) Pool() *Pool { return u.current.Load() }

// Changed returns a channel that is closed the next time peers are added or removed. Call it before reading the Pool's
// peers to avoid missing a change.
func (u *Upstream) Changed() <-chan struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.changed
}

// PeersRevision returns a number that increases whenever peers are added or removed.
func (u *Upstream) PeersRevision() uint64 { return u.changes.Load() }

// SetDNSAnswer replaces the answer to q. It is ignored if no server line needs q. On error nothing changes.
func (u *Upstream) SetDNSAnswer(q config.Question, a []config.Record) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !slices.Contains(u.sources.dnsQueries(), q) {
		return nil
	}
	before, known := u.sources.answers[q]
	if known && slices.EqualFunc(before, a, config.Record.Equal) {
		return nil
	}
	u.sources.answers[q] = a
	next, err := u.sources.build(u.current.Load())
	if err != nil {
		if u.sources.answers[q] = before; !known {
			delete(u.sources.answers, q)
		}
		return err
	}
	u.swap(next)
	return nil
}

// setEdits replaces the runtime edits and admin states.
func (u *Upstream) setEdits(e Edits) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	before, oldList := u.sources.edits, u.sources.list
	u.sources.setEdits(e)
	if before.sameServers(&e) {
		if !maps.Equal(before.AdminStates, u.sources.edits.AdminStates) {
			u.applyStates()
		}
		return nil
	}
	next, err := u.sources.build(u.current.Load())
	if err != nil {
		u.sources.edits, u.sources.list = before, oldList
		return err
	}
	u.sources.pruneAnswers()
	u.swap(next)
	return nil
}

// Servers returns the configured server lines with runtime edits applied, but without DNS answers or admin states. The
// result is read-only.
func (u *Upstream) Servers() []Server {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.sources.lines()
}

// Lines is like Servers but applies the admin states of whole lines. The result is read-only.
func (u *Upstream) Lines() []Server {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.sources.edits.AdminStates) == 0 {
		return u.sources.lines()
	}
	lines := slices.Clone(u.sources.lines())
	for i := range lines {
		lines[i].Down, lines[i].Drain = u.sources.edits.AdminStates[lines[i].LineID(u.name)].Apply(lines[i].Down, lines[i].Drain)
	}
	return lines
}

// Orders returns the admin states, by Peer.AdminID or Server.LineID. The map is read-only.
func (u *Upstream) Orders() map[ServerID]AdminState {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.sources.edits.AdminStates
}

// DNSQueries returns the distinct DNS queries that the upstream needs.
func (u *Upstream) DNSQueries() []config.Question {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.sources.dnsQueries()
}

// SetHealth atomically updates the health status of the listed peers. Peers that are not in the upstream are ignored.
func (u *Upstream) SetHealth(list ...HealthUpdate) {
	u.mu.Lock()
	defer u.mu.Unlock()
	changed := false
	for _, j := range list {
		if before, hasHealth := u.sources.health[j.Peer]; u.peers[j.Peer] > 0 && (!hasHealth || before != j.Health) {
			u.sources.health[j.Peer] = j.Health
			changed = true
		}
	}
	if changed {
		u.applyStates()
	}
}

// applyStates activates the current admin states and health statuses. u.mu must be held.
func (u *Upstream) applyStates() {
	if pool := u.current.Load(); pool != nil {
		next := pool.replaceWithStates(u.sources.peerState)
		u.current.Store(next)
		next.slowStartNewPeers(pool, u.now())
		next.wakeQueue()
	}
}

// build builds a pool from all inputs, based on old.
func (s *sources) build(old *Pool) (*Pool, error) {
	cfg := s.file
	cfg.Servers = s.servers()
	return newPool(cfg, old, s.peerState)
}

// swap activates next. u.mu must be held.
func (u *Upstream) swap(next *Pool) {
	before := u.current.Swap(next)
	base, added := next.base, next.added
	retired := next.TakeOver(before)
	next.slowStartNewPeers(before, u.now())
	next.wakeQueue()
	u.revision++
	if before != nil && before.hasSamePeers(next) {
		return
	}
	if before != nil && base == before {
		u.updatePeerCounts(added, retired)
	} else {
		u.recountPeers(next)
	}
	u.changes.Add(1)
	close(u.changed)
	u.changed = make(chan struct{})
}

// updatePeerCounts accounts for added and removed peers; those of identical lines share a PeerID. It drops the health
// status of IDs that are gone.
func (u *Upstream) updatePeerCounts(added []*peerRecord, retired []*Peer) {
	for _, record := range added {
		u.peers[record.peerID(u.name)]++
	}
	for _, p := range retired {
		id := p.PeerID()
		if u.peers[id]--; u.peers[id] == 0 {
			delete(u.peers, id)
			delete(u.sources.health, id)
		}
	}
}

// recountPeers rebuilds the counts for a pool that was not built on its predecessor.
func (u *Upstream) recountPeers(next *Pool) {
	u.peers = map[PeerID]int{}
	u.updatePeerCounts(next.records(), nil)
	maps.DeleteFunc(u.sources.health, func(id PeerID, _ HealthStatus) bool { return u.peers[id] == 0 })
}

// hasSamePeers reports whether p and q have the same peers in the same order.
func (p *Pool) hasSamePeers(q *Pool) bool {
	return slices.EqualFunc(p.groups(), q.groups(), func(g, h *group) bool { return slices.Equal(g.records, h.records) })
}

// dnsQueries returns the distinct DNS queries of all lines.
func (s *sources) dnsQueries() []config.Question {
	l := s.effectiveList()
	if !l.needsDNS {
		return nil
	}
	var list []config.Question
	for _, line := range l.lines {
		if q := line.Query; q != (config.Question{}) && !slices.Contains(list, q) {
			list = append(list, q)
		}
	}
	return list
}

// pruneAnswers drops DNS answers that no line needs anymore.
func (s *sources) pruneAnswers() {
	if len(s.answers) == 0 {
		return
	}
	queries := s.dnsQueries()
	maps.DeleteFunc(s.answers, func(q config.Question, _ []config.Record) bool { return !slices.Contains(queries, q) })
}

// servers returns the server lines in order, with DNS-based lines expanded from their answers. It has no side effects.
func (s *sources) servers() []Server {
	l := s.effectiveList()
	lines := l.lines
	if !l.needsDNS {
		return lines
	}
	out := make([]Server, 0, len(lines))
	for _, line := range lines {
		if line.Query == (config.Question{}) {
			out = append(out, line)
			continue
		}
		out = append(out, line.expandRecords(s.file.Key, s.answers[line.Query], s.file.Method.AllowsBackup())...)
	}
	return out
}

// peerState returns a peer's admin state and health status.
func (s *sources) peerState(p *Peer) (AdminState, HealthStatus) {
	if len(s.health) == 0 && len(s.edits.AdminStates) == 0 {
		return AdminNone, s.file.InitialHealth
	}
	health, hasHealth := s.health[p.PeerID()]
	if !hasHealth {
		health = s.file.InitialHealth
	}
	admin, hasAdmin := s.edits.AdminStates[p.AdminID]
	if !hasAdmin {
		admin = s.edits.AdminStates[p.Line]
	}
	return admin, health
}
