package keyval

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

// StoreSet holds the stores of all zones across reloads.
type StoreSet struct {
	// Host has the state files. It may be set before the first use.
	Host host.Host

	mu     task.SlowMutex
	stores map[storeKey]*store
}

// storeKey identifies a store. A zone's cluster-wide entries are separate from its node-local ones.
type storeKey struct {
	zoneName   string
	replicated bool
}

// Zones maps names to the zones of a configuration.
type Zones map[string]*Zone

// Open returns a configuration's zones with their existing entries; a new zone loads its state file. Call Activate when
// the configuration becomes active. If shared is true, zones with sync are replicated across the cluster.
func (s *StoreSet) Open(list []*config.KeyvalZone, shared bool) (Zones, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	zones := Zones{}
	for _, conf := range list {
		z := &Zone{Conf: conf, Shared: shared && conf.Sync}
		old := s.stores[storeKey{conf.Name, z.Shared}]
		switch {
		case old != nil && old.keyType == conf.Type:
			z.store = old
		case old != nil:
			z.store = newStore(s.Host, conf.Type)
			z.store.replaceAll(old.sortedEntries())
		default:
			z.store = newStore(s.Host, conf.Type)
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

// Activate makes zones the active ones and drops the other stores, except replicated ones, which a later configuration may
// need.
func (s *StoreSet) Activate(zones Zones) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[storeKey]*store{}
	for at, store := range s.stores {
		if at.replicated {
			next[at] = store
		}
	}
	for name, z := range zones {
		at := storeKey{name, z.Shared}
		// The new configuration replaces the zone's store; copy the entries again, since they may have changed after
		// Open copied them.
		if old := s.stores[at]; old != nil && old != z.store {
			z.store.replaceAll(old.sortedEntries())
		}
		next[at] = z.store
	}
	s.stores = next
}

// Preload sets the entries with which the next configuration opens a zone that is not replicated. The active configuration
// and the state file keep theirs.
func (s *StoreSet) Preload(conf *config.KeyvalZone, list []Entry) {
	next := newStore(s.Host, conf.Type)
	next.replaceAll(list)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stores == nil {
		s.stores = map[storeKey]*store{}
	}
	s.stores[storeKey{conf.Name, false}] = next
}

// ApplyCommittedEntry stores an entry that the cluster has committed, or deletes the key if p is nil.
func (s *StoreSet) ApplyCommittedEntry(zone, key string, p *Entry) {
	s.mu.Lock()
	defer s.mu.Unlock() // hold the lock until the entry is stored, or a concurrent reload (Activate) could copy the zone without it
	if s.stores == nil {
		s.stores = map[storeKey]*store{}
	}
	at := storeKey{zone, true}
	to := s.stores[at]
	if to == nil {
		to = newStore(s.Host, config.KeyvalString)
		s.stores[at] = to
	}
	to.writeMu.Lock()
	defer to.writeMu.Unlock()
	to.mu.Lock()
	defer to.mu.Unlock()
	if p == nil {
		to.remove(key)
	} else {
		to.put(*p)
	}
}
