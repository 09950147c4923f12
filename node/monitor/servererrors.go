package monitor

import (
	"cmp"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

// serverErrorsKind is the kind of the series in Service.serverErrors. Their Name is the upstream, and their Location the server's address.
const serverErrorsKind stats.SeriesKind = "upstream_server"

// ServerErrorsEndpoint returns the errors of upstream servers over time.
var ServerErrorsEndpoint = admin.Endpoint[admin.None, ServerErrorHistory]{
	Method:  "GET",
	Path:    "/history/server-errors",
	Role:    admin.RoleViewer,
	Right:   admin.RightRead,
	Summary: "Get the errors of upstream servers in the last 24 hours",
	Query:   []string{"range", "step", "protocol", "upstream", "server"},
}

// ServerErrorHistory is like TimeSeries, for the servers that had errors.
type ServerErrorHistory struct {
	Start  time.Time `json:"start"`
	StepMS int64     `json:"step_ms"`
	Points int       `json:"points"`
	admin.Coverage
	Gaps    []Gap          `json:"gaps"`
	Servers []ServerErrors `json:"servers"` // most errors first
}

// ServerErrors holds the errors of one server on all nodes.
type ServerErrors struct {
	Protocol string     `json:"protocol"`
	Upstream string     `json:"upstream"`
	Server   string     `json:"server"`
	Total    uint64     `json:"total"`
	Errors   []*float64 `json:"errors"` // as in SeriesColumns
}

// recordServerErrors adds the errors since the previous call to the second that contains at.
func (svc *Service) recordServerErrors(at time.Time) {
	counts := map[stats.Key]uint64{}
	for ref, n := range svc.upstreams.takeErrors(time.Now()) {
		protocol, name := config.UpstreamKey(ref.Upstream).Split()
		counts[stats.Key{Kind: serverErrorsKind, Protocol: protocol, Name: name, Location: ref.Addr}] = n
	}
	svc.serverErrors.RecordErrors(at, counts)
}

func (svc *Service) localServerErrors(q history.Query) []history.Series {
	return svc.serverErrors.Series(q, 2*maxSeries)
}

func (svc *Service) handleServerErrors(r *admin.Request, _ admin.None) (ServerErrorHistory, error) {
	p := r.Params
	length, rangeErr := durationParam(p, "range", 5*time.Minute)
	step, stepErr := durationParam(p, "step", time.Second)
	if err := cmp.Or(rangeErr, stepErr, p.CheckOneOf("protocol", "http", "stream")); err != nil {
		return ServerErrorHistory{}, err
	}
	key := stats.Key{Kind: serverErrorsKind, Protocol: p["protocol"], Name: p["upstream"], Location: p["server"]}
	t := svc.series(r.Context(), SeriesQuery{Range: length, Step: step, Key: key})
	out := ServerErrorHistory{Start: t.Start, StepMS: t.StepMS, Points: t.Points, Coverage: t.Coverage, Gaps: t.Gaps, Servers: []ServerErrors{}}
	for _, s := range t.Series {
		out.Servers = append(out.Servers, ServerErrors{Protocol: s.Protocol, Upstream: s.Name, Server: s.Location, Total: s.Total.Errors, Errors: s.Errors})
	}
	return out, nil
}
