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

// replicaState is a balancer's state while it is a replica.
type replicaState struct {
	active atomic.Bool

	mu            sync.Mutex
	health        map[upstream.PeerID]upstream.HealthStatus // from the primary's health checks
	checksStopped bool
}

// Update holds changes in the primary's balancer. The field names are part of the replication format (docs/formats.md).
type Update struct {
	Keyvals  map[string]*keyval.Delta                  // zones without sync; the others come with the cluster state
	Verdicts map[upstream.PeerID]upstream.HealthStatus // all checked peers, or nil if unchanged
	Sessions map[string][]upstream.LearnedSession
	Purges   []Purge
}

// Purge is the removal of a key from a cache zone; see cache.PurgeFunc.
type Purge struct {
	Zone     string `json:"zone"`
	Key      []byte `json:"key"`
	Explicit bool   `json:"explicit"`
}

// SharePurges registers f to be called after each purge by a client of this process. f reports whether another process
// had the entry.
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

// Cursor marks what one replica has received. The zero value means nothing yet.
type Cursor struct {
	keyvals map[string]keyval.Cursor
	health  map[upstream.PeerID]upstream.HealthStatus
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

// HealthChanges returns the health status of all checked peers, or nil if it has not changed since c, and advances c.
func (b *Balancer) HealthChanges(c *Cursor) map[upstream.PeerID]upstream.HealthStatus {
	verdicts := b.checker.HealthStatuses()
	if maps.Equal(verdicts, c.health) {
		return nil
	}
	c.health = verdicts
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
		b.replica.health = u.Verdicts
		b.replica.mu.Unlock()
	}
	b.applyPrimaryHealth()
}

// stopChecks stops the health checks of a draining process, which may live for days. It uses the primary's results from
// then on.
func (b *Balancer) stopChecks() {
	b.checker.Close()
	b.replica.mu.Lock()
	b.replica.checksStopped = true
	b.replica.mu.Unlock()
	b.applyPrimaryHealth()
}

// applyPrimaryHealth applies the primary's health status. It runs even if nothing changed, since a peer may have
// appeared here after its status arrived.
func (b *Balancer) applyPrimaryHealth() {
	b.replica.mu.Lock()
	defer b.replica.mu.Unlock()
	if !b.replica.checksStopped {
		return
	}
	lists := map[*upstream.Upstream][]upstream.HealthUpdate{}
	for id, verdict := range b.replica.health {
		if u := b.table.Find(id.Upstream); u != nil {
			lists[u] = append(lists[u], upstream.HealthUpdate{Peer: id, Health: verdict})
		}
	}
	for u, list := range lists {
		u.SetHealth(list...)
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
	for _, z := range g.keyvals {
		z.Suspend()
	}
}

// Promote undoes Demote after a rollback and resumes writing state files.
func (b *Balancer) Promote() (err error) {
	g := b.current.Load()
	for _, s := range g.sessions {
		s.table.SetPrimary(nil)
	}
	for _, z := range g.limits {
		z.SetPrimary(nil)
	}
	for _, z := range g.keyvals {
		err = errors.Join(err, z.Resume())
	}
	for _, z := range g.upstreams {
		if z.state != nil {
			z.state.invalidate()
		}
	}
	b.replica.active.Store(false)
	return errors.Join(err, b.saveStateFiles(g))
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

// UseSession looks up a session for a replica's request, on other nodes if necessary, and records its use.
func (b *Balancer) UseSession(zone string, key upstream.SessionKey) (upstream.LearnedSession, bool) {
	s := b.current.Load().sessions[zone]
	if s == nil {
		return upstream.LearnedSession{}, false
	}
	now := time.Now().UnixNano()
	l, ok := s.table.Get(key, now)
	if lookupRemote := b.publisher.remoteLookup(zone); !ok && lookupRemote != nil && s.conf.Sync {
		l, ok = lookupRemote(key)
	}
	if ok {
		s.table.Bind(key, l.Server, true, now)
	}
	return l, ok
}
