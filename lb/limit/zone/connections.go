package zone

import "sync"

// connectionSize is the size in bytes that nginx uses per address key. The actual size here is about the same.
const connectionSize = 64

// Connections counts the concurrent connections, or requests, of each key.
type Connections struct {
	Tally
	shards []connectionShard
}

type connectionShard struct {
	mu     sync.Mutex
	limit  int
	counts map[Key]int32
}

// NewConnections returns an empty zone of about size bytes.
func NewConnections(size int64) *Connections {
	keys := max(int(size/connectionSize), 1)
	z := &Connections{shards: make([]connectionShard, shardsFor(keys))}
	for i := range z.shards {
		z.shards[i].limit, z.shards[i].counts = shardLimit(keys, len(z.shards)), map[Key]int32{}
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

// Slot is one counted connection.
type Slot struct {
	zone *Connections
	key  Key
}

// Acquire counts a connection unless its key has reached limit. The slot must be released exactly once.
func (z *Connections) Acquire(key Key, limit int) (Slot, AcquireResult) {
	s := z.shard(&key)
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.counts[key]
	switch {
	case n == 0 && len(s.counts) >= s.limit:
		return Slot{}, ZoneFull
	case int(n) >= limit:
		return Slot{}, LimitReached
	}
	s.counts[key] = n + 1
	return Slot{z, key}, Acquired
}

// Release stops counting the connection.
func (p *Slot) Release() {
	s := p.zone.shard(&p.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.counts[p.key]; n > 1 {
		s.counts[p.key] = n - 1
	} else {
		delete(s.counts, p.key)
	}
}

// In reports whether the slot belongs to z.
func (p *Slot) In(z *Connections) bool { return p.zone == z }

func (z *Connections) shard(key *Key) *connectionShard {
	return &z.shards[shardOf(key, len(z.shards))]
}
