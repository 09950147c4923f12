package monitor

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/transport"
)

// SeriesQuery selects time series from the history.
type SeriesQuery struct {
	Range  time.Duration
	Step   time.Duration // the time that a point covers; it is rounded up to a multiple of the history's resolution
	Key    stats.Key     // selects the series; its empty fields match everything
	ByNode bool
}

// TimeSeries holds request statistics over time for the series that a query selected.
type TimeSeries struct {
	Start  time.Time `json:"start"`
	StepMS int64     `json:"step_ms"`
	Points int       `json:"points"`
	admin.Coverage
	Gaps   []Gap           `json:"gaps"`
	Series []SeriesColumns `json:"series"`
}

// SeriesColumns has one value per step in each column. Rates are per second, and nil for a step that overlaps
// a gap and has no known requests. A percentile is nil without requests.
type SeriesColumns struct {
	stats.Key
	Node           string      `json:"node,omitempty"` // empty for the sum of all nodes
	Total          SeriesTotal `json:"total"`
	Requests       []*float64  `json:"requests,omitempty"`
	Errors         []*float64  `json:"errors,omitempty"`
	Responses4xx   []*float64  `json:"responses_4xx,omitempty"`
	FailedAttempts []*float64  `json:"failed_attempts,omitempty"`
	Received       []*float64  `json:"received,omitempty"`
	Sent           []*float64  `json:"sent,omitempty"`
	P50            []*float64  `json:"p50_ms,omitempty"`
	P95            []*float64  `json:"p95_ms,omitempty"`
	P99            []*float64  `json:"p99_ms,omitempty"`
}

// SeriesTotal holds the totals of a time series over the whole queried period.
type SeriesTotal struct {
	Requests       uint64   `json:"requests"`
	Errors         uint64   `json:"errors"`
	FailedAttempts uint64   `json:"failed_attempts"`
	P50            *float64 `json:"p50_ms"`
	P95            *float64 `json:"p95_ms"`
	P99            *float64 `json:"p99_ms"`
}

const (
	// maxSeries limits the number of series in a TimeSeries. Each node contributes up to twice as many, because its top
	// series may differ from the cluster's.
	maxSeries = 50
	// maxStatsRecordingLag is how long after the end of a second every node is assumed to have recorded that second's
	// statistics.
	maxStatsRecordingLag = 200 * time.Millisecond
)

func (svc *Service) localHistory(q history.Query) []history.Series {
	return svc.history.Series(q, 2*maxSeries)
}

func (svc *Service) localTotals(q history.Query) archivedTotals {
	return archivedTotals{RunningSince: cmp.Or(svc.history.Recorded().Start, time.Now().Unix()), Nodes: svc.archive.Totals(q)}
}

// queryHistory returns the time series of a node that match key, with their latency histograms.
func (svc *Service) queryHistory(ctx context.Context, n admin.Node, w history.Window, key stats.Key) (list []history.Series, err error) {
	query := svc.seriesQuery
	if key.Kind == serverErrorsKind {
		query = svc.serverErrorsQuery
	}
	for {
		q := history.Query{Window: w, Key: key, Histograms: true, Offset: len(list)}
		page, err := query.Node(ctx, n, q)
		list = append(list, page...)
		if len(page) == 0 || !page[len(page)-1].More {
			return list, err
		}
	}
}

// queryReport returns the time series of a node that match key, and the totals in its archive.
func (svc *Service) queryReport(ctx context.Context, n admin.Node, w history.Window, key stats.Key) (historyReport, error) {
	series, err := svc.queryHistory(ctx, n, w, key)
	if err != nil {
		return historyReport{}, err
	}
	archived, err := svc.totalsQuery.Node(ctx, n, history.Query{Window: w, Histograms: key.Kind == stats.Total})
	return historyReport{nodeID: n.ID, series: series, archived: archived}, err
}

// series returns the matching time series that had requests in the queried period, from all nodes. Series with errors
// come first, then the busiest.
func (svc *Service) series(ctx context.Context, q SeriesQuery) TimeSeries {
	end := time.Now().Add(-maxStatsRecordingLag).Truncate(time.Second)
	w := history.NewWindow(end, q.Range)
	w.PointLength = (q.Step + w.Step - 1).Truncate(w.Step)
	members := svc.env.Nodes()
	reports, coverage := admin.Collect(ctx, members, transport.RPCTimeout, func(ctx context.Context, n admin.Node) (historyReport, error) {
		return svc.queryReport(ctx, n, w, q.Key)
	})
	out := mergeSeries(newTimeline(w, end), historiesByNode(members, reports), q)
	out.Coverage = coverage
	return out
}

// timeline divides a window, whose last step lasts until end, into the points of a result.
type timeline struct {
	history.Window
	end         time.Time
	points      []history.Span // the part of each point that lies in the window
	pointOfStep []int
}

func newTimeline(w history.Window, end time.Time) *timeline {
	t := &timeline{Window: w, end: end}
	for step := range w.Steps {
		if step == 0 || w.PointSpan(step) != w.PointSpan(step-1) {
			point := w.PointSpan(step)
			t.points = append(t.points, history.Span{Start: max(point.Start, w.Start.Unix()), End: min(point.End, end.Unix())})
		}
		t.pointOfStep = append(t.pointOfStep, len(t.points)-1)
	}
	return t
}

// addNode adds one node's counts of the series key to sums, and reports whether it has any. list may have several versions of
// that series; for each point, only the most complete one counts.
func (t *timeline) addNode(sums []stats.Counts, list []history.Series, key stats.Key) (found bool) {
	var best []stats.CompactCounts
	for _, s := range list {
		if s.Key != key {
			continue
		}
		if best == nil {
			best = make([]stats.CompactCounts, len(sums))
		}
		for step, counts := range s.CountsByStep(t.Window) {
			i := t.pointOfStep[step]
			if history.IsMoreComplete(&counts, &best[i]) {
				best[i] = counts
			}
		}
	}
	for i := range best {
		sums[i].Add(best[i].Expand())
	}
	return best != nil
}

// mergeSeries combines the time series of nodes that q selects.
func mergeSeries(t *timeline, nodes []*nodeHistory, q SeriesQuery) TimeSeries {
	gaps := findGaps(t.Window, t.end, nodes, q.Key.Kind)
	out := TimeSeries{
		Start:  t.PointStart(0).UTC(),
		StepMS: max(t.PointLength, t.Step).Milliseconds(),
		Points: len(t.points),
		Gaps:   gaps.list(),
		Series: []SeriesColumns{},
	}
	var lists [][]history.Series
	for _, n := range nodes {
		lists = append(lists, n.series(q.Key))
	}
	sums := make([]stats.Counts, len(t.points))
	for _, key := range history.TopKeysByRelevance(t.Window, slices.Concat(lists...), maxSeries) {
		found := false
		for i, n := range nodes {
			found = t.addNode(sums, lists[i], key) || found
			name := ""
			if q.ByNode {
				name = n.name
			}
			endsSeries := i == len(nodes)-1 || (q.ByNode && nodes[i+1].name != name) // a node and its replacement may share a name
			if found && endsSeries {
				out.Series = append(out.Series, t.buildColumns(key, name, sums, gaps.of(name)))
				clear(sums)
				found = false
			}
		}
	}
	return out
}

func (t *timeline) buildColumns(key stats.Key, node string, sums []stats.Counts, gaps history.Spans) SeriesColumns {
	s := SeriesColumns{Key: key, Node: node}
	var sum stats.Counts
	for i, point := range t.points {
		c := &sums[i]
		sum.Add(c)
		unknown := c.Requests()+c.FailedAttempts == 0 && gaps.Overlaps(point)
		add := func(column *[]*float64, n uint64) {
			var rate *float64
			if !unknown {
				rate = new(roundTo3Decimals(float64(n) / float64(point.End-point.Start)))
			}
			*column = append(*column, rate)
		}
		add(&s.Requests, c.Requests())
		add(&s.Errors, c.Errors())
		add(&s.Responses4xx, c.Classes[4])
		add(&s.FailedAttempts, c.FailedAttempts)
		add(&s.Received, c.Received)
		add(&s.Sent, c.Sent)
		s.P50 = append(s.P50, latencyPercentile(c, 50))
		s.P95 = append(s.P95, latencyPercentile(c, 95))
		s.P99 = append(s.P99, latencyPercentile(c, 99))
	}
	s.Total = SeriesTotal{
		sum.Requests(), sum.Errors(), sum.FailedAttempts, latencyPercentile(&sum, 50), latencyPercentile(&sum, 95), latencyPercentile(&sum, 99),
	}
	return s
}

// latencyPercentile returns a latency in milliseconds, or nil without samples.
func latencyPercentile(c *stats.Counts, percent float64) *float64 {
	latency := c.Latency.Quantile(percent / 100)
	if latency == 0 {
		return nil
	}
	return new(stats.Milliseconds(latency))
}

func roundTo3Decimals(x float64) float64 { return math.Round(x*1000) / 1000 }

// EventQuery selects events from the history.
type EventQuery struct {
	Since  time.Time `json:"since"`
	Kind   string    `json:"kind,omitempty"`
	Object string    `json:"object,omitempty"`
	Limit  int       `json:"limit"`
	// COMPAT(0.3.0): It omits the events of its archive unless this is set.
	Archived bool `json:"archived,omitempty"`
}

func (q EventQuery) matches(e *history.Event) bool {
	return !e.Time.Before(q.Since) && e.Kind == cmp.Or(q.Kind, e.Kind) && e.Object == cmp.Or(q.Object, e.Object)
}

// EventList is a list of events, newest first.
type EventList struct {
	admin.Coverage
	Events []history.Event `json:"events"`
}

func (svc *Service) localEvents(q EventQuery) []history.Event {
	limit := max(q.Limit, 0)
	return history.UnionOfEvents(svc.history.Events(q.matches, limit), svc.archive.Events(q.matches, limit))
}

// events returns the matching events of all nodes. A change that several nodes observed appears once.
func (svc *Service) events(ctx context.Context, q EventQuery) EventList {
	q.Archived = true
	lists, coverage := svc.eventsQuery.All(ctx, svc.env.Nodes(), q)
	list := history.UnionOfEvents(lists...)
	for _, source := range admin.FeaturesOf[history.EventSource](svc.env) {
		for _, e := range source.ReplicatedEvents(q.Limit) {
			if q.matches(&e) {
				list = append(list, e)
			}
		}
	}
	list = history.MergeEvents(list)
	return EventList{Coverage: coverage, Events: list[:min(len(list), q.Limit)]}
}

// RecentCounts returns the counts of the series that match key during the last period, summed over all nodes.
func (svc *Service) RecentCounts(ctx context.Context, key stats.Key, period time.Duration) (sum stats.Counts) {
	w := history.NewWindow(time.Now().Truncate(time.Second), period)
	lists, _ := admin.Collect(ctx, svc.env.Nodes(), transport.RPCTimeout, func(ctx context.Context, n admin.Node) ([]history.Series, error) {
		return svc.queryHistory(ctx, n, w, key)
	})
	for _, s := range slices.Concat(lists...) {
		for _, counts := range s.CountsByStep(w) {
			sum.Add(counts.Expand())
		}
	}
	return sum
}

// RecordEvent adds an event that happens now on this node to the history. Its severity is "info" by default.
func (svc *Service) RecordEvent(e history.Event) {
	e.Time = time.Now()
	e.Severity = cmp.Or(e.Severity, "info")
	e.Nodes = []string{svc.env.SelfName()}
	svc.history.AddEvent(e)
}
