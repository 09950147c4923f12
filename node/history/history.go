// Package history keeps the recent past: the statistics of the last 24 hours at falling resolution, and events. A History
// has everything that the running node has recorded. An Archive has the part that outlives it, the totals and the events,
// of this node and a few others. The package has no clock and no goroutine; package monitor feeds it and merges all nodes.
//
//	history.go  recording, and the handover to a new process
//	frame.go    the compact encoding that bounds the memory
//	query.go    time series, and recent errors
//	event.go    events
//	excerpt.go  totals and events on their way to an archive
//	archive.go  merges excerpts; file.go keeps them on disk
//	span.go     sets of seconds, for what is recorded and what is unknown
package history

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/stats"
)

// MaxRetention is how far back the history reaches.
const MaxRetention = 24 * time.Hour

// resolution is the length of a time step and how long steps of that length are retained.
type resolution struct{ step, retention time.Duration }

// resolutions lists the history's resolutions, finest first. Each retains about 300 time steps of limited size.
var resolutions = [...]resolution{
	{time.Second, 5 * time.Minute}, {10 * time.Second, time.Hour}, {time.Minute, 6 * time.Hour}, {5 * time.Minute, MaxRetention},
}

// Source provides the request counters of a node. Only one History may read it.
type Source interface {
	// ChangedStats yields the cumulative counts of at least the series that have changed since the last call with reset.
	ChangedStats(reset bool) iter.Seq2[stats.Key, stats.Counts]
}

// History holds one node's statistics and events. The zero value is empty. Its methods are safe for concurrent use.
type History struct {
	mu                    sync.Mutex
	intervalsByResolution [len(resolutions)][]intervalStats // request counts per time step, oldest first; steps without requests are omitted
	lastRecordedCounts    map[stats.Key]recordedSeriesCounts
	recorded              Span // from the first to the last second passed to Record
	seriesLimit           int  // of one time step; 0 means maxSeriesPerInterval
	lastErrorTime         time.Time
	eventsByKind          map[string][]Event // by kind, oldest first
}

// recordedSeriesCounts holds the cumulative request counts of a time series as of the last History.Record.
type recordedSeriesCounts struct {
	key *stats.Key // interned, so that all time steps share one copy
	encodedCounts
}

func (r recordedSeriesCounts) counts() stats.CompactCounts { return r.next() }

// internKey returns a canonical pointer for key, so that all time steps share one copy.
func (h *History) internKey(key stats.Key) *stats.Key {
	if shared := h.lastRecordedCounts[key].key; shared != nil {
		return shared
	}
	return new(key)
}

// Record adds the increase of source's counters since the last call to the time step that contains at, in each
// resolution.
func (h *History) Record(at time.Time, source Source) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recorded = Span{min(cmp.Or(h.recorded.Start, at.Unix()), at.Unix()), at.Unix() + 1}
	added := h.countDeltas(source, true)
	if hasErrors(added) {
		h.lastErrorTime = at
	}
	h.addToSteps(at, added)
}

// maxErrorSeriesPerInterval limits the series in each time step of RecordErrors. They come and go, so the steps do not share their keys.
const maxErrorSeriesPerInterval = 64

// RecordErrors adds errors to the time step that contains at. A History is filled either by it or by Record.
func (h *History) RecordErrors(at time.Time, errors map[stats.Key]uint64) {
	added := make([]seriesCounts, 0, len(errors))
	for key, n := range errors {
		added = append(added, seriesCounts{key: key, counts: stats.CompactCounts{Classes: [6]uint64{5: n}}})
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.seriesLimit = maxErrorSeriesPerInterval
	h.addToSteps(at, topSeriesByRelevance(added, h.seriesLimit))
}

func (h *History) addToSteps(at time.Time, added []seriesCounts) {
	for i, r := range resolutions {
		start := at.Truncate(r.step).Unix()
		// Drop expired time steps, and future ones in case the clock was set back.
		list := slices.DeleteFunc(h.intervalsByResolution[i], func(f intervalStats) bool {
			return f.startUnixSec > start || f.startUnixSec < start-int64(r.retention/time.Second)
		})
		switch last := len(list) - 1; {
		case len(added) == 0:
		case last >= 0 && list[last].startUnixSec == start:
			list[last] = h.mergeIntoInterval(list[last], added)
		default:
			list = append(list, h.mergeIntoInterval(intervalStats{startUnixSec: start}, added))
		}
		h.intervalsByResolution[i] = list
	}
}

// Recorded returns the time that h covers. It is zero before the first Record.
func (h *History) Recorded() Span {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.recorded
}

// countDeltas returns the counter increases since the last Record, for the most relevant series (see compareRelevance).
// If advance is set, it also makes the current counts the new baseline.
func (h *History) countDeltas(source Source, advance bool) (list []seriesCounts) {
	if h.lastRecordedCounts == nil {
		h.lastRecordedCounts = map[stats.Key]recordedSeriesCounts{}
	}
	for key, counts := range source.ChangedStats(advance) {
		before := h.lastRecordedCounts[key].counts()
		if counts.Classes == before.Classes && counts.FailedAttempts == before.FailedAttempts {
			continue
		}
		if advance {
			recorded := recordedSeriesCounts{key: h.internKey(key)}
			recorded.add(new(counts.Compact()))
			h.lastRecordedCounts[key] = recorded
		}
		counts.Sub(before.Expand())
		list = append(list, seriesCounts{key, counts.Compact()})
		if len(list) == 4*maxSeriesPerInterval {
			list = topSeriesByRelevance(list, maxSeriesPerInterval)
		}
	}
	return topSeriesByRelevance(list, maxSeriesPerInterval)
}

// ForgetRemovedSeries must be called after a reload, so that a series that a later one restores counts from zero. The recorded
// time steps are not affected.
func (h *History) ForgetRemovedSeries(exists func(stats.Key) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.lastRecordedCounts, func(key stats.Key, _ recordedSeriesCounts) bool { return !exists(key) })
}

func hasErrors(list []seriesCounts) bool {
	return slices.ContainsFunc(list, func(e seriesCounts) bool { return e.counts.Failed() > 0 })
}

// Snapshot is the serialized form of a History, passed to the new process in an upgrade. The field names are part of
// the upgrade format (docs/internals/formats.md).
type Snapshot struct {
	Keys               []stats.Key
	Frames             []SavedFrame
	Baseline           map[int]string // cumulative request counts at the last History.Record, encoded, by index in Keys
	BaselineHistograms map[int]string // the latency histograms of Baseline
	Recorded           Span
	LastError          time.Time
	Events             map[string][]Event
}

// SavedFrame holds the request counts of one time step in a Snapshot.
type SavedFrame struct {
	Step       time.Duration
	Start      int64
	Keys       []int // indexes in Snapshot.Keys
	Data       []byte
	Histograms []byte
}

// Save returns a snapshot of the whole history.
func (h *History) Save() Snapshot {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := Snapshot{Baseline: map[int]string{}, BaselineHistograms: map[int]string{}, LastError: h.lastErrorTime, Events: map[string][]Event{}}
	s.Recorded = h.recorded
	indexes := map[stats.Key]int{}
	index := func(key stats.Key) int {
		if _, known := indexes[key]; !known {
			indexes[key] = len(s.Keys)
			s.Keys = append(s.Keys, key)
		}
		return indexes[key]
	}
	for i, list := range h.intervalsByResolution {
		for _, f := range list {
			saved := SavedFrame{Step: resolutions[i].step, Start: f.startUnixSec, Data: f.counters, Histograms: f.histograms}
			for _, key := range f.seriesKeys {
				saved.Keys = append(saved.Keys, index(*key))
			}
			s.Frames = append(s.Frames, saved)
		}
	}
	for key, b := range h.lastRecordedCounts {
		s.Baseline[index(key)] = string(b.counters)
		s.BaselineHistograms[index(key)] = string(b.histograms)
	}
	for kind, list := range h.eventsByKind {
		s.Events[kind] = slices.Clone(list)
	}
	return s
}

// Load fills an empty history from the result of Save. The counters passed to the next Record must continue from the
// values of the process that called Save.
func (h *History) Load(s *Snapshot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := func(i int) *stats.Key {
		if i < 0 || i >= len(s.Keys) {
			return &stats.Key{}
		}
		return &s.Keys[i]
	}
	for _, saved := range s.Frames {
		f := intervalStats{
			startUnixSec:  saved.Start,
			seriesKeys:    make([]*stats.Key, len(saved.Keys)),
			encodedCounts: encodedCounts{saved.Data, saved.Histograms},
		}
		for j, i := range saved.Keys {
			f.seriesKeys[j] = key(i)
		}
		if i := slices.IndexFunc(resolutions[:], func(r resolution) bool { return r.step == saved.Step }); i >= 0 {
			h.intervalsByResolution[i] = append(h.intervalsByResolution[i], f)
		}
	}
	h.lastRecordedCounts = map[stats.Key]recordedSeriesCounts{}
	h.lastErrorTime = s.LastError
	h.eventsByKind = s.Events
	h.recorded = s.Recorded
	for i, counts := range s.Baseline {
		h.lastRecordedCounts[*key(i)] = recordedSeriesCounts{key(i), encodedCounts{[]byte(counts), []byte(s.BaselineHistograms[i])}}
	}
}
