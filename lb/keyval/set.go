package keyval

import (
	"sync"

	"github.com/weir-lb/weir/config"
)

// Set holds the stores of all zones across reloads.
type Set struct {
	mu     sync.Mutex
	stores map[storeKey]*store
}

// storeKey identifies a store. A zone's cluster-wide entries are separate from its node-local ones.
type storeKey struct {
	zone   string
	shared bool
}

// Zones maps names to the zones of a configuration.
type Zones map[string]*Zone

// Open returns a configuration's zones with their existing entries; a new zone loads its state file. Call Use when the
// configuration becomes active. If shared is true, zones with sync are replicated across the cluster.
func (s *Set) Open(list []*config.KeyvalZone, shared bool) (Zones, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	zones := Zones{}
	for _, conf := range list {
		z := &Zone{Conf: conf, Shared: shared && conf.Sync}
		old := s.stores[storeKey{conf.Name, z.Shared}]
		switch {
		case old != nil && old.kind == conf.Type:
			z.store = old
		case old != nil:
			z.store = newStore(conf.Type)
			z.store.set(old.all())
		default:
			z.store = newStore(conf.Type)
			if conf.State != "" && !z.Shared {
				if err := z.store.load(conf.State); err != nil {
					return nil, conf.Pos.Errorf("%v", err)
				}
			}
		}
		zones[conf.Name] = z
	}
	return zones, nil
}

// Use makes zones the active ones and drops the other stores, except replicated ones, which a later configuration may
// need.
func (s *Set) Use(zones Zones) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[storeKey]*store{}
	for at, store := range s.stores {
		if at.shared {
			next[at] = store
		}
	}
	for name, z := range zones {
		at := storeKey{name, z.Shared}
		if old := s.stores[at]; old != nil && old != z.store { // old has the changes made since Open
			z.store.set(old.all())
		}
		next[at] = z.store
	}
	s.stores = next
}

// ApplyCommitted stores an entry that the cluster has committed, or deletes the key if p is nil.
func (s *Set) ApplyCommitted(zone, key string, p *Pair) {
	s.mu.Lock()
	defer s.mu.Unlock() // held throughout, since Use may copy the entries
	if s.stores == nil {
		s.stores = map[storeKey]*store{}
	}
	at := storeKey{zone, true}
	to := s.stores[at]
	if to == nil {
		to = newStore(config.KeyvalString)
		s.stores[at] = to
	}
	to.writeMu.Lock()
	defer to.writeMu.Unlock()
	to.mu.Lock()
	defer to.mu.Unlock()
	if p == nil {
		to.drop(key)
	} else {
		to.put(*p)
	}
}
