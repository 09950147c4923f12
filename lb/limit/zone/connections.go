package zone

import "sync"

// connectionSize is what nginx takes for a key that is an address. It is about
// what one takes here.
const connectionSize = 64

// Connections counts how many connections each key has at a time, or whatever
// else comes and goes.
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

// Entry is what Enter says.
type Entry uint8

// What Enter says.
const (
	Entered Entry = iota
	TooMany       // the key has all that it may have
	NoRoom        // the zone has no room for another key
)

// Place is one connection that is counted.
type Place struct {
	zone *Connections
	key  Key
}

// Enter counts a connection, unless its key has most already. The place is to be
// left, once.
func (z *Connections) Enter(key Key, most int) (Place, Entry) {
	s := z.shard(&key)
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.counts[key]
	switch {
	case n == 0 && len(s.counts) >= s.limit:
		return Place{}, NoRoom
	case int(n) >= most:
		return Place{}, TooMany
	}
	s.counts[key] = n + 1
	return Place{z, key}, Entered
}

// Leave counts the connection no more.
func (p *Place) Leave() {
	s := p.zone.shard(&p.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.counts[p.key]; n > 1 {
		s.counts[p.key] = n - 1
	} else {
		delete(s.counts, p.key)
	}
}

// In reports whether the place is in zone z.
func (p *Place) In(z *Connections) bool { return p.zone == z }

func (z *Connections) shard(key *Key) *connectionShard {
	return &z.shards[shardOf(key, len(z.shards))]
}
