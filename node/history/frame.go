package history

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/weir-lb/weir/lb/stats"
)

const (
	// maxIntervalStatsBytes limits the size of a frame, the encoded counts of one time step. It is enough for 100 to 200 time
	// series.
	maxIntervalStatsBytes = 3400
	// maxIntervalHistogramBytes limits the size of a frame's latency histograms. It is enough for 100 time series whose
	// latencies each span a factor of 300. The less relevant series of a full frame keep only their coarse buckets.
	maxIntervalHistogramBytes = 8 << 10
	maxSeriesPerInterval      = 256
	pointerBytes              = 8
)

// intervalStats holds the request counts of all time series for one time step, also called a frame. It is immutable.
type intervalStats struct {
	startUnixSec int64 // start of the time step
	seriesKeys   []*stats.Key
	encodedCounts
}

// encodedCounts is a sequence of request counts. The histograms are separate, because they have a size limit of their own.
type encodedCounts struct {
	counters   []byte // each written by appendCounters
	histograms []byte // each with its length as a varint; they may end before the counters do
}

// add appends c, with its histogram.
func (e *encodedCounts) add(c *stats.CompactCounts) {
	e.counters = appendCounters(e.counters, c)
	e.histograms = append(binary.AppendUvarint(e.histograms, uint64(len(c.Latency.Histogram))), c.Latency.Histogram...)
}

// next removes the first counts from e and returns them.
func (e *encodedCounts) next() (c stats.CompactCounts) {
	c, e.counters = readCounters(e.counters)
	size, rest := readUvarint(e.histograms)
	size = min(size, uint64(len(rest)))
	c.Latency.Histogram = rest[:size]
	e.histograms = rest[size:]
	return c
}

// seriesCounts pairs the key of a time series with its request counts.
type seriesCounts struct {
	key    stats.Key
	counts stats.CompactCounts
}

// allEntries yields the key and request counts of each time series in f.
func (f intervalStats) allEntries(yield func(stats.Key, stats.CompactCounts) bool) {
	rest := f.encodedCounts
	for _, key := range f.seriesKeys {
		if !yield(*key, rest.next()) {
			return
		}
	}
}

// mergeIntoInterval returns a copy of time step f with added's request counts included. If not all time series fit in
// maxIntervalStatsBytes, it keeps the overall totals, then the series with the most errors, then the busiest.
func (h *History) mergeIntoInterval(f intervalStats, added []seriesCounts) intervalStats {
	list := slices.Clone(added)
	positions := make(map[stats.Key]int, len(added))
	for i := range list {
		positions[list[i].key] = i
	}
	for key, counts := range f.allEntries {
		if i, ok := positions[key]; ok {
			sum := counts.Expand()
			sum.Add(list[i].counts.Expand())
			list[i].counts = sum.Compact()
		} else {
			list = append(list, seriesCounts{key, counts})
		}
	}
	var keys []*stats.Key
	var data encodedCounts
	var counterBytes, histogramBytes int // how much of data is within the limits
	for i := range topSeriesByRelevance(list, cmp.Or(h.seriesLimit, maxSeriesPerInterval)) {
		data.add(&list[i].counts)
		if len(data.counters)+pointerBytes*(i+1) > maxIntervalStatsBytes {
			break
		}
		keys = append(keys, h.internKey(list[i].key))
		counterBytes = len(data.counters)
		if len(data.histograms) <= maxIntervalHistogramBytes {
			histogramBytes = len(data.histograms)
		}
	}
	return intervalStats{ // clone to drop the slices' spare capacity
		startUnixSec:  f.startUnixSec,
		seriesKeys:    slices.Clone(keys),
		encodedCounts: encodedCounts{slices.Clone(data.counters[:counterBytes]), slices.Clone(data.histograms[:histogramBytes])},
	}
}

// topSeriesByRelevance sorts list (overall totals first, then by errors, then by requests) and returns its first n time
// series.
func topSeriesByRelevance(list []seriesCounts, n int) []seriesCounts {
	slices.SortFunc(list, func(a, b seriesCounts) int { return compareRelevance(&a, &b) })
	return list[:min(n, len(list))]
}

// compareRelevance orders time series: the overall totals first, then those with the most errors, then the busiest. A
// virtual server thus precedes its locations.
func compareRelevance(a, b *seriesCounts) int {
	if aTotal, bTotal := a.key.Kind == stats.Total, b.key.Kind == stats.Total; aTotal || bTotal {
		return a.key.Compare(b.key)
	}
	if order := cmp.Or(cmp.Compare(b.counts.Failed(), a.counts.Failed()), cmp.Compare(b.counts.Requests(), a.counts.Requests())); order != 0 {
		return order
	}
	return a.key.Compare(b.key)
}

const numCounterFields = len(stats.Counts{}.Classes) + 3 + len(stats.CoarseBuckets{}) + 5

// counterFields returns pointers to the counters of c that the statistics history stores. Their order must not change:
// it is part of the binary upgrade and RPC formats.
func counterFields(c *stats.CompactCounts) (list [numCounterFields]*uint64) {
	list[0] = &c.Received
	list[1] = &c.Sent
	list[2] = &c.FailedAttempts
	for i := range c.Classes {
		list[3+i] = &c.Classes[i]
	}
	for i := range c.Latency.Buckets {
		list[3+len(c.Classes)+i] = &c.Latency.Buckets[i]
	}
	later := list[3+len(c.Classes)+len(c.Latency.Buckets):]
	later[0] = &c.Limited
	later[1] = &c.Exceptions.Truncated
	later[2] = &c.Exceptions.GRPCErrors
	later[3] = &c.Exceptions.GRPCRejections
	later[4] = &c.Exceptions.Provoked
	return list
}

// appendCounters appends a bit mask of the counters that are not zero, and those counters, all as varints.
func appendCounters(b []byte, c *stats.CompactCounts) []byte {
	var mask uint64
	list := counterFields(c)
	for i, n := range list {
		if *n != 0 {
			mask |= 1 << i
		}
	}
	b = binary.AppendUvarint(b, mask)
	for _, n := range list {
		if *n != 0 {
			b = binary.AppendUvarint(b, *n)
		}
	}
	return b
}

// readCounters decodes the output of appendCounters. Counters that a newer version has added are skipped.
func readCounters(b []byte) (c stats.CompactCounts, rest []byte) {
	list := counterFields(&c)
	mask, b := readUvarint(b)
	for i := 0; mask>>i != 0; i++ {
		if mask>>i&1 == 0 {
			continue
		}
		var n uint64
		n, b = readUvarint(b)
		if i < len(list) {
			*list[i] = n
		}
	}
	return c, b
}

// readUvarint decodes a varint and returns the remaining bytes. For malformed input it returns 0 and nil.
func readUvarint(b []byte) (n uint64, rest []byte) {
	n, size := binary.Uvarint(b)
	if size <= 0 {
		return 0, nil
	}
	return n, b[size:]
}

// Series holds one node's request counts over time for one key, such as a virtual server or upstream. It is sent to
// other nodes.
type Series struct {
	Key        stats.Key `json:"key"`
	Data       []byte    `json:"data"`                 // for each time step with requests: its index as a varint, then its counters
	Histograms []byte    `json:"histograms,omitempty"` // for each of those steps: its latency histogram
	More       bool      `json:"more,omitempty"`       // further series match the query, but did not fit in the result
}

// add appends the counts of a time step.
func (s *Series) add(index int, c *stats.CompactCounts) {
	data := encodedCounts{binary.AppendUvarint(s.Data, uint64(index)), s.Histograms}
	data.add(c)
	s.Data = data.counters
	s.Histograms = data.histograms
}

// CountsByStep yields the index and request counts of each time step that had requests. It stops at an index outside
// window w.
func (s *Series) CountsByStep(w Window) iter.Seq2[int, stats.CompactCounts] {
	return func(yield func(int, stats.CompactCounts) bool) {
		rest := encodedCounts{s.Data, s.Histograms}
		for len(rest.counters) > 0 {
			var index uint64
			index, rest.counters = readUvarint(rest.counters)
			if index >= uint64(w.Steps) || !yield(int(index), rest.next()) {
				return
			}
		}
	}
}
