package api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

// The default and maximum number of events in one response.
const defaultEventListLimit, maxEventListLimit = 200, 1000

func getHealthSummary(c *apiCall) (any, error) { return c.admin.Health(c.r.Context()), nil }

// durationParam parses a query parameter that is a length of time in the history. It returns fallback if the parameter is absent.
func (c *apiCall) durationParam(name string, fallback time.Duration) (time.Duration, error) {
	length, err := time.ParseDuration(cmp.Or(c.r.URL.Query().Get(name), fallback.String()))
	if err != nil || length < time.Second || length > history.MaxRetention {
		return 0, errorf(http.StatusBadRequest, "BadParameter", "query parameter %q must be a duration from 1s to 24h, such as 5m", name)
	}
	return length, nil
}

// checkEnumParam returns an error unless a query parameter is absent or has one of the values.
func (c *apiCall) checkEnumParam(name string, values ...string) error {
	if value := c.r.URL.Query().Get(name); value != "" && !slices.Contains(values, value) {
		return errorf(http.StatusBadRequest, "BadParameter", "query parameter %q must be one of: %s", name, strings.Join(values, ", "))
	}
	return nil
}

func getMetricsHistory(c *apiCall) (any, error) {
	length, err := c.durationParam("range", 5*time.Minute)
	step, stepErr := c.durationParam("step", time.Second)
	err = cmp.Or(err, stepErr, c.checkEnumParam("kind", "total", "server", "location", "upstream"), c.checkEnumParam("protocol", "http", "stream"), c.checkEnumParam("by", "node"))
	if err != nil {
		return nil, err
	}
	q := c.r.URL.Query()
	key := stats.Key{Kind: cmp.Or(stats.SeriesKind(q.Get("kind")), stats.Total), Protocol: q.Get("protocol"), Name: q.Get("name"), Location: q.Get("location")}
	out := c.admin.Series(c.r.Context(), admin.SeriesQuery{Range: length, Step: step, Key: key, ByNode: q.Get("by") != ""})
	if q.Has("columns") {
		for i := range out.Series {
			filterSeriesColumns(&out.Series[i], strings.Split(q.Get("columns"), ","))
		}
	}
	return out, nil
}

// filterSeriesColumns removes from a time series the metrics, such as "requests" or "p95_ms", that are not in names.
func filterSeriesColumns(s *admin.SeriesColumns, names []string) {
	for name, column := range map[string]*[]float64{
		"requests": &s.Requests, "errors": &s.Errors, "responses_4xx": &s.Responses4xx, "failed_attempts": &s.FailedAttempts, "received": &s.Received, "sent": &s.Sent,
	} {
		if !slices.Contains(names, name) {
			*column = nil
		}
	}
	for name, column := range map[string]*[]*float64{"p50_ms": &s.P50, "p95_ms": &s.P95, "p99_ms": &s.P99} {
		if !slices.Contains(names, name) {
			*column = nil
		}
	}
}

func listHistoryEvents(c *apiCall) (any, error) {
	length, rangeErr := c.durationParam("range", history.MaxRetention)
	limit, limitErr := c.limitQueryParam(defaultEventListLimit, maxEventListLimit)
	if err := cmp.Or(rangeErr, limitErr, c.checkEnumParam("kind", history.EventKinds()...)); err != nil {
		return nil, err
	}
	q := c.r.URL.Query()
	out := c.admin.Events(c.r.Context(), admin.EventQuery{Since: time.Now().Add(-length), Kind: q.Get("kind"), Object: q.Get("object"), Limit: limit})
	if c.checkDetailsAccess() != nil {
		for i := range out.Events {
			out.Events[i].Key = ""
		}
	}
	return out, nil
}
