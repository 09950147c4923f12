package keyval

import (
	"sync"

	"github.com/weir-lb/weir/config"
)

// Set has the pairs of all zones, over all configurations.
type Set struct {
	mu     sync.Mutex
	stores map[place]*store
}

// place names a store: the pairs that nodes share are others than a node's own.
type place struct {
	zone   string
	shared bool
}

// Zones are the zones of a configuration, by name.
type Zones map[string]*Zone

// Open returns the zones of a configuration with the pairs that they had before; Use must follow when it comes into force. A
// zone that is new reads its file. With shared those with sync are agreed on by all nodes.
func (s *Set) Open(list []*config.KeyvalZone, shared bool) (Zones, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	zones := Zones{}
	for _, conf := range list {
		z := &Zone{Conf: conf, Shared: shared && conf.Sync}
		old := s.stores[place{conf.Name, z.Shared}]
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

// Use keeps the pairs of the zones that are in force from now on, and those that nodes share: a later configuration may have
// their zone.
func (s *Set) Use(zones Zones) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[place]*store{}
	for at, store := range s.stores {
		if at.shared {
			next[at] = store
		}
	}
	for name, z := range zones {
		at := place{name, z.Shared}
		if old := s.stores[at]; old != nil && old != z.store { // which has what was changed since Open
			z.store.set(old.all())
		}
		next[at] = z.store
	}
	s.stores = next
}

// Adopt puts a pair in force that all nodes have agreed on, or with nil takes the one of a key out.
func (s *Set) Adopt(zone, key string, p *Pair) {
	s.mu.Lock()
	defer s.mu.Unlock() // until it is done: Use may copy the pairs
	if s.stores == nil {
		s.stores = map[place]*store{}
	}
	at := place{zone, true}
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
