package history

import (
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/stats"
)

// Origin identifies the node that recorded statistics and events.
type Origin struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// FirstStart is when the node started for the first time, in Unix seconds, or 0 if that is unknown.
	FirstStart int64 `json:"first_start,omitempty"`
}

// Excerpt holds some or all of one node's totals and events. It is sent to other nodes and processes, and saved on disk
// (docs/internals/formats.md).
//
// An Archive counts nothing twice, however often and in whatever order it receives excerpts, because it adds up only
// seconds that it has not seen. A longer step replaces its counterpart if it has more requests.
type Excerpt struct {
	Origin Origin `json:"origin"`
	// Recorded is the time that the excerpt covers. A second in it that has no Total had no requests, or has expired.
	Recorded Spans   `json:"recorded,omitempty"`
	Totals   []Total `json:"totals,omitempty"`
	Events   []Event `json:"events,omitempty"`
}

// Total holds the counts of all requests of a protocol in one time step.
type Total struct {
	Protocol  string `json:"protocol"`
	Start     int64  `json:"start"`    // in Unix seconds
	Seconds   int64  `json:"seconds"`  // the length of the step
	Counters  []byte `json:"counters"` // written by appendCounters
	Histogram []byte `json:"histogram,omitempty"`
}

// protocols lists the protocols that have totals.
var protocols = [...]string{"http", "stream"}

// stepKey identifies a Total of a node.
type stepKey struct {
	protocol       string
	start, seconds int64
}

func newTotal(key stepKey, c *stats.CompactCounts) Total {
	return Total{
		Protocol:  key.protocol,
		Start:     key.start,
		Seconds:   key.seconds,
		Counters:  appendCounters(nil, c),
		Histogram: c.Latency.Histogram,
	}
}

func (t Total) key() stepKey { return stepKey{t.Protocol, t.Start, t.Seconds} }

func (t Total) counts() *stats.CompactCounts {
	c, _ := readCounters(t.Counters)
	c.Latency.Histogram = t.Histogram
	return &c
}

// retention returns how long t is kept, in seconds, or 0 if this version has no such step.
func (t Total) retention() int64 {
	for _, r := range resolutions {
		if t.Seconds == toSeconds(r.step) && t.Start%t.Seconds == 0 && slices.Contains(protocols[:], t.Protocol) {
			return toSeconds(r.retention)
		}
	}
	return 0
}

func toSeconds(d time.Duration) int64 { return int64(d / time.Second) }

// maxIncrementSeconds is the longest time that an excerpt can cover with seconds alone, before they expire.
const maxIncrementSeconds = 4 * 60

// isIncrement reports whether the seconds from since to end are still available.
func isIncrement(since, end int64) bool { return since <= end && end-since <= maxIncrementSeconds }

// happenedSince reports whether e belongs in an excerpt that begins at since. The previous second is included, because an
// event is added a moment after its time.
func (e *Event) happenedSince(since int64) bool { return e.Time.Unix() >= since-1 }

// Excerpt returns the totals and events from the second since on. It returns all of them if since is long ago. The result's
// Recorded.End is the argument for the next call.
func (h *History) Excerpt(origin Origin, since int64) Excerpt {
	x := Excerpt{Origin: origin}
	h.mu.Lock()
	frames := h.intervalsByResolution[:]
	if isIncrement(since, h.recorded.End) {
		frames = frames[:1]
	} else {
		since = 0
	}
	x.Recorded = Spans{h.recorded}.Within(Span{since, h.recorded.End})
	for i, list := range frames {
		for _, f := range list {
			if f.startUnixSec < since {
				continue
			}
			for key, counts := range f.allEntries {
				if key.Kind != stats.Total { // the totals come first
					break
				}
				counts.Latency.Histogram = slices.Clone(counts.Latency.Histogram) // do not keep the whole frame in memory
				x.Totals = append(x.Totals, newTotal(stepKey{key.Protocol, f.startUnixSec, toSeconds(resolutions[i].step)}, &counts))
			}
		}
	}
	h.mu.Unlock()
	x.Events = h.Events(func(e *Event) bool { return e.happenedSince(since) }, maxEventsPerKind*len(EventKinds()))
	return x
}

// maxTotalsPerPart is the number of totals of longer steps in one part of an excerpt.
const maxTotalsPerPart = 300

// Split divides x into parts that each fit in an RPC. A part may be merged only after the first one has been.
func (x Excerpt) Split() []Excerpt {
	if len(x.Totals)+len(x.Events) <= maxTotalsPerPart {
		return []Excerpt{x}
	}
	first := Excerpt{Origin: x.Origin, Recorded: x.Recorded}
	var longer []Total
	for _, t := range x.Totals {
		if t.Seconds == 1 {
			first.Totals = append(first.Totals, t)
		} else {
			longer = append(longer, t)
		}
	}
	parts := []Excerpt{first}
	for totals := range slices.Chunk(longer, maxTotalsPerPart) {
		parts = append(parts, Excerpt{Origin: x.Origin, Totals: totals})
	}
	byKind := eventsByKind(x.Events)
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		parts = append(parts, Excerpt{Origin: x.Origin, Events: byKind[kind]})
	}
	return parts
}
