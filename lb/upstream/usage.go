package upstream

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/idle"
)

// pastUses holds the use of addresses that the active peer records do not show: that through removed peers, and that by the old
// processes of an upgrade.
type pastUses struct {
	mu           sync.Mutex // taken before an upstream's lock
	removedInUse []*Peer
	lastUsedAt   map[config.UpstreamKey]map[string]int64 // by address
	nextPruneAt  int64
}

// pastUsePruneInterval is how often the uses that are older than idle.MaxDuration are dropped.
const pastUsePruneInterval = int64(time.Hour)

// use returns the use of the peer at time now. ok is false if it has had no request. The upstream's lock must be held.
func (r *peerRecord) use(now int64) (u idle.Use, ok bool) {
	u, ok = r.useByAttempts(now)
	if r.sticky == nil {
		return u, ok
	}
	if pending := int(r.sticky.pending.Load()); pending > 0 {
		return idle.Use{InFlight: u.InFlight + pending}, true
	}
	return u, ok
}

func (r *peerRecord) useByAttempts(now int64) (u idle.Use, ok bool) {
	switch c := r.counters; {
	case r.hotState.activeConns > 0:
		return idle.Use{InFlight: int(r.hotState.activeConns)}, true
	case c == nil || (c.Requests == 0 && c.Released == 0):
		return u, false
	case c.Released == 0: // only the old process of an upgrade has used the peer
		return idle.Use{Age: time.Duration(max(now-c.Selected, 0))}, true
	default:
		return idle.Use{Age: time.Duration(max(now-c.Released, 0))}, true
	}
}

func (p *Peer) use(now int64) (idle.Use, bool) {
	p.poolState.mu.Lock()
	defer p.poolState.mu.Unlock()
	return p.record.use(now)
}

// addRemoved follows removed peers until their last request has ended.
func (past *pastUses) addRemoved(peers []*Peer, now int64) {
	if len(peers) == 0 {
		return
	}
	past.mu.Lock()
	defer past.mu.Unlock()
	for _, p := range peers { // a copy, so that the old pool can be freed
		past.removedInUse = append(past.removedInUse, &Peer{AddrText: p.AddrText, upstream: p.upstream, record: p.record, poolState: p.poolState})
	}
	past.removedInUse = slices.DeleteFunc(past.removedInUse, func(p *Peer) bool {
		u, wasUsed := p.use(now)
		if wasUsed {
			past.record(p.upstream, p.AddrText, now-int64(u.Age))
		}
		return u.InFlight == 0
	})
	if now >= past.nextPruneAt {
		past.nextPruneAt = now + pastUsePruneInterval
		maps.DeleteFunc(past.lastUsedAt, func(_ config.UpstreamKey, times map[string]int64) bool {
			maps.DeleteFunc(times, func(_ string, at int64) bool { return now-at > int64(idle.MaxDuration) })
			return len(times) == 0
		})
	}
}

// record notes that an address was in use at a time. past.mu must be held.
func (past *pastUses) record(key config.UpstreamKey, addr string, at int64) {
	if past.lastUsedAt == nil {
		past.lastUsedAt = map[config.UpstreamKey]map[string]int64{}
	}
	if past.lastUsedAt[key] == nil {
		past.lastUsedAt[key] = map[string]int64{}
	}
	if known, ok := past.lastUsedAt[key][addr]; !ok || at > known {
		past.lastUsedAt[key][addr] = at
	}
}

// RecordUses notes when another process last used an upstream's servers.
func (t *Table) RecordUses(key config.UpstreamKey, uses idle.Uses, now int64) {
	t.pastUses.mu.Lock()
	defer t.pastUses.mu.Unlock()
	for addr, u := range uses {
		t.pastUses.record(key, addr, now-int64(u.Age))
	}
}

// Uses returns the use of an upstream's present and former servers at time now.
func (t *Table) Uses(key config.UpstreamKey, now int64) idle.Uses {
	uses := idle.Uses{}
	if u := t.Find(key); u != nil {
		u.mu.Lock() // a peer that is being removed must appear exactly once
		defer u.mu.Unlock()
		u.Pool().addUses(uses, now)
	}
	t.pastUses.mu.Lock()
	defer t.pastUses.mu.Unlock()
	for addr, at := range t.pastUses.lastUsedAt[key] {
		uses.Add(addr, idle.Use{Age: time.Duration(max(now-at, 0))})
	}
	for _, p := range t.pastUses.removedInUse {
		if p.upstream != key {
			continue
		}
		if u, wasUsed := p.use(now); wasUsed {
			uses.Add(p.AddrText, u)
		}
	}
	return uses
}

func (p *Pool) addUses(uses idle.Uses, now int64) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	if !p.shared.wasUsed {
		return
	}
	for _, r := range p.records() {
		if u, wasUsed := r.use(now); wasUsed {
			uses.Add(r.identity.addr, u)
		}
	}
}
