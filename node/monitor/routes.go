package monitor

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

// The operations of this feature.
var (
	StatusEndpoint = admin.Endpoint[admin.None, Status]{
		Method:  "GET",
		Path:    "/status",
		Role:    admin.RoleViewer,
		Right:   admin.RightManage,
		Mode:    admin.Read,
		Summary: "Get the status of this node and its cluster",
	}
	ClusterEndpoint = admin.Endpoint[admin.None, ClusterSummary]{
		Method:  "GET",
		Path:    "/cluster",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "Get the cluster's leader, quorum and virtual IPs",
	}
	HealthEndpoint = admin.Endpoint[admin.None, Health]{
		Method:  "GET",
		Path:    "/health",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.Read,
		Summary: "Get the health summary of the cluster",
	}
	SeriesEndpoint = admin.Endpoint[admin.None, TimeSeries]{
		Method:  "GET",
		Path:    "/history",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "Get time series of the last 24 hours",
		Query:   []string{"range", "kind", "protocol", "name", "location", "by", "columns", "step"},
	}
	EventsEndpoint = admin.Endpoint[admin.None, EventList]{
		Method:  "GET",
		Path:    "/history/events",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "List the events of the last 24 hours, newest first",
		Query:   []string{"range", "kind", "object", "limit"},
	}
	RouteStatsEndpoint = admin.Endpoint[admin.None, RouteStatsList]{
		Method:  "GET",
		Path:    "/routes",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "Get the statistics of virtual servers, locations and upstreams",
		Query:   []string{"kind", "node", "idle"},
	}
	TopEndpoint = admin.Endpoint[admin.None, TopRankings]{
		Method:  "GET",
		Path:    "/top",
		Role:    admin.RoleOperator,
		Right:   admin.RightDetails,
		Summary: "List the top clients and paths",
		Query:   []string{"limit"},
	}
	ActivityEndpoint = admin.Endpoint[admin.None, ClusterActivity]{
		Method:  "GET",
		Path:    "/activity",
		Role:    admin.RoleViewer,
		Right:   admin.RightManage,
		Mode:    admin.Read,
		Summary: "Get the traffic counters of each node",
	}
	TracesEndpoint = admin.Endpoint[admin.None, TraceList]{
		Method:  "GET",
		Path:    "/requests",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "List recent failed, retried or slow requests; id selects one",
		Query: []string{
			"id", "status", "min_ms", "since", "node", "host", "upstream", "client", "search", "limit", "kind", "path", "monitoring",
		},
	}
	StreamEndpoint = admin.Endpoint[admin.None, admin.Stream]{
		Method:  "GET",
		Path:    "/events",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "Stream cluster updates as server-sent events",
	}
)

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{
		StatusEndpoint.Handle(func(*admin.Request, admin.None) (Status, error) { return svc.Status(), nil }),
		ClusterEndpoint.Handle(func(*admin.Request, admin.None) (ClusterSummary, error) {
			return summaryOf(svc.LocalStatus().Cluster), nil
		}),
		HealthEndpoint.Handle(func(r *admin.Request, _ admin.None) (Health, error) { return svc.Health(r.Context()), nil }),
		SeriesEndpoint.Handle(svc.handleSeries),
		ServerErrorsEndpoint.Handle(svc.handleServerErrors),
		EventsEndpoint.Handle(svc.handleEvents),
		RouteStatsEndpoint.Handle(svc.handleRouteStats),
		TopEndpoint.Handle(svc.handleTop),
		ActivityEndpoint.Handle(svc.handleActivity),
		TracesEndpoint.Handle(svc.handleTraces),
		StreamEndpoint.Handle(svc.handleStream),
	}
}

// durationParam parses a parameter that is a length of time in the history. It returns fallback if the parameter is absent.
func durationParam(params admin.Params, name string, fallback time.Duration) (time.Duration, error) {
	length, err := time.ParseDuration(cmp.Or(params[name], fallback.String()))
	if err != nil || length < time.Second || length > history.MaxRetention {
		return 0, admin.Errorf(admin.BadParameter, "query parameter %q must be a duration from 1s to 24h, such as 5m", name)
	}
	return length, nil
}

func (svc *Service) handleSeries(r *admin.Request, _ admin.None) (TimeSeries, error) {
	p := r.Params
	length, rangeErr := durationParam(p, "range", 5*time.Minute)
	step, stepErr := durationParam(p, "step", time.Second)
	err := cmp.Or(
		rangeErr,
		stepErr,
		p.CheckOneOf("kind", "total", "server", "location", "upstream"),
		p.CheckOneOf("protocol", "http", "stream"),
		p.CheckOneOf("by", "node"),
	)
	if err != nil {
		return TimeSeries{}, err
	}
	key := stats.Key{Kind: cmp.Or(stats.SeriesKind(p["kind"]), stats.Total), Protocol: p["protocol"], Name: p["name"], Location: p["location"]}
	out := svc.series(r.Context(), SeriesQuery{Range: length, Step: step, Key: key, ByNode: p["by"] != ""})
	if columns, given := p["columns"]; given {
		for i := range out.Series {
			filterSeriesColumns(&out.Series[i], strings.Split(columns, ","))
		}
	}
	return out, nil
}

// filterSeriesColumns removes from a time series the metrics, such as "requests" or "p95_ms", that are not in names.
func filterSeriesColumns(s *SeriesColumns, names []string) {
	for name, column := range map[string]*[]*float64{
		"requests":        &s.Requests,
		"errors":          &s.Errors,
		"responses_4xx":   &s.Responses4xx,
		"failed_attempts": &s.FailedAttempts,
		"received":        &s.Received,
		"sent":            &s.Sent,
		"p50_ms":          &s.P50,
		"p95_ms":          &s.P95,
		"p99_ms":          &s.P99,
	} {
		if !slices.Contains(names, name) {
			*column = nil
		}
	}
}

// The default and maximum number of events in one response.
const defaultEventListLimit, maxEventListLimit = 200, 1000

func (svc *Service) handleEvents(r *admin.Request, _ admin.None) (EventList, error) {
	p := r.Params
	length, rangeErr := durationParam(p, "range", history.MaxRetention)
	limit, limitErr := p.Int("limit", defaultEventListLimit, 1, maxEventListLimit)
	if err := cmp.Or(rangeErr, limitErr, p.CheckOneOf("kind", history.EventKinds()...)); err != nil {
		return EventList{}, err
	}
	out := svc.events(r.Context(), EventQuery{Since: time.Now().Add(-length), Kind: p["kind"], Object: p["object"], Limit: limit})
	if r.PermitDetails() != nil { // a key is part of a key-value entry, and often a client's address
		for i := range out.Events {
			out.Events[i].Key = ""
		}
	}
	return out, nil
}

func (svc *Service) handleRouteStats(r *admin.Request, _ admin.None) (RouteStatsList, error) {
	idle, err := r.Params.Bool("idle")
	if err != nil {
		return RouteStatsList{}, err
	}
	return svc.routeStats(r.Context(), RouteQuery{Kind: stats.SeriesKind(r.Params["kind"]), Node: r.Params["node"], Idle: idle})
}

func (svc *Service) handleTop(r *admin.Request, _ admin.None) (TopRankings, error) {
	limit, err := r.Params.Int("limit", 10, 1, MaxTopListLen)
	if err != nil {
		return TopRankings{}, err
	}
	rows, coverage := svc.topQuery.All(r.Context(), svc.env.ServingNodes(), admin.None{})
	return TopRankings{Coverage: coverage, WindowMS: stats.TopKWindow.Milliseconds(), Rankings: NewRankings(slices.Concat(rows...), limit)}, nil
}

func (svc *Service) handleActivity(r *admin.Request, _ admin.None) (ClusterActivity, error) {
	activity := svc.activity(r.Context())
	if r.PermitDetails() != nil {
		for i := range activity.ByNode {
			activity.ByNode[i].Top = []stats.TopRow{}
		}
	}
	return activity, nil
}

func (svc *Service) handleTraces(r *admin.Request, _ admin.None) (TraceList, error) {
	q, err := ParseTraceQuery(r.Params)
	if err != nil {
		return TraceList{}, err
	}
	denied := r.PermitDetails()
	if denied != nil && q.Client.IsValid() {
		return TraceList{}, denied
	}
	q.Details = denied == nil
	return svc.traces(r.Context(), q)
}
