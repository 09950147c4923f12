package discovery

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"sync"

	"github.com/weir-lb/weir/config"
)

// maxFoundNames limits a FoundNames, since clients may control the names that are looked up.
const maxFoundNames = 4096

// SearchKey identifies a relative name together with its search domains. It is stored, and must be the same on all nodes.
type SearchKey string

func (k cacheKey) searchKey() SearchKey {
	sum := sha256.Sum256([]byte(k.host + " " + k.search))
	return SearchKey(hex.EncodeToString(sum[:8]))
}

// SearchKeyOf returns the key of the name that a watch of q searches for, if it uses search domains.
func SearchKeyOf(q config.Query) (SearchKey, bool) {
	name, ok := queryName(q.Question)
	if !ok || q.Resolver == nil || !q.Discovery.IsZero() {
		return "", false
	}
	if k := newWatchKey(name, q); k.search != "" {
		return k.searchKey(), true
	}
	return "", false
}

// FoundNames remembers under which absolute name each relative name was last found. A search does not go past that name unless it is
// known to have no addresses. The zero value is ready to use, and it is safe for concurrent use.
type FoundNames struct {
	mu      sync.Mutex
	byKey   map[SearchKey]foundName
	changed chan struct{} // see Changed; nil if nobody waits
}

type foundName struct {
	name      string
	lookedUp  string // the result of this process's Resolver.Lookup, which other nodes cannot overwrite
	isUnsaved bool
}

// Get returns the absolute name, or "".
func (n *FoundNames) Get(k SearchKey) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.byKey[k].name
}

// Set records an absolute name. If it is a change, Unsaved returns it.
func (n *FoundNames) Set(k SearchKey, name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if e := n.byKey[k]; e.name != name {
		n.put(k, foundName{name: name, lookedUp: e.lookedUp, isUnsaved: true})
	}
}

// lastLookup returns the name that Resolver.Lookup must not go past.
func (n *FoundNames) lastLookup(k SearchKey) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return cmp.Or(n.byKey[k].lookedUp, n.byKey[k].name)
}

// setLookup records a result of Resolver.Lookup. Repeating it changes nothing, so that nodes with different answers do not keep
// overwriting each other's.
func (n *FoundNames) setLookup(k SearchKey, name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if e := n.byKey[k]; e.lookedUp != name {
		n.put(k, foundName{name: name, lookedUp: name, isUnsaved: e.isUnsaved || e.name != name})
	}
}

// Load adds saved names. It keeps the unsaved changes that differ from them.
func (n *FoundNames) Load(saved map[SearchKey]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for k, name := range saved {
		if e := n.byKey[k]; !e.isUnsaved || e.name == name {
			n.put(k, foundName{name: name, lookedUp: e.lookedUp})
		}
	}
}

// Forget removes a name.
func (n *FoundNames) Forget(k SearchKey) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.byKey, k)
}

// LookedUp returns the keys of the names that Resolver.Lookup has found in this process.
func (n *FoundNames) LookedUp() (keys []SearchKey) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for k, e := range n.byKey {
		if e.lookedUp != "" {
			keys = append(keys, k)
		}
	}
	return keys
}

// All returns all names.
func (n *FoundNames) All() map[SearchKey]string { return n.collect(false) }

// Unsaved returns the names that have changed, and have not been passed to Load since.
func (n *FoundNames) Unsaved() map[SearchKey]string { return n.collect(true) }

// Changed returns a channel that is closed at the next unsaved change.
func (n *FoundNames) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.changed
}

func (n *FoundNames) collect(onlyUnsaved bool) map[SearchKey]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	names := map[SearchKey]string{}
	for k, e := range n.byKey {
		if e.isUnsaved || !onlyUnsaved {
			names[k] = e.name
		}
	}
	return names
}

// put stores an entry, and evicts another if there is no room. n.mu must be held.
func (n *FoundNames) put(k SearchKey, e foundName) {
	if n.byKey == nil {
		n.byKey = map[SearchKey]foundName{}
	}
	delete(n.byKey, k)
	for other := range n.byKey {
		if len(n.byKey) < maxFoundNames {
			break
		}
		delete(n.byKey, other)
	}
	n.byKey[k] = e
	if e.isUnsaved && n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}
