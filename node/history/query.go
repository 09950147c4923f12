package history

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/stats"
)

// Window is a time range divided into steps of equal length.
type Window struct {
	Start time.Time     `json:"start"`
	Step  time.Duration `json:"step"`
	Steps int           `json:"steps"`
	// PointLength is the time that one point of a result covers, a multiple of Step. Zero means Step. Points begin at
	// multiples of their length, so the first and the last one may lie partly outside the window.
	PointLength time.Duration `json:"point_length,omitempty"`
}

// PointStart returns the start of the point that contains step i.
func (w Window) PointStart(i int) time.Time {
	return w.Start.Add(time.Duration(i) * w.Step).Truncate(max(w.PointLength, w.Step))
}

// PointSpan returns the time of the point that contains step i.
func (w Window) PointSpan(i int) Span {
	start := w.PointStart(i)
	return Span{start.Unix(), start.Add(max(w.PointLength, w.Step)).Unix()}
}

// maxWindowSteps is the largest number of steps that any resolution retains.
const maxWindowSteps = 360

// NewWindow returns a window of the given length, at most MaxRetention, that covers the time up to end. It uses the
// shortest step that is retained for that long.
func NewWindow(end time.Time, length time.Duration) Window {
	length = min(max(length, time.Second), MaxRetention)
	step := resolutions[slices.IndexFunc(resolutions[:], func(r resolution) bool { return r.retention >= length })].step
	steps := (length + step - 1) / step
	return Window{Start: end.Add(-time.Second).Truncate(step).Add(-(steps - 1) * step), Step: step, Steps: int(steps)}
}

// maxSeriesResultBytes keeps the result of History.Series within the size limit of an RPC.
const maxSeriesResultBytes = 600 << 10

// Query selects time series. It is the request of an RPC (docs/internals/formats.md).
type Query struct {
	Window     Window    `json:"window"`
	Key        stats.Key `json:"key"`                  // its empty fields match everything
	Histograms bool      `json:"histograms,omitempty"` // include the latency histograms, not only their coarse buckets
	Offset     int       `json:"offset,omitempty"`     // the number of series to skip, to continue after Series.More
}

// Matches reports whether q selects the series with key k.
func (q *Query) Matches(k stats.Key) bool {
	return k == stats.Key{
		Kind:     cmp.Or(q.Key.Kind, k.Kind),
		Protocol: cmp.Or(q.Key.Protocol, k.Protocol),
		Name:     cmp.Or(q.Key.Name, k.Name),
		Location: cmp.Or(q.Key.Location, k.Location),
	}
}

// Series returns up to limit time series that match q and had requests in its window. It prefers the totals, then the
// series with the most errors, then the busiest.
func (h *History) Series(q Query, limit int) (list []Series) {
	w := q.Window
	var frames []intervalStats
	h.mu.Lock()
	if i := slices.IndexFunc(resolutions[:], func(r resolution) bool { return r.step == w.Step }); i >= 0 {
		frames = slices.Clone(h.intervalsByResolution[i])
	}
	h.mu.Unlock()
	byKey := map[stats.Key]Series{}
	for _, f := range frames {
		index := time.Unix(f.startUnixSec, 0).Sub(w.Start) / w.Step
		if index < 0 || int(index) >= w.Steps {
			continue
		}
		for key, counts := range f.allEntries {
			if q.Matches(key) {
				s := byKey[key]
				s.Key = key
				s.add(int(index), &counts)
				byKey[key] = s
			}
		}
	}
	keys := TopKeysByRelevance(w, slices.Collect(maps.Values(byKey)), limit)
	size := 0
	for _, key := range keys[min(max(q.Offset, 0), len(keys)):] {
		s := q.reduce(byKey[key])
		size += len(s.Data) + len(s.Histograms)
		if size > maxSeriesResultBytes && len(list) > 0 {
			list[len(list)-1].More = true
			break
		}
		list = append(list, s)
	}
	return list
}

// reduce returns s without the detail that q does not ask for.
func (q *Query) reduce(s Series) Series {
	if q.Window.PointLength > q.Window.Step {
		s = s.sumByPoint(q.Window)
	}
	if !q.Histograms {
		s.Histograms = nil
	}
	return s
}

// sumByPoint returns s with the counts of each point of w in one of its steps, which makes it smaller to send.
func (s *Series) sumByPoint(w Window) Series {
	out := Series{Key: s.Key}
	var sum stats.Counts
	previous := -1
	for index, counts := range s.CountsByStep(w) {
		if previous >= 0 && !w.PointStart(index).Equal(w.PointStart(previous)) {
			out.add(previous, new(sum.Compact()))
			sum = stats.Counts{}
		}
		sum.Add(counts.Expand())
		previous = index
	}
	out.add(previous, new(sum.Compact()))
	return out
}

// TopKeysByRelevance returns up to limit keys of list: the totals, then those with the most errors in w, then the
// busiest. Series with the same key are added.
func TopKeysByRelevance(w Window, list []Series, limit int) (keys []stats.Key) {
	classes := map[stats.Key][6]uint64{}
	for _, s := range list {
		sum := classes[s.Key]
		for _, counts := range s.CountsByStep(w) {
			for i, n := range counts.Classes {
				sum[i] += n
			}
		}
		classes[s.Key] = sum
	}
	totals := make([]seriesCounts, 0, len(classes))
	for key, sum := range classes {
		totals = append(totals, seriesCounts{key, stats.CompactCounts{Classes: sum}})
	}
	for i := range topSeriesByRelevance(totals, limit) {
		keys = append(keys, totals[i].key)
	}
	return keys
}

const (
	// recentErrorWindow is the time over which RecentErrors counts.
	recentErrorWindow = 10 * time.Second
	// idleSeriesErrorRetention is how long RecentErrors keeps reporting a server, location or upstream whose last
	// requests failed and that has had none since.
	idleSeriesErrorRetention = time.Minute
)

// ErrorCount counts the recent requests of a virtual server, location or upstream, and those among them that are outcome.Failed.
// Both leave out the 5xx responses of limits, which are no failures and must not hide those of the admitted requests.
type ErrorCount struct {
	Key              stats.Key
	Requests, Errors uint64
	GRPCErrors       uint64 // a part of Errors
}

// RecentErrors returns the series with errors in the last 10 seconds, sorted by key, including what source has counted
// since the last Record. A series without requests in that time is also returned if all requests failed in its last
// active second, at most a minute ago, because nothing shows that it has recovered.
func (h *History) RecentErrors(now time.Time, source Source) (list []ErrorCount) {
	h.mu.Lock()
	defer h.mu.Unlock()
	unrecorded := h.countDeltas(source, false)
	if now.Sub(h.lastErrorTime) > idleSeriesErrorRetention+time.Second && !hasErrors(unrecorded) {
		return nil
	}
	sums := map[stats.Key]ErrorCount{}
	for _, f := range slices.Backward(append(slices.Clone(h.intervalsByResolution[0]),
		h.mergeIntoInterval(intervalStats{startUnixSec: now.Unix()}, unrecorded))) {
		age := now.Sub(time.Unix(f.startUnixSec+1, 0))
		if age > idleSeriesErrorRetention {
			break
		}
		for key, c := range f.allEntries {
			c.Classes[5] -= min(c.Limited, c.Classes[5])
			sum := sums[key]
			isRecent := age < recentErrorWindow
			if !isRecent && sum.Requests > 0 {
				continue
			}
			sum.Key = key
			sum.Requests += c.Requests()
			if isRecent || c.Failed() == c.Requests() {
				sum.Errors += c.Failed()
				sum.GRPCErrors += c.Exceptions.GRPCErrors
			}
			sums[key] = sum
		}
	}
	for _, sum := range sums {
		if sum.Errors > 0 {
			list = append(list, sum)
		}
	}
	slices.SortFunc(list, func(a, b ErrorCount) int { return a.Key.Compare(b.Key) })
	return list
}
