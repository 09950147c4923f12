package keyval

import (
	"container/heap"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/variable"
)

// Pair is a key-value entry.
type Pair struct {
	Key, Value string
	Until      int64 // expiry in Unix milliseconds; 0 means never
}

func (p *Pair) alive(now int64) bool { return p.Until == 0 || now < p.Until }

// ETag returns an unquoted entity tag for the value and the expiry time. It is the same on every node.
func (p *Pair) ETag() string {
	sum := sha256.Sum256([]byte(p.Value))
	return fmt.Sprintf("%x-%x", sum[:8], p.Until)
}

// entryOverhead is the approximate size of an entry without its key and value, in bytes.
const entryOverhead = 128

func (p *Pair) size() int64 { return int64(len(p.Key) + len(p.Value) + entryOverhead) }

// storedEntry is an entry in the form that requests read.
type storedEntry struct {
	Pair
	value     []byte // immutable, so readers may retain it
	heapIndex int    // position in entries.expiring, if Until is set
}

// store holds the entries of a zone. Requests never wait for the disk or for a scan of the zone: those happen under
// writeMu, and mu is held only to publish one change.
type store struct {
	kind config.KeyvalType

	writeMu   sync.Mutex // serializes writers; its holder may read entries without mu
	file      stateFile
	suspended bool

	mu sync.RWMutex // entries change only under both locks
	entries
	log changeLog
}

// entries is the content of a store.
type entries struct {
	byKey    map[string]*storedEntry
	size     int64
	counts   map[int]int // number of entries per matchLength
	lengths  []int       // keys of counts, longest first
	expiring expiryHeap
}

func newStore(kind config.KeyvalType) *store {
	s := &store{kind: kind}
	s.clear()
	return s
}

// canonical returns the canonical form of a key. A network can be written in several ways.
func (s *store) canonical(key string) (string, error) {
	if s.kind != config.KeyvalIP {
		if key == "" {
			return "", errors.New("key required")
		}
		return key, nil
	}
	n, err := parseNetwork(key)
	if err != nil {
		return "", errors.New("a key is an address or a network")
	}
	return string(appendNetwork(nil, n)), nil
}

func parseNetwork(key string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(key); err == nil && a.Zone() == "" {
		a = a.Unmap()
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	n, err := netip.ParsePrefix(key)
	return n.Masked(), err
}

// appendNetwork formats a network; a single address is written without a prefix length.
func appendNetwork(b []byte, n netip.Prefix) []byte {
	if n.IsSingleIP() {
		return n.Addr().AppendTo(b)
	}
	return n.AppendTo(b)
}

// matchLength returns a key's specificity for longest-prefix matching. IPv6 values are greater than all IPv4 values.
func (s *store) matchLength(key string) int {
	switch s.kind {
	case config.KeyvalPrefix:
		return len(key)
	case config.KeyvalIP:
		if n, err := parseNetwork(key); err == nil {
			return n.Bits() + n.Addr().BitLen()
		}
	}
	return 0
}

// find returns the entry that best matches a request's key, or nil.
func (s *store) find(key []byte) *storedEntry {
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch {
	case len(s.byKey) == 0:
		return nil
	case s.kind == config.KeyvalIP:
		return s.findAddr(key)
	case s.kind == config.KeyvalString:
		return unexpired(s.byKey[string(key)])
	}
	for _, n := range s.lengths {
		if n <= len(key) {
			if p := unexpired(s.byKey[string(key[:n])]); p != nil {
				return p
			}
		}
	}
	return nil
}

func unexpired(p *storedEntry) *storedEntry {
	if p == nil || p.Until != 0 && !p.alive(time.Now().UnixMilli()) {
		return nil
	}
	return p
}

func (s *store) findAddr(key []byte) *storedEntry {
	addr, ok := variable.ParseAddr(key)
	if !ok {
		return nil
	}
	addr = addr.Unmap()
	var text [len("ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff/128")]byte
	for _, n := range s.lengths {
		if addr.Is4() != (n <= 2*32) {
			continue
		}
		prefix := netip.PrefixFrom(addr, n-addr.BitLen()).Masked()
		if p := unexpired(s.byKey[string(appendNetwork(text[:0], prefix))]); p != nil {
			return p
		}
	}
	return nil
}

// get returns the entry with exactly this key.
func (s *store) get(key string) (Pair, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if p := unexpired(s.byKey[key]); p != nil {
		return p.Pair, true
	}
	return Pair{}, false
}

// all returns the entries that have not expired, sorted by key.
func (s *store) all() []Pair {
	s.writeMu.Lock()
	list := s.list()
	s.writeMu.Unlock()
	sortEntries(list)
	return list
}

// list returns the entries that have not expired, in no order. The caller holds writeMu.
func (s *store) list() []Pair {
	now := time.Now().UnixMilli()
	list := make([]Pair, 0, len(s.byKey)+1)
	for _, p := range s.byKey {
		if p.alive(now) {
			list = append(list, p.Pair)
		}
	}
	return list
}

func sortEntries(list []Pair) {
	slices.SortFunc(list, func(a, b Pair) int { return strings.Compare(a.Key, b.Key) })
}

// set replaces all entries in memory. The next change rewrites the state file.
func (s *store) set(list []Pair) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.file = stateFile{}
	s.swap(list)
}

// swap atomically replaces all entries, skipping expired ones and keys that are invalid for the zone's type. It
// reports whether every key was canonical. The caller holds writeMu.
func (s *store) swap(list []Pair) (canonical bool) {
	next, now := newStore(s.kind), time.Now().UnixMilli()
	canonical = true
	for _, p := range list {
		key, err := s.canonical(p.Key)
		canonical = canonical && key == p.Key
		if p.Key = key; err == nil && p.alive(now) {
			next.put(p)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries = next.entries
	s.log.invalidate()
	return canonical
}

// put adds or replaces an entry. The caller holds both locks.
func (s *store) put(p Pair) {
	s.drop(p.Key)
	entry := &storedEntry{Pair: p, value: []byte(p.Value)}
	s.byKey[p.Key] = entry
	s.size += p.size()
	s.log.record(p.Key)
	if p.Until != 0 {
		heap.Push(&s.expiring, entry)
	}
	n := s.matchLength(p.Key)
	if s.counts[n]++; s.counts[n] == 1 {
		s.rebuildLengths()
	}
}

// drop removes the entry of a key, if there is one. The caller holds both locks.
func (s *store) drop(key string) {
	p := s.byKey[key]
	if p == nil {
		return
	}
	delete(s.byKey, key)
	s.size -= p.size()
	s.log.record(key)
	if p.Until != 0 {
		heap.Remove(&s.expiring, p.heapIndex)
	}
	n := s.matchLength(key)
	if s.counts[n]--; s.counts[n] == 0 {
		delete(s.counts, n)
		s.rebuildLengths()
	}
}

func (s *store) rebuildLengths() {
	s.lengths = s.lengths[:0]
	for n := range s.counts {
		s.lengths = append(s.lengths, n)
	}
	slices.SortFunc(s.lengths, func(a, b int) int { return b - a })
}

// clear removes all entries. The caller holds both locks.
func (s *store) clear() {
	s.entries = entries{byKey: map[string]*storedEntry{}, counts: map[int]int{}}
	s.log.invalidate()
}

// expireOldest removes the entry that expired first, and reports whether there was one. The caller holds writeMu.
func (s *store) expireOldest() bool {
	if len(s.expiring) == 0 || unexpired(s.expiring[0]) != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(s.expiring[0].Key)
	return true
}

// expiryHeap orders entries by expiry time.
type expiryHeap []*storedEntry

func (h expiryHeap) Len() int           { return len(h) }
func (h expiryHeap) Less(i, j int) bool { return h[i].Until < h[j].Until }

func (h expiryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *expiryHeap) Push(x any) {
	p := x.(*storedEntry)
	p.heapIndex = len(*h)
	*h = append(*h, p)
}

func (h *expiryHeap) Pop() any {
	last := len(*h) - 1
	p := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return p
}
