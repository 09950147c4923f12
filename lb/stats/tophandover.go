package stats

import (
	"hash/maphash"
	"sync"
	"time"
)

// ExportedTopEntry is an entry of a top table, as it is transferred between the old and new process of a binary
// upgrade.
type ExportedTopEntry struct {
	Table        int
	Server, Text string
	Minute       int64                            // the minute, since the Unix epoch, that Counts[0] covers
	Counts       [topKWindowMinutes]uint32        // one count per minute, newest first
	Latencies    [topKWindowMinutes]minuteLatency `json:",omitzero"`

	// COMPAT(0.3.0): without IsCopy, 0.3.0 assumes that the sender has given the counts away, and loses or doubles them in a rollback.
	IsCopy bool
}

// sharedTopTables holds the counts that the other process of a binary upgrade has too. The shards hold those that it lacks.
type sharedTopTables struct {
	mu     sync.Mutex  // locked before a shard
	tables *topKTables // nil until the first upgrade
}

func (s *sharedTopTables) entries(now time.Time) []ExportedTopEntry {
	if s.tables == nil {
		return nil
	}
	return s.tables.entries(now)
}

func (s *sharedTopTables) merge(seed maphash.Seed, now time.Time, in ExportedTopEntry) {
	if s.tables == nil {
		s.tables = new(topKTables)
	}
	s.tables.merge(seed, now, in)
}

// ExportTop returns top entries for ImportTop in the other process of a binary upgrade: all of them, or only those that it does not
// have yet. The collector keeps them, in case of a rollback.
func (c *Collector) ExportTop(now time.Time, all bool) (list []ExportedTopEntry) {
	c.sharedTop.mu.Lock()
	defer c.sharedTop.mu.Unlock()
	if all {
		list = c.sharedTop.entries(now)
	}
	for _, e := range c.takeUnsharedTop(now) {
		c.sharedTop.merge(c.hashSeed, now, e)
		list = append(list, e)
	}
	for i := range list {
		list[i].IsCopy = true
	}
	return list
}

// ImportTop adds entries from the other process of a binary upgrade. If shared is true, an incremental ExportTop does not send back
// those that the process has kept.
func (c *Collector) ImportTop(now time.Time, list []ExportedTopEntry, shared bool) {
	if !shared {
		c.addUnsharedTop(now, list)
		return
	}
	c.sharedTop.mu.Lock()
	defer c.sharedTop.mu.Unlock()
	for _, in := range list {
		c.sharedTop.merge(c.hashSeed, now, in)
	}
}

// takeUnsharedTop removes and returns the top entries that no other process has.
func (c *Collector) takeUnsharedTop(now time.Time) (list []ExportedTopEntry) {
	c.eachShard(func(h *counterShard) {
		list = append(list, h.topKTables.entries(now)...)
		h.topKTables = topKTables{}
	})
	return list
}

// addUnsharedTop adds top entries that no other process has.
func (c *Collector) addUnsharedTop(now time.Time, list []ExportedTopEntry) {
	h := c.acquireShard()
	defer c.releaseShard(h)
	for _, in := range list {
		h.topKTables.merge(c.hashSeed, now, in)
	}
}
