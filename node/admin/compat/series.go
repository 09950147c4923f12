package compat

import (
	"time"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

// timeSeriesObject is monitor.TimeSeries in version 1.
type timeSeriesObject struct {
	Start  time.Time `json:"start"`
	StepMS int64     `json:"step_ms"`
	Points int       `json:"points"`
	admin.Coverage
	Gaps   []monitor.Gap  `json:"gaps,omitempty"`
	Series []seriesObject `json:"series"`
}

// seriesObject is monitor.SeriesColumns in version 1, whose rates are never null.
type seriesObject struct {
	stats.Key
	Node           string              `json:"node,omitempty"`
	Total          monitor.SeriesTotal `json:"total"`
	Requests       []float64           `json:"requests,omitempty"`
	Errors         []float64           `json:"errors,omitempty"`
	Responses4xx   []float64           `json:"responses_4xx,omitempty"`
	FailedAttempts []float64           `json:"failed_attempts,omitempty"`
	Received       []float64           `json:"received,omitempty"`
	Sent           []float64           `json:"sent,omitempty"`
	P50            []*float64          `json:"p50_ms,omitempty"`
	P95            []*float64          `json:"p95_ms,omitempty"`
	P99            []*float64          `json:"p99_ms,omitempty"`
}

func (c *apiCall) timeSeries() (any, error) {
	t, err := call(c, monitor.SeriesEndpoint)
	out := timeSeriesObject{Start: t.Start, StepMS: t.StepMS, Points: t.Points, Coverage: t.Coverage, Gaps: t.Gaps, Series: []seriesObject{}}
	for _, s := range t.Series {
		out.Series = append(out.Series, seriesObject{
			Key:            s.Key,
			Node:           s.Node,
			Total:          s.Total,
			Requests:       nullsToZeros(s.Requests),
			Errors:         nullsToZeros(s.Errors),
			Responses4xx:   nullsToZeros(s.Responses4xx),
			FailedAttempts: nullsToZeros(s.FailedAttempts),
			Received:       nullsToZeros(s.Received),
			Sent:           nullsToZeros(s.Sent),
			P50:            s.P50,
			P95:            s.P95,
			P99:            s.P99,
		})
	}
	return out, err
}

func nullsToZeros(column []*float64) []float64 {
	values := make([]float64, len(column))
	for i, value := range column {
		if value != nil {
			values[i] = *value
		}
	}
	return values
}
