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

// Pair is a key with its value.
type Pair struct {
	Key, Value string
	Until      int64 // Unix milliseconds; 0: it stays
}

func (p *Pair) alive(now int64) bool { return p.Until == 0 || now < p.Until }

// ETag returns an unquoted entity tag for the value and the expiry time. It is the same on every node.
func (p *Pair) ETag() string {
	sum := sha256.Sum256([]byte(p.Value))
	return fmt.Sprintf("%x-%x", sum[:8], p.Until)
}

// overhead is what a pair takes beside its texts, in bytes, about.
const overhead = 128

func (p *Pair) size() int64 { return int64(len(p.Key) + len(p.Value) + overhead) }

// stored is a pair as requests read it.
type stored struct {
	Pair
	value     []byte // never changed: who has read it may keep it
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
	pairs    map[string]*stored
	size     int64
	counts   map[int]int // of pairs, by the length of their keys, or of their networks
	lengths  []int       // those that there are, the longest first
	expiring expiryHeap
}

func newStore(kind config.KeyvalType) *store {
	s := &store{kind: kind}
	s.clear()
	return s
}

// canonical returns the one text that stands for a key: networks can be written in several ways.
func (s *store) canonical(key string) (string, error) {
	if s.kind != config.KeyvalIP {
		if key == "" {
			return "", errors.New("key required")
		}
		return key, nil
	}
	n, err := network(key)
	if err != nil {
		return "", errors.New("a key is an address or a network")
	}
	return string(appendNetwork(nil, n)), nil
}

func network(key string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(key); err == nil && a.Zone() == "" {
		a = a.Unmap()
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	n, err := netip.ParsePrefix(key)
	return n.Masked(), err
}

// appendNetwork writes a network, and one of a single address as that.
func appendNetwork(b []byte, n netip.Prefix) []byte {
	if n.IsSingleIP() {
		return n.Addr().AppendTo(b)
	}
	return n.AppendTo(b)
}

// lengthOf is by how much a key says more than others; those of IPv6 lie behind all of IPv4.
func (s *store) lengthOf(key string) int {
	switch s.kind {
	case config.KeyvalPrefix:
		return len(key)
	case config.KeyvalIP:
		if n, err := network(key); err == nil {
			return n.Bits() + n.Addr().BitLen()
		}
	}
	return 0
}

// find returns the value for a key that a request has; nil: there is none.
func (s *store) find(key []byte) *stored {
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch {
	case len(s.pairs) == 0:
		return nil
	case s.kind == config.KeyvalIP:
		return s.findAddr(key)
	case s.kind == config.KeyvalString:
		return living(s.pairs[string(key)])
	}
	for _, n := range s.lengths {
		if n <= len(key) {
			if p := living(s.pairs[string(key[:n])]); p != nil {
				return p
			}
		}
	}
	return nil
}

func living(p *stored) *stored {
	if p == nil || p.Until != 0 && !p.alive(time.Now().UnixMilli()) {
		return nil
	}
	return p
}

func (s *store) findAddr(key []byte) *stored {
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
		near := netip.PrefixFrom(addr, n-addr.BitLen()).Masked()
		if p := living(s.pairs[string(appendNetwork(text[:0], near))]); p != nil {
			return p
		}
	}
	return nil
}

// get returns the pair of a key as it is written.
func (s *store) get(key string) (Pair, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if p := living(s.pairs[key]); p != nil {
		return p.Pair, true
	}
	return Pair{}, false
}

// all returns the entries that have not expired, sorted by key.
func (s *store) all() []Pair {
	s.writeMu.Lock()
	list := s.list()
	s.writeMu.Unlock()
	sortPairs(list)
	return list
}

// list returns the entries that have not expired, in no order. The caller holds writeMu.
func (s *store) list() []Pair {
	now := time.Now().UnixMilli()
	list := make([]Pair, 0, len(s.pairs)+1)
	for _, p := range s.pairs {
		if p.alive(now) {
			list = append(list, p.Pair)
		}
	}
	return list
}

func sortPairs(list []Pair) {
	slices.SortFunc(list, func(a, b Pair) int { return strings.Compare(a.Key, b.Key) })
}

// set replaces all entries in memory. The next change rewrites the state file.
func (s *store) set(pairs []Pair) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.file = stateFile{}
	s.swap(pairs)
}

// swap atomically replaces all entries, skipping expired ones and keys that are invalid for the zone's type. It
// reports whether every key was canonical. The caller holds writeMu.
func (s *store) swap(pairs []Pair) (canonical bool) {
	next, now := newStore(s.kind), time.Now().UnixMilli()
	canonical = true
	for _, p := range pairs {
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
	entry := &stored{Pair: p, value: []byte(p.Value)}
	s.pairs[p.Key] = entry
	s.size += p.size()
	s.log.record(p.Key)
	if p.Until != 0 {
		heap.Push(&s.expiring, entry)
	}
	n := s.lengthOf(p.Key)
	if s.counts[n]++; s.counts[n] == 1 {
		s.arrange()
	}
}

// drop removes the entry of a key, if there is one. The caller holds both locks.
func (s *store) drop(key string) {
	p := s.pairs[key]
	if p == nil {
		return
	}
	delete(s.pairs, key)
	s.size -= p.size()
	s.log.record(key)
	if p.Until != 0 {
		heap.Remove(&s.expiring, p.heapIndex)
	}
	n := s.lengthOf(key)
	if s.counts[n]--; s.counts[n] == 0 {
		delete(s.counts, n)
		s.arrange()
	}
}

func (s *store) arrange() {
	s.lengths = s.lengths[:0]
	for n := range s.counts {
		s.lengths = append(s.lengths, n)
	}
	slices.SortFunc(s.lengths, func(a, b int) int { return b - a })
}

// clear removes all entries. The caller holds both locks.
func (s *store) clear() {
	s.entries = entries{pairs: map[string]*stored{}, counts: map[int]int{}}
	s.log.invalidate()
}

// expireOldest removes the entry that expired first, and reports whether there was one. The caller holds writeMu.
func (s *store) expireOldest() bool {
	if len(s.expiring) == 0 || living(s.expiring[0]) != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(s.expiring[0].Key)
	return true
}

// expiryHeap orders entries by expiry time.
type expiryHeap []*stored

func (h expiryHeap) Len() int           { return len(h) }
func (h expiryHeap) Less(i, j int) bool { return h[i].Until < h[j].Until }

func (h expiryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *expiryHeap) Push(x any) {
	p := x.(*stored)
	p.heapIndex = len(*h)
	*h = append(*h, p)
}

func (h *expiryHeap) Pop() any {
	last := len(*h) - 1
	p := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return p
}
