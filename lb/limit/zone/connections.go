package zone

import (
	"sync"
	"sync/atomic"
)

// bytesPerConnKey is how many bytes of a limit_conn_zone nginx uses for each client address. weir uses about the same.
const bytesPerConnKey = 64

// ConnCounts counts the concurrent connections, or requests, of each key.
type ConnCounts struct {
	Tally
	shards []connectionShard
	shared atomic.Pointer[sharedConns] // nil without the sync parameter
}

type connectionShard struct {
	mu         sync.Mutex
	maxKeys    int
	connsByKey map[Key]int32
	shared     *sharedShard // nil unless the counts are being shared

	slotHolders       []slotHolderWithKey // the owners of the connections that are counted now, indexed by Slot.holderIndex - 1
	freeHolderIndexes []int32             // Slot.holderIndex values that can be reused
}

// SlotHolder is the owner of a Slot, a connection counted by limit_conn. It can check whether its client has
// disconnected.
type SlotHolder interface {
	// AbortIfDisconnected makes the owner release its slot soon if its client has disconnected. It is called from other
	// goroutines, but never after Release, and must not block.
	AbortIfDisconnected()
}

type slotHolderWithKey struct {
	key Key
	SlotHolder
}

// maxConnsCheckedForDisconnect is how many of a key's connections are checked for a client disconnect when the key is at its limit.
// Each check may be a system call.
const maxConnsCheckedForDisconnect = 64

// NewConnCounts returns an empty zone of about size bytes.
func NewConnCounts(size int64) *ConnCounts {
	keys := max(int(size/bytesPerConnKey), 1)
	z := &ConnCounts{shards: make([]connectionShard, shardCountFor(keys))}
	for i := range z.shards {
		z.shards[i].maxKeys = maxKeysPerShard(keys, len(z.shards))
		z.shards[i].connsByKey = map[Key]int32{}
	}
	return z
}

// AcquireResult is the result of Acquire.
type AcquireResult uint8

// Results of Acquire.
const (
	Acquired     AcquireResult = iota
	LimitReached               // the key is at its limit
	ZoneFull                   // no capacity for another key
)

// Slot is one connection or request that limit_conn has counted, until it is released.
type Slot struct {
	zone        *ConnCounts
	key         Key
	holderIndex int32 // 1-based index in the shard's slotHolders, or 0 if the slot has no SlotHolder
}

// Acquire counts a connection unless its key has reached limit. The slot must be released exactly once. owner
// may be nil.
func (z *ConnCounts) Acquire(key Key, limit int, owner SlotHolder) (Slot, AcquireResult) {
	s := z.shard(&key)
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.connsByKey[key]
	switch {
	case n == 0 && len(s.connsByKey) >= s.maxKeys:
		return Slot{}, ZoneFull
	case int(n)+s.shared.remoteCount(key) >= limit:
		s.abortDisconnectedHolders(key)
		return Slot{}, LimitReached
	}
	s.connsByKey[key] = n + 1
	if s.shared != nil {
		s.shared.addChange(key, 1)
	}
	slot := Slot{zone: z, key: key}
	if last := len(s.freeHolderIndexes) - 1; owner != nil && last >= 0 {
		slot.holderIndex = s.freeHolderIndexes[last]
		s.freeHolderIndexes = s.freeHolderIndexes[:last]
		s.slotHolders[slot.holderIndex-1] = slotHolderWithKey{key, owner}
	} else if owner != nil {
		s.slotHolders = append(s.slotHolders, slotHolderWithKey{key, owner})
		slot.holderIndex = int32(len(s.slotHolders))
	}
	return slot, Acquired
}

// abortDisconnectedHolders aborts the requests that hold a slot for key although their clients have disconnected. It
// runs only when key is at its limit, so admitted requests pay nothing.
func (s *connectionShard) abortDisconnectedHolders(key Key) {
	probes := 0
	for i := 0; i < len(s.slotHolders) && probes < maxConnsCheckedForDisconnect; i++ {
		if h := &s.slotHolders[i]; h.key == key && h.SlotHolder != nil {
			h.AbortIfDisconnected()
			probes++
		}
	}
}

// Release stops counting the connection.
func (p *Slot) Release() {
	s := p.zone.shard(&p.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.holderIndex != 0 {
		s.slotHolders[p.holderIndex-1] = slotHolderWithKey{}
		s.freeHolderIndexes = append(s.freeHolderIndexes, p.holderIndex)
	}
	if s.shared != nil {
		s.shared.addChange(p.key, -1)
	}
	if n := s.connsByKey[p.key]; n > 1 {
		s.connsByKey[p.key] = n - 1
	} else {
		delete(s.connsByKey, p.key)
	}
}

// BelongsTo reports whether the slot belongs to z.
func (p *Slot) BelongsTo(z *ConnCounts) bool { return p.zone == z }

func (z *ConnCounts) shard(key *Key) *connectionShard {
	return &z.shards[shardOf(key, len(z.shards))]
}
