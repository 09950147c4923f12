package stats

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"slices"
	"strings"
	"time"
)

// The top clients and paths are found by the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005), applied to
// each set of a set-associative table. Every request is seen. A key that has more than an eighth of the requests of its
// set, which is about 0.4 % of all requests, is never evicted. Only the requests since a key entered the table are
// reported, so a count is never too high. Errors have tables of their own, where successful requests cannot evict them.

// TopKWindow is the period that the top tables cover: the current minute and the four before it.
const TopKWindow = topKWindowMinutes * time.Minute

const (
	topKWindowMinutes    = 5
	bucketsPerTopKTable  = 32
	entriesPerTopKBucket = 8
	maxTopKeyLen         = 127 // in bytes; a longer path is truncated before it is counted
)

// Indexes of each shard's tables of top clients and paths. Binary upgrades transfer entries by these numbers.
const (
	clientRequestsTable = iota
	clientErrorsTable
	pathRequestsTable
	pathErrorsTable
	numTopKTables
)

type topKTable struct {
	currentMinute int64 // the minute, since the Unix epoch, that each entry's countsByMinute[0] covers
	buckets       [bucketsPerTopKTable]topKHashBucket
}

type topKHashBucket struct {
	keyHashes         [entriesPerTopKBucket]uint64 // keys are compared only by hash; clients cannot craft collisions because the seed is secret
	spaceSavingCounts [entriesPerTopKBucket]uint64 // Space-Saving counters: an entry's count plus the counter of the entry that it evicted; 0 if unused
	entries           [entriesPerTopKBucket]topKEntry
}

type topKEntry struct {
	countsByMinute  [topKWindowMinutes]uint32        // newest minute first
	latencyByMinute [topKWindowMinutes]minuteLatency // only in pathRequestsTable
	serverName      string
	clientOrPathLen uint8
	clientOrPath    [maxTopKeyLen]byte
}

// advanceWindow shifts the entries' per-minute counts so that the newest one is for minute (since the Unix epoch).
func (t *topKTable) advanceWindow(minute int64) {
	age := minute - t.currentMinute
	if age == 0 || age == -1 { // the same minute, or the previous one for a request recorded just after the minute changed
		return
	}
	t.currentMinute = minute
	if age < 0 { // the clock was set back
		return
	}
	age = min(age, topKWindowMinutes)
	for i := range t.buckets {
		s := &t.buckets[i]
		for way, weight := range s.spaceSavingCounts {
			if weight > 0 {
				counts := s.entries[way].countsByMinute[:]
				copy(counts[age:], counts)
				clear(counts[:age])
				latencies := s.entries[way].latencyByMinute[:]
				copy(latencies[age:], latencies)
				clear(latencies[:age])
				s.spaceSavingCounts[way] = sum(counts)
			}
		}
	}
}

// add adds n to the eviction weight of a client or path and returns its table entry. If the key is new and its hash
// bucket is full, it evicts the entry with the lowest weight.
func (t *topKTable) add(hash uint64, server string, text []byte, n uint64) *topKEntry {
	s := &t.buckets[hash%bucketsPerTopKTable]
	way := slices.Index(s.keyHashes[:], hash)
	if way < 0 {
		way = slices.Index(s.spaceSavingCounts[:], slices.Min(s.spaceSavingCounts[:]))
		e := &s.entries[way]
		s.keyHashes[way] = hash
		e.countsByMinute = [topKWindowMinutes]uint32{}
		clear(e.latencyByMinute[:])
		e.serverName = server
		e.clientOrPathLen = uint8(copy(e.clientOrPath[:], text))
	}
	s.spaceSavingCounts[way] += n
	return &s.entries[way]
}

// count counts one request in the given minute, and returns its entry.
func (t *topKTable) count(minute int64, hash uint64, server string, text []byte) *topKEntry {
	if minute != t.currentMinute {
		t.advanceWindow(minute)
	}
	e := t.add(hash, server, text, 1)
	e.countsByMinute[0]++
	return e
}

func (h *counterShard) recordClientAndPath(s *Series, r *RequestResult) {
	minute := r.EndUnixSec / 60
	hash := maphash.Bytes(s.collector.hashSeed, r.ClientAddr)
	h.topKTables[clientRequestsTable].count(minute, hash, "", r.ClientAddr)
	if IsError(r.Status) {
		h.topKTables[clientErrorsTable].count(minute, hash, "", r.ClientAddr)
	}
	path := pathOf(r.RequestTarget)
	if len(path) == 0 {
		return
	}
	hash = maphash.Bytes(s.collector.hashSeed, path) + s.nameHash
	e := h.topKTables[pathRequestsTable].count(minute, hash, s.Name, path)
	e.latencyByMinute[0].record(r.Latency)
	if IsError(r.Status) {
		h.topKTables[pathErrorsTable].count(minute, hash, s.Name, path)
	}
}

// pathOf returns a request target without its query, path parameters and fragment, which may hold credentials.
func pathOf(target []byte) []byte {
	target = target[:min(len(target), maxTopKeyLen)]
	for _, delimiter := range [...]byte{'?', ';', '#'} {
		if i := bytes.IndexByte(target, delimiter); i >= 0 {
			target = target[:i]
		}
	}
	return target
}

// topKTables are the tables of top clients and paths, by requests and by errors.
type topKTables [numTopKTables]topKTable

// entries returns the entries of all tables.
func (tables *topKTables) entries(now time.Time) (list []ExportedTopEntry) {
	for table := range tables {
		t := &tables[table]
		t.advanceWindow(now.Unix() / 60)
		for i := range t.buckets {
			s := &t.buckets[i]
			for way, weight := range s.spaceSavingCounts {
				if weight == 0 {
					continue
				}
				e := &s.entries[way]
				list = append(list, ExportedTopEntry{
					Table:     table,
					Server:    e.serverName,
					Text:      string(e.clientOrPath[:e.clientOrPathLen]),
					Minute:    t.currentMinute,
					Counts:    e.countsByMinute,
					Latencies: e.latencyByMinute,
				})
			}
		}
	}
	return list
}

// merge adds the counts of an exported entry.
func (tables *topKTables) merge(seed maphash.Seed, now time.Time, in ExportedTopEntry) {
	if in.Table < 0 || in.Table >= numTopKTables {
		return
	}
	t := &tables[in.Table]
	hash := maphash.String(seed, in.Text)
	if in.Table >= pathRequestsTable {
		hash += maphash.String(seed, in.Server)
	}
	t.advanceWindow(now.Unix() / 60)
	age := min(max(t.currentMinute-in.Minute, 0), topKWindowMinutes)
	if counts := in.Counts[:topKWindowMinutes-age]; sum(counts) > 0 {
		e := t.add(hash, in.Server, []byte(in.Text), sum(counts))
		for i, n := range counts {
			e.countsByMinute[int(age)+i] += n
			e.latencyByMinute[int(age)+i].merge(in.Latencies[i])
		}
	}
}

// topEntries returns the entries of all shards, and those that are shared with another process.
func (c *Collector) topEntries(now time.Time) []ExportedTopEntry {
	c.sharedTop.mu.Lock()
	defer c.sharedTop.mu.Unlock()
	list := c.sharedTop.entries(now)
	c.eachShard(func(h *counterShard) { list = append(list, h.topKTables.entries(now)...) })
	return list
}

// TopKey identifies an entry in the statistics of top clients and paths: a client address, or a path of a virtual
// server.
type TopKey struct {
	Client string `json:"client,omitempty"`
	Server string `json:"server,omitempty"`
	Path   string `json:"path,omitempty"`
}

// TopRow is one of the busiest clients or paths, with its request and error counts in the last TopKWindow. The counts
// are lower bounds.
type TopRow struct {
	TopKey
	Requests uint64     `json:"requests"`
	Errors   uint64     `json:"errors"`
	Latency  TopLatency `json:"latency,omitzero"` // only paths have one
}

// TopClientsAndPaths returns the clients and paths in the tables, in no particular order.
func (c *Collector) TopClientsAndPaths(now time.Time) []TopRow {
	var rows []TopRow
	for _, e := range c.topEntries(now) {
		row := TopRow{TopKey: TopKey{Client: e.Text}}
		if e.Table >= pathRequestsTable {
			row.TopKey = TopKey{Server: e.Server, Path: strings.ToValidUTF8(e.Text, "\uFFFD")}
		}
		if e.Table == clientErrorsTable || e.Table == pathErrorsTable {
			row.Errors = sum(e.Counts[:])
		} else {
			row.Requests = sum(e.Counts[:])
			row.Latency = topLatencyOf(e.Latencies[:])
		}
		rows = append(rows, row)
	}
	return MergeTopRows(rows)
}

// MergeTopRows sums the rows that have the same key.
func MergeTopRows(rows []TopRow) (merged []TopRow) {
	index := map[TopKey]int{}
	for _, row := range rows {
		if i, found := index[row.TopKey]; found {
			merged[i].Requests += row.Requests
			merged[i].Errors += row.Errors
			merged[i].Latency.merge(row.Latency)
		} else {
			index[row.TopKey] = len(merged)
			merged = append(merged, row)
		}
	}
	for i := range merged { // every error is also a request, but a key may have been evicted from the request table and not from the error table
		merged[i].Requests = max(merged[i].Requests, merged[i].Errors)
	}
	return merged
}

// RankTopRows returns up to limit of the client rows, or of the path rows if paths is set. They are in descending order
// of requests, or of errors if byErrors is set.
func RankTopRows(rows []TopRow, paths, byErrors bool, limit int) []TopRow {
	ranked := []TopRow{}
	for _, row := range rows {
		if (row.Path != "") == paths && (!byErrors || row.Errors > 0) {
			ranked = append(ranked, row)
		}
	}
	slices.SortFunc(ranked, func(a, b TopRow) int {
		if byErrors && a.Errors != b.Errors {
			return cmp.Compare(b.Errors, a.Errors)
		}
		return cmp.Or(cmp.Compare(b.Requests, a.Requests), cmp.Compare(a.Client, b.Client), cmp.Compare(a.Server, b.Server), cmp.Compare(a.Path, b.Path))
	})
	return ranked[:min(len(ranked), limit)]
}
