package monitor

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/history"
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
	Series []SeriesColumns `json:"series"`
}

// SeriesColumns has one value per step in each column. Rates are per second; a percentile is nil without requests.
type SeriesColumns struct {
	stats.Key
	Node           string      `json:"node,omitempty"` // empty for the sum of all nodes
	Total          SeriesTotal `json:"total"`
	Requests       []float64   `json:"requests,omitempty"`
	Errors         []float64   `json:"errors,omitempty"`
	Responses4xx   []float64   `json:"responses_4xx,omitempty"`
	FailedAttempts []float64   `json:"failed_attempts,omitempty"`
	Received       []float64   `json:"received,omitempty"`
	Sent           []float64   `json:"sent,omitempty"`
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
	return svc.env.History.Series(q, 2*maxSeries)
}

// queryHistories returns the time series of each node that match key, with their latency histograms.
func (svc *Service) queryHistories(ctx context.Context, w history.Window, key stats.Key) ([][]history.Series, admin.Coverage) {
	return admin.Collect(ctx, svc.env.Nodes(), cluster.RPCTimeout, func(ctx context.Context, n admin.Node) (list []history.Series, err error) {
		for {
			q := history.Query{Window: w, Key: key, Histograms: true, Offset: len(list)}
			page, err := svc.seriesQuery.Node(ctx, n, q)
			list = append(list, page...)
			if len(page) == 0 || !page[len(page)-1].More {
				return list, err
			}
		}
	})
}

// series returns the matching time series that had requests in the queried period, from all nodes. Series with errors
// come first, then the busiest.
func (svc *Service) series(ctx context.Context, q SeriesQuery) TimeSeries {
	end := time.Now().Add(-maxStatsRecordingLag).Truncate(time.Second)
	w := history.NewWindow(end, q.Range)
	w.PointLength = (q.Step + w.Step - 1).Truncate(w.Step)
	lists, coverage := svc.queryHistories(ctx, w, q.Key)
	return mergeSeries(w, end, lists, coverage, q.ByNode)
}

// mergeSeries combines the time series in lists, which has one element per node in coverage.Nodes. The last time step
// of w lasts until end.
func mergeSeries(w history.Window, end time.Time, lists [][]history.Series, coverage admin.Coverage, byNode bool) TimeSeries {
	start := w.PointStart(0)
	length := max(w.PointLength, w.Step)
	pointOf := func(step int) int { return int(w.PointStart(step).Sub(start) / length) }
	points := make([]stats.Counts, pointOf(w.Steps-1)+1)
	seconds := make([]float64, len(points)) // the part of each point that lies in the window
	for step := range w.Steps {
		seconds[pointOf(step)] += min(w.Step, end.Sub(w.Start)-time.Duration(step)*w.Step).Seconds()
	}
	out := TimeSeries{Start: start.UTC(), StepMS: length.Milliseconds(), Points: len(points), Coverage: coverage, Series: []SeriesColumns{}}
	flush := func(key stats.Key, node string) {
		out.Series = append(out.Series, buildSeriesColumns(key, node, points, seconds))
		clear(points)
	}
	for _, key := range history.TopKeysByRelevance(w, slices.Concat(lists...), maxSeries) {
		for n, list := range lists {
			if i := slices.IndexFunc(list, func(s history.Series) bool { return s.Key == key }); i >= 0 {
				for step, counts := range list[i].CountsByStep(w) {
					points[pointOf(step)].Add(counts.Expand())
				}
				if byNode {
					flush(key, coverage.Nodes[n])
				}
			}
		}
		if !byNode {
			flush(key, "")
		}
	}
	return out
}

func buildSeriesColumns(key stats.Key, node string, points []stats.Counts, seconds []float64) SeriesColumns {
	s := SeriesColumns{Key: key, Node: node}
	var sum stats.Counts
	for i := range points {
		c := &points[i]
		sum.Add(c)
		add := func(column *[]float64, n uint64) { *column = append(*column, roundTo3Decimals(float64(n)/seconds[i])) }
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
	return svc.env.History.Events(q.matches, max(q.Limit, 0))
}

// events returns the matching events of all nodes. A change that several nodes observed appears once.
func (svc *Service) events(ctx context.Context, q EventQuery) EventList {
	lists, coverage := svc.eventsQuery.All(ctx, svc.env.Nodes(), q)
	list := slices.Concat(lists...)
	for _, source := range admin.FeaturesOf[admin.EventSource](svc.env) {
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
	lists, _ := svc.queryHistories(ctx, w, key)
	for _, s := range slices.Concat(lists...) {
		for _, counts := range s.CountsByStep(w) {
			sum.Add(counts.Expand())
		}
	}
	return sum
}
