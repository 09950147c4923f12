package lb

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// During an upgrade two processes serve. One, the primary, owns the state; the balancer of the other is a replica. This file has
// both sides; package node/replica connects them. A replica is never reloaded.

// Primary is the process that owns the state, as a replica sees it.
type Primary interface {
	// Sessions returns the table of a sticky learn zone.
	Sessions(zone string) upstream.PrimarySessions
	// Limit returns the counter of a limit_req zone.
	Limit(zone string) limit.PrimaryCounter
}

// replicaState is what a balancer keeps while it is a replica.
type replicaState struct {
	active atomic.Bool

	mu        sync.Mutex
	verdicts  map[upstream.PeerID]upstream.Verdict // of the primary's health checks
	unchecked bool                                 // the local checks have stopped
}

// Update is what has changed in the primary's balancer. The field names are part of the replication format (docs/formats.md).
type Update struct {
	Keyvals  map[string]*keyval.Delta             // of zones without sync; the others come with the cluster state
	Verdicts map[upstream.PeerID]upstream.Verdict // of all checked peers; nil: unchanged
	Sessions map[string][]upstream.LearnedSession
	Purges   []Purge
}

// Purge is the removal of a key from a cache zone; see cache.PurgeFunc.
type Purge struct {
	Zone     string `json:"zone"`
	Key      []byte `json:"key"`
	Explicit bool   `json:"explicit"`
}

// SharePurges has f called after each purge by a client of this process. It reports whether another process had an entry.
func (b *Balancer) SharePurges(f func(Purge) (found bool)) {
	b.caches.SharePurges(func(purged *cache.Zone, key string, explicit bool) bool {
		for name, z := range b.current.Load().caches.zones {
			if z.Zone == purged {
				return f(Purge{name, []byte(key), explicit})
			}
		}
		return false
	})
}

// ApplyPurge repeats a purge of another process, and reports whether there was an entry. The store logs errors.
func (b *Balancer) ApplyPurge(p Purge) (found bool) {
	switch z := b.current.Load().caches.zones[p.Zone]; {
	case z == nil:
	case p.Explicit:
		found, _ = z.Purge(p.Key)
	default:
		found, _ = z.Remove(p.Key)
	}
	return found
}

// Cursor marks what one replica has received. The zero value is a replica that has nothing.
type Cursor struct {
	keyvals  map[string]keyval.Cursor
	verdicts map[upstream.PeerID]upstream.Verdict
}

// KeyvalChanges returns the keyval changes after c, and advances c.
func (b *Balancer) KeyvalChanges(c *Cursor) map[string]*keyval.Delta {
	changes, next := map[string]*keyval.Delta{}, map[string]keyval.Cursor{}
	for name, z := range b.Keyvals() {
		if z.Shared {
			continue
		}
		at := c.keyvals[name]
		if d := z.Changes(&at); d != nil {
			changes[name] = d
		}
		next[name] = at
	}
	c.keyvals = next
	return changes
}

// VerdictChanges returns the health status of all checked peers if it has changed after c, else nil, and advances c.
func (b *Balancer) VerdictChanges(c *Cursor) map[upstream.PeerID]upstream.Verdict {
	verdicts := b.checker.Verdicts()
	if maps.Equal(verdicts, c.verdicts) {
		return nil
	}
	c.verdicts = verdicts
	return verdicts
}

// ApplyUpdate applies changes of the primary. Zones and peers that this configuration lacks are ignored.
func (b *Balancer) ApplyUpdate(u *Update) {
	for name, d := range u.Keyvals {
		if z := b.Keyvals()[name]; z != nil && !z.Shared {
			z.Patch(d)
		}
	}
	b.ImportSessions(u.Sessions)
	for _, p := range u.Purges {
		b.ApplyPurge(p)
	}
	if u.Verdicts != nil {
		b.replica.mu.Lock()
		b.replica.verdicts = u.Verdicts
		b.replica.mu.Unlock()
	}
	b.applyVerdicts()
}

// stopChecks ends the health checks of a process that only drains, which can take days. It goes by the primary's from now on.
func (b *Balancer) stopChecks() {
	b.checker.Close()
	b.replica.mu.Lock()
	b.replica.unchecked = true
	b.replica.mu.Unlock()
	b.applyVerdicts()
}

// applyVerdicts also runs when the verdicts are unchanged, since a peer may have appeared here after its verdict.
func (b *Balancer) applyVerdicts() {
	b.replica.mu.Lock()
	defer b.replica.mu.Unlock()
	if !b.replica.unchecked {
		return
	}
	lists := map[*upstream.Upstream][]upstream.Judgement{}
	for id, verdict := range b.replica.verdicts {
		if u := b.table.Find(id.Upstream); u != nil {
			lists[u] = append(lists[u], upstream.Judgement{Peer: id, Verdict: verdict})
		}
	}
	for u, list := range lists {
		u.SetVerdicts(list...)
	}
}

// Demote makes the balancer a replica of p. It stops writing state files.
func (b *Balancer) Demote(p Primary) {
	b.replica.active.Store(true)
	g := b.current.Load()
	for zone, s := range g.sessions {
		s.table.SetPrimary(p.Sessions(zone))
	}
	for name, z := range g.limits {
		z.SetPrimary(p.Limit(name))
	}
	for _, z := range g.pairs {
		z.Suspend()
	}
}

// Promote ends Demote after a rollback, and takes the state files back.
func (b *Balancer) Promote() (err error) {
	g := b.current.Load()
	for _, s := range g.sessions {
		s.table.SetPrimary(nil)
	}
	for _, z := range g.limits {
		z.SetPrimary(nil)
	}
	for _, z := range g.pairs {
		err = errors.Join(err, z.Resume())
	}
	for _, z := range g.upstreams {
		if z.state != nil {
			z.state.invalidate()
		}
	}
	b.replica.active.Store(false)
	return errors.Join(err, b.saveStates(g))
}

// SessionsSince returns, by zone, the learned sessions that were used at or after t.
func (b *Balancer) SessionsSince(t time.Time) map[string][]upstream.LearnedSession {
	zones := map[string][]upstream.LearnedSession{}
	for zone, s := range b.current.Load().sessions {
		if list := s.table.Since(t.UnixNano()); len(list) > 0 {
			zones[zone] = list
		}
	}
	return zones
}

// ImportSessions merges sessions that another process of this node has learned.
func (b *Balancer) ImportSessions(zones map[string][]upstream.LearnedSession) {
	for zone, list := range zones {
		if s := b.current.Load().sessions[zone]; s != nil {
			s.table.Import(list, time.Now().UnixNano())
		}
	}
}

// CountRequest counts a replica's request in a limit_req zone. found is false if this configuration has no such zone.
func (b *Balancer) CountRequest(name string, key zone.Key, rate, burst int64) (excess int64, admitted, found bool) {
	z := b.current.Load().limits[name]
	if z == nil || z.Requests == nil {
		return 0, false, false
	}
	excess, admitted = z.Requests.Count(key, rate, burst, wire.Now()/int64(time.Millisecond))
	return excess, admitted, true
}

// UseSession looks a session up for a replica's request, on other nodes too, and records its use.
func (b *Balancer) UseSession(zone string, key upstream.SessionKey) (upstream.LearnedSession, bool) {
	s := b.current.Load().sessions[zone]
	if s == nil {
		return upstream.LearnedSession{}, false
	}
	now := time.Now().UnixNano()
	l, ok := s.table.Get(key, now)
	if ask := b.learning.asker(zone); !ok && ask != nil && s.conf.Sync {
		l, ok = ask(key)
	}
	if ok {
		s.table.Tie(key, l.Server, true, now)
	}
	return l, ok
}
