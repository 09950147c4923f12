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

	// IsCopy means that the sender keeps the counts. Older versions give them away, and return all that they have after a rollback.
	IsCopy bool
}

// sharedTopTables holds the counts that the other process of a binary upgrade has too. The shards hold those that it lacks.
type sharedTopTables struct {
	mu          sync.Mutex  // locked before a shard
	tables      *topKTables // nil until the first upgrade
	hasExported bool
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
	c.sharedTop.hasExported = true
	if all {
		list = c.sharedTop.entries(now)
	}
	for _, e := range c.ExportTopEntries(now) {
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
	c.sharedTop.mu.Lock()
	defer c.sharedTop.mu.Unlock()
	var unshared []ExportedTopEntry
	for _, in := range list {
		switch {
		case in.IsCopy && shared:
			c.sharedTop.merge(c.hashSeed, now, in)
		case !in.IsCopy && c.sharedTop.hasExported:
			// The entry may include this process's own requests, and a count must never be too high.
		default:
			unshared = append(unshared, in)
		}
	}
	c.ImportTopEntries(now, unshared)
}

// ExportTopEntries removes and returns the top entries that no other process has.
func (c *Collector) ExportTopEntries(now time.Time) (list []ExportedTopEntry) {
	c.eachShard(func(h *counterShard) {
		list = append(list, h.topKTables.entries(now)...)
		h.topKTables = topKTables{}
	})
	return list
}

// ImportTopEntries adds top entries that no other process has.
func (c *Collector) ImportTopEntries(now time.Time, list []ExportedTopEntry) {
	h := c.acquireShard()
	defer c.releaseShard(h)
	for _, in := range list {
		h.topKTables.merge(c.hashSeed, now, in)
	}
}
