package upstream

import (
	"net/netip"
	"slices"
	"time"
)

// PickArgs holds a request's inputs to Pick and its state across attempts. The caller sets the exported fields before
// Pick and may change them between attempts; Now must be updated each time. When reused through Reset, it does not
// allocate in steady state. It is not safe for concurrent use.
type PickArgs struct {
	// Now is the current time in nanoseconds. All calls must use the same clock.
	Now int64
	// Key is the evaluated key for the hash methods.
	Key []byte
	// Client is the client address for ip_hash. The zero value means a Unix socket client.
	Client netip.Addr
	// Hint is the request's plaintext sticky ID and Bound the stable ID of its sticky server. Both are zero for an
	// unbound request. See Pool.BindSticky.
	Hint  []byte
	Bound ServerID

	pool            *Pool    // the pool that the indexes in tried refer to
	peer            *Peer    // picked and not yet released
	last            *Peer    // most recently picked
	tried           triedSet // peers tried in the current group
	triedBackup     int32    // 1 + index of a backup peer tried before the primaries were exhausted, or 0
	backup          bool     // the primary servers are exhausted
	seeded          bool     // hash has been initialized for this request
	inflightCounted bool     // this attempt counts as in flight for least_time
	hadFailures     bool     // the peer had failures when it was picked, see Pool.Confirm
	rounds          uint8    // unsuccessful rounds of a hash or random method
	rehashes        uint32
	hash            uint32
}

// Reset clears a for the next request but retains its memory.
func (a *PickArgs) Reset() {
	more := a.tried.more
	*a = PickArgs{}
	a.tried.more = more
	a.tried.clear()
}

// Peer returns the peer picked and not yet released, or nil.
func (a *PickArgs) Peer() *Peer { return a.peer }

// triedSet is a bit set of peer indexes in a group. The first 256 need no allocation; memory for more is retained for
// reuse.
type triedSet struct {
	bits [4]uint64
	more []uint64
	n    int // number of members; usually 0
}

func (t *triedSet) has(i int) bool {
	return t.n != 0 && t.test(i)
}

func (t *triedSet) test(i int) bool {
	return t.word(i>>6)&(1<<(i&63)) != 0
}

// word returns the bits for indexes 64w to 64w+63.
func (t *triedSet) word(w int) uint64 {
	if w < len(t.bits) {
		return t.bits[w]
	}
	if w -= len(t.bits); w < len(t.more) {
		return t.more[w]
	}
	return 0
}

func (t *triedSet) add(i int) {
	if t.test(i) {
		return
	}
	t.n++
	w, bit := i>>6, uint64(1)<<(i&63)
	if w < len(t.bits) {
		t.bits[w] |= bit
		return
	}
	w -= len(t.bits)
	for len(t.more) <= w {
		t.more = append(t.more, 0)
	}
	t.more[w] |= bit
}

// clone returns a deep copy of t.
func (t *triedSet) clone() triedSet {
	c := *t
	c.more = slices.Clone(t.more)
	return c
}

func (t *triedSet) clear() {
	t.bits = [4]uint64{}
	clear(t.more)
	t.n = 0
}

// switchPool points a at p. If the pool was swapped between two attempts, it maps the tried peers to their new indexes
// and drops those that were removed.
func (a *PickArgs) switchPool(p *Pool) {
	old := a.pool
	a.pool = p
	if old == nil {
		return
	}
	before := old.group(a.backup)
	was := a.tried.clone()
	a.tried.clear()
	a.backup = a.backup && p.backup != nil
	a.seeded = false
	if a.triedBackup > 0 {
		a.triedBackup = 1 + p.backup.indexOf(old.backup.peers[a.triedBackup-1].record)
	}
	after := p.group(a.backup)
	for i := range before.peers {
		if !was.has(i) {
			continue
		}
		for j := range after.peers {
			if after.peers[j].record == before.peers[i].record {
				a.tried.add(j)
			}
		}
	}
}

// HasNewPeer reports whether p differs from the pool of the request's last pick and has an available peer that the
// request has not tried.
func (p *Pool) HasNewPeer(a *PickArgs) bool {
	if a.pool == p {
		return false
	}
	a.switchPool(p)
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	now := a.Now / int64(time.Second)
	for _, g := range p.groups() {
		current := g == p.group(a.backup)
		for i := range g.slots {
			if s := &g.slots[i]; s.isAvailable(s.hot, now) && !(current && a.tried.has(i)) && !(a.backup && !current) {
				return true
			}
		}
	}
	return false
}

// indexOf returns the index in g of the peer with record r, or -1. g may be nil.
func (g *group) indexOf(r *peerRecord) int32 {
	if g == nil {
		return -1
	}
	return int32(slices.Index(g.records, r))
}
