package consensus

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"github.com/weir-lb/weir/config"
)

// SavedUpstream holds the runtime changes of an upstream without log indexes, so that another cluster can import them. The
// JSON names here and in SavedServer are part of the backup format.
type SavedUpstream struct {
	Name    config.UpstreamKey `json:"name"`
	Seeded  bool               `json:"seeded,omitempty"` // see Edits
	Servers []SavedServer      `json:"servers"`          // added servers are in balancing order
}

// SavedServer holds the runtime changes of one server or address.
type SavedServer struct {
	ID      ServerID           `json:"id"`
	Added   *config.ServerLine `json:"added,omitempty"`
	Edit    *config.ServerEdit `json:"edit,omitempty"`
	Removed *Removal           `json:"removed,omitempty"`
	Order   *AdminStateRecord  `json:"order,omitempty"`
}

// SaveUpstreams returns the runtime changes of all upstreams.
func (s *State) SaveUpstreams() (list []SavedUpstream) {
	for key, e := range s.upstreams.All() {
		u, ids := SavedUpstream{Name: key, Seeded: e.Seeded}, e.IDs()
		slices.SortStableFunc(ids, func(a, b ServerID) int { return cmp.Compare(e.position(a), e.position(b)) })
		for _, id := range ids {
			u.Servers = append(u.Servers, e.save(id))
		}
		list = append(list, u)
	}
	return list
}

// position returns Addition.Created, or 0 for a server that was not added.
func (e *Edits) position(id ServerID) uint64 {
	a, _ := e.Added.Get(id)
	return a.Created
}

func (e *Edits) save(id ServerID) SavedServer {
	a := e.Overrides(id)
	saved := SavedServer{ID: id, Added: a.Added, Edit: a.Edit}
	if r, ok := e.Removed.Get(id); ok {
		r.Modified, saved.Removed = 0, &r
	}
	if o, ok := e.Orders.Get(id); ok {
		o.Modified, saved.Order = 0, &o
	}
	return saved
}

// Import overwrites parts of the state with what a backup holds. It has no preconditions, so concurrent writes and expiring
// entries cannot make a restore fail halfway.
type Import struct {
	Servers []ImportedServer     `json:"servers,omitempty"`
	Seeded  []config.UpstreamKey `json:"seeded,omitempty"`
	Entries []EditKeyval         `json:"entries,omitempty"` // set or removed whether or not the key exists
	Keys    []ImportedKey        `json:"keys,omitempty"`    // newest first
}

// ImportedServer replaces all runtime changes of a server.
type ImportedServer struct {
	Upstream config.UpstreamKey `json:"upstream"`
	SavedServer
	// Append moves an added server to the end of the list.
	Append bool `json:"append,omitempty"`
}

// ImportedKey is added to a ring as a retiring key: it decrypts what clients still hold, and the active key stays
// active. Cookies refer to their key by ID, so if the ring already has that ID, the imported secret replaces the
// existing one.
type ImportedKey struct {
	Ring RingKind `json:"ring"`
	Key  Key      `json:"key"`
}

func (c *Import) apply(d *draft) *refusal {
	for i := range c.Servers {
		if r := c.Servers[i].store(d); r != nil {
			return r
		}
	}
	for _, key := range c.Seeded {
		if r := (&MarkSeeded{Upstream: key}).apply(d); r != nil {
			return r
		}
	}
	changes := make(map[string]*KeyvalEntry, len(c.Entries))
	for _, e := range c.Entries {
		changes[keyvalKey(e.Zone, e.Key)] = e.Pair
	}
	d.keyvals = d.keyvals.withAll(changes)
	for _, k := range c.Keys {
		if r := k.store(d); r != nil {
			return r
		}
	}
	return nil
}

// withAll returns the table with the given values, and without the keys whose value is nil. Each chunk is copied at
// most once.
func (t table[K, V]) withAll(changes map[K]*V) (next table[K, V]) {
	keys := slices.Sorted(maps.Keys(changes))
	if len(t) == 0 && len(keys) > 0 {
		t = table[K, V]{nil}
	}
	for i, chunk := range t {
		n := len(keys)
		if i+1 < len(t) {
			n, _ = slices.BinarySearch(keys, t[i+1][0].Key)
		}
		if n == 0 {
			next = append(next, chunk)
			continue
		}
		merged := slices.DeleteFunc(slices.Clone(chunk), func(p tableEntry[K, V]) bool { _, changed := changes[p.Key]; return changed })
		for _, key := range keys[:n] {
			if v := changes[key]; v != nil {
				merged = append(merged, tableEntry[K, V]{key, v})
			}
		}
		slices.SortFunc(merged, func(a, b tableEntry[K, V]) int { return cmp.Compare(a.Key, b.Key) })
		next, keys = append(next, tableOf(merged)...), keys[n:]
	}
	return next
}

func (s *ImportedServer) store(d *draft) *refusal {
	t := Target{Upstream: s.Upstream, ID: s.ID}
	e, r := t.loadEdits(d)
	if r == nil && s.Added != nil {
		r = validateServer(s.Added)
	}
	if r != nil {
		return r
	}
	position := e.position(s.ID)
	e.Added, e.Changed, e.Removed, e.Orders = e.Added.without(s.ID), e.Changed.without(s.ID), e.Removed.without(s.ID), e.Orders.without(s.ID)
	if s.Added != nil {
		if s.Append || position == 0 {
			position = max(d.index, e.Last+1)
			e.Last = position
		}
		e.Added = e.Added.with(s.ID, Addition{Created: position, Modified: d.index, Server: *s.Added})
	}
	if s.Edit != nil {
		e.Changed = e.Changed.with(s.ID, Changed{Modified: d.index, Edit: *s.Edit})
	}
	if s.Removed != nil {
		e.Removed = e.Removed.with(s.ID, Removal{Modified: d.index, Who: s.Removed.Who})
	}
	if s.Order != nil {
		order := *s.Order
		order.Modified = d.index
		e.Orders = e.Orders.with(s.ID, order)
	}
	t.storeEdits(d, e)
	return nil
}

func (c ImportedKey) store(d *draft) *refusal {
	if c.Ring != StickyRing && c.Ring != TicketRing || len(c.Key.Secret) != 32 {
		return refuse(Invalid, "only sticky and ticket keys of 32 bytes can be imported")
	}
	ring, k := d.rings[c.Ring], c.Key
	switch i := ring.indexByID(k.ID); {
	case i >= 0:
		d.rings[c.Ring] = slices.Clone(ring)
		d.rings[c.Ring][i].Secret = k.Secret
		return nil
	case len(ring) == 0: // a ring needs an active key
		k.State, k.Since = KeyActive, d.now
	case k.State != KeyRetiring:
		k.State, k.Since = KeyRetiring, d.now
	}
	k.Index = d.index
	d.rings[c.Ring] = append(Ring{k}, ring...)
	return nil
}

// ImportHistory changes nothing in the state. Each node adds Past to its history, under the index of this command.
type ImportHistory struct {
	Past HistoryEntry `json:"past"`
}

func (*ImportHistory) apply(*draft) *refusal { return nil }

// SavedState is the target state of PlanImport.
type SavedState struct {
	Upstreams []SavedUpstream
	Zones     map[string]map[string]KeyvalEntry // other zones are left alone
	Rings     map[RingKind]Ring
}

// PlanImport returns the commands that replace the servers and keyval entries of s by the saved ones and add the missing
// keys. They contain only differences, so whatever both states have stays in effect throughout. There is one command unless
// the differences exceed MaxCommand.
func (s *State) PlanImport(saved *SavedState) []*Import {
	var p importPlan
	for _, kind := range []RingKind{StickyRing, TicketRing} {
		for _, k := range slices.Backward(saved.Rings[kind]) {
			if s.needsKey(kind, &k) {
				c := p.reserve(k)
				c.Keys = append(c.Keys, ImportedKey{kind, k})
			}
		}
	}
	wanted := map[config.UpstreamKey]*SavedUpstream{}
	for i := range saved.Upstreams {
		u := &saved.Upstreams[i]
		wanted[u.Name] = u
		e, _ := s.Upstream(u.Name)
		p.setServers(u, &e)
	}
	for key, e := range s.upstreams.All() { // removals come last, so that no upstream is empty in between
		p.removeServers(key, cmp.Or(wanted[key], &SavedUpstream{}), e)
	}
	p.entries(s, saved.Zones)
	return p.commands
}

// needsKey reports whether s lacks a saved key that clients' cookies or tickets may still use.
func (s *State) needsKey(kind RingKind, k *Key) bool {
	life := kind.Rotation().Keep
	if k.State == KeyActive {
		life += kind.Rotation().Every
	}
	i := s.rings[kind].indexByID(k.ID)
	return k.State != KeyNext && s.now-k.Since < life.Milliseconds() && (i < 0 || !bytes.Equal(s.rings[kind][i].Secret, k.Secret))
}

// importPlan splits changes into commands.
type importPlan struct {
	commands []*Import
	size     int // of the last command
}

// reserve returns the command that item is to be added to.
func (p *importPlan) reserve(item any) *Import {
	text, _ := json.Marshal(item) // an error is reported when the command is encoded
	size := len(text) + 32
	if n := len(p.commands); n == 0 || p.size+size > MaxCommand*3/4 || len(p.commands[n-1].Servers) == MaxServersPerChange {
		p.commands, p.size = append(p.commands, &Import{}), 0
	}
	p.size += size
	return p.commands[len(p.commands)-1]
}

func (p *importPlan) addServer(s ImportedServer) {
	c := p.reserve(s)
	c.Servers = append(c.Servers, s)
}

func (p *importPlan) setServers(u *SavedUpstream, e *Edits) {
	if e.Seeded && !u.Seeded { // the upstream got its state file after the backup, which does not know its servers
		return
	}
	last, moved := uint64(0), false
	for _, server := range u.Servers {
		if server.Added != nil { // the order of servers matters to hash methods
			position := e.position(server.ID)
			last, moved = position, moved || position <= last
		}
		if move := moved && server.Added != nil; move || !reflect.DeepEqual(server, e.save(server.ID)) {
			p.addServer(ImportedServer{u.Name, server, move})
		}
	}
	if u.Seeded && !e.Seeded {
		c := p.reserve(u.Name)
		c.Seeded = append(c.Seeded, u.Name)
	}
}

func (p *importPlan) removeServers(key config.UpstreamKey, u *SavedUpstream, e *Edits) {
	if e.Seeded && !u.Seeded {
		return
	}
	wanted := map[ServerID]bool{}
	for i := range u.Servers {
		wanted[u.Servers[i].ID] = true
	}
	for _, id := range e.IDs() {
		if !wanted[id] {
			p.addServer(ImportedServer{Upstream: key, SavedServer: SavedServer{ID: id}})
		}
	}
}

func (p *importPlan) entries(s *State, zones map[string]map[string]KeyvalEntry) {
	add := func(e EditKeyval) {
		c := p.reserve(e)
		c.Entries = append(c.Entries, e)
	}
	for zone, entries := range zones {
		for _, key := range slices.Sorted(maps.Keys(entries)) { // so that a command touches few chunks
			entry := entries[key]
			if now, ok := s.keyvals.Get(keyvalKey(zone, key)); !ok || now != entry {
				add(EditKeyval{Zone: zone, Key: key, Pair: &entry})
			}
		}
	}
	s.KeyvalChanges(&State{}, func(zone, key string, _ *KeyvalEntry) {
		if _, wanted := zones[zone][key]; !wanted && zones[zone] != nil {
			add(EditKeyval{Zone: zone, Key: key})
		}
	})
}
