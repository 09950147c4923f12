package monitor

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/logredact"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/tracing"
)

// The default and the maximum of TraceQuery.Limit.
const (
	defaultTraceLimit = 50
	MaxTraceLimit     = 1000
)

// TraceQuery selects request traces. Empty fields match everything.
type TraceQuery struct {
	ID        string        `json:"id,omitempty"`
	MinStatus int           `json:"min_status,omitempty"`
	MaxStatus int           `json:"max_status,omitempty"`
	MinMS     int64         `json:"min_ms,omitempty"`
	Since     time.Duration `json:"since,omitempty"` // maximum age of a trace
	Host      string        `json:"host,omitempty"`
	Upstream  string        `json:"upstream,omitempty"`
	Client    netip.Prefix  `json:"client,omitzero"`
	Search    string        `json:"search,omitempty"` // text to search for, in lower case
	Node      string        `json:"-"`                // node name or ID
	Limit     int           `json:"limit"`
	// Details includes fields that are hidden by default: client addresses, and the host and URI of traces recorded
	// without trace_requests. Filters never match hidden fields.
	Details bool `json:"details,omitempty"`

	Kind lb.TraceKind `json:"kind,omitempty"`
	Path string       `json:"path,omitempty"` // a prefix of the URI
	// Diverse fills Limit with the newest traces of each kind, cause and path in turn, so that a flood does not hide the others.
	Diverse bool `json:"diverse,omitempty"`
	// OmitMonitoring leaves out the traces for which isMonitoringPoll is true.
	OmitMonitoring bool `json:"omit_monitoring,omitempty"`
}

// ParseTraceQuery parses the parameters of TracesEndpoint and ignores others.
func ParseTraceQuery(v admin.Params) (TraceQuery, error) {
	q := TraceQuery{
		ID: v["id"], Node: v["node"], Host: v["host"], Upstream: v["upstream"], Search: strings.ToLower(v["search"]), Limit: defaultTraceLimit,
		Path: v["path"], Diverse: v["limit"] == "", OmitMonitoring: v["monitoring"] == "false",
	}
	for _, p := range []struct {
		name, want string
		parse      func(string) bool
	}{
		{"status", "a code such as 502 or a class such as 5xx", q.parseStatus},
		{"client", "an IP address or a CIDR range", q.parseClient},
		{"kind", "failed, slow, configured, traced, refused, abandoned or waiting", q.parseKind},
		{"monitoring", "true or false", func(s string) bool { return s == "true" || s == "false" }},
		{"path", "the start of a path, such as /api/", tracing.IsPathPrefix},
		{"min_ms", "a number of milliseconds", func(s string) bool {
			n, err := strconv.ParseInt(s, 10, 64)
			q.MinMS = n
			return err == nil && n >= 0
		}},
		{"since", "a duration such as 10m", func(s string) bool {
			q.Since, _ = time.ParseDuration(s) // an error yields 0, which is rejected below
			return q.Since > 0
		}},
		{"limit", "a number from 1 to " + strconv.Itoa(MaxTraceLimit), func(s string) bool {
			q.Limit, _ = strconv.Atoi(s) // an error yields a value that fails the range check
			return 1 <= q.Limit && q.Limit <= MaxTraceLimit
		}},
	} {
		if text := v[p.name]; text != "" && !p.parse(text) {
			return q, admin.Errorf(admin.BadParameter, "invalid %s %q: want %s", p.name, text, p.want)
		}
	}
	return q, nil
}

func (q *TraceQuery) parseStatus(text string) bool {
	q.MinStatus, q.MaxStatus = tracing.ParseStatus(text)
	return q.MinStatus != 0
}

func (q *TraceQuery) parseClient(text string) bool {
	q.Client = tracing.ParseClient(text)
	return q.Client.IsValid()
}

func (q *TraceQuery) parseKind(text string) bool {
	q.Kind = lb.TraceKind(text)
	kinds := []lb.TraceKind{lb.TraceFailed, lb.TraceSlow, lb.TraceConfigured, lb.TraceSelected, lb.TraceRefused, lb.TraceAbandoned, lb.TraceWaiting}
	return slices.Contains(kinds, q.Kind)
}

// asksForSample reports whether q has a parameter that adds a sample to the list. Scripts take the other entries for failed or slow
// requests.
func (q *TraceQuery) asksForSample(t *lb.Traced) bool {
	isClientError := t.Layer == "" && t.Status/100 == 4
	return q.ID != "" || q.Kind != "" || (q.MinStatus != 0 && isClientError)
}

func usedUpstream(t *lb.Traced, name string) bool {
	return t.Upstream == name || slices.ContainsFunc(t.Attempts, func(a lb.TracedAttempt) bool { return a.Upstream == name })
}

func (q *TraceQuery) matches(t *lb.Traced) bool {
	if t.IsSample() && !q.asksForSample(t) {
		return false
	}
	if (q.Kind != "" && !slices.Contains(t.Kinds, q.Kind)) || !strings.HasPrefix(t.URI, q.Path) {
		return false
	}
	if q.Client.IsValid() {
		if addr, err := netip.ParseAddr(t.Client); err != nil || !q.Client.Contains(addr.Unmap().WithZone("")) {
			return false
		}
	}
	return (q.ID == "" || t.ID == q.ID) &&
		(q.MinStatus == 0 || (q.MinStatus <= t.Status && t.Status <= q.MaxStatus)) && t.DurationMS >= q.MinMS &&
		(q.Since == 0 || time.Since(t.Time) <= q.Since) && (q.Host == "" || strings.EqualFold(t.Host, q.Host)) &&
		(q.Upstream == "" || usedUpstream(t, q.Upstream)) && (q.Search == "" || strings.Contains(searchText(t), q.Search))
}

// searchText returns the fields of trace t that TraceQuery.Search matches, joined and in lower case.
func searchText(t *lb.Traced) string {
	words := []string{t.ID, t.Method, t.Host + t.URI, t.Client, t.Server, t.Location, t.Upstream, t.Directive}
	for _, w := range t.Waits {
		words = append(words, w.Directive, w.Server)
	}
	for _, a := range t.Attempts {
		words = append(words, a.Server, a.Error, a.Message)
	}
	return strings.ToLower(strings.Join(append(words, t.Errors...), " "))
}

// localTraces returns the matching traces of this node, newest first.
func (svc *Service) localTraces(q TraceQuery) []TracedRequest {
	b := svc.balancer
	conf := b.Config()
	configured := conf != nil && conf.HTTP != nil && conf.HTTP.Trace.Number > 0
	list := []TracedRequest{}
	traces := slices.Concat(b.Traces(q.ID), b.TraceSamples(q.ID))
	if q.Kind == lb.TraceWaiting || (q.ID != "" && len(traces) == 0) {
		traces = b.WaitingRequests(q.ID)
	}
	for _, original := range traces {
		if q.OmitMonitoring && svc.isMonitoringPoll(original) {
			continue
		}
		t := *original
		if !q.Details {
			t.Client = ""
			if !configured {
				hideHostsAndPaths(&t)
			}
		}
		if q.matches(&t) {
			list = append(list, TracedRequest{Traced: t})
		}
	}
	return q.applyLimit(list)
}

// isMonitoringPoll reports whether a request has only read from an api, dashboard, metrics, ready or live location. It decides by the
// active configuration and not by the path, which an application may use too.
func (svc *Service) isMonitoringPoll(t *lb.Traced) bool {
	isRead := t.Method == http.MethodGet || t.Method == http.MethodHead
	wasProxied := len(t.Attempts) > t.NumExtraAttempts // before a reload changed the location
	if !isRead || wasProxied {
		return false
	}
	if t.Location == stats.NoLocation || slices.Contains(t.Kinds, lb.TraceRefused) {
		return false
	}
	location := stats.Key{Kind: stats.Location, Protocol: "http", Name: t.Server, Location: t.Location}
	_, isRoute := svc.balancer.Route(location)
	return !isRoute && svc.balancer.HasSeries(location)
}

// hideHostsAndPaths removes them from a shallow copy of a trace.
func hideHostsAndPaths(t *lb.Traced) {
	t.Host = ""
	t.URI = ""
	t.Errors = slices.Clone(t.Errors)
	for i, message := range t.Errors {
		t.Errors[i] = logredact.Message(message, nil)
	}
	t.Errors = slices.Compact(t.Errors)
	t.Attempts = slices.Clone(t.Attempts)
	for i := range t.Attempts {
		t.Attempts[i].Message = logredact.Message(t.Attempts[i].Message, nil)
	}
}

// traces returns the matching traces of all nodes.
func (svc *Service) traces(ctx context.Context, q TraceQuery) (TraceList, error) {
	nodes, err := svc.env.SelectServingNodes(q.Node)
	if err != nil {
		return TraceList{}, err
	}
	lists, coverage := svc.tracesQuery.All(ctx, nodes, q)
	all := []TracedRequest{}
	for i, list := range lists {
		for _, t := range list {
			t.Node = coverage.Nodes[i]
			all = append(all, t)
		}
	}
	return TraceList{coverage, q.applyLimit(all)}, nil
}
