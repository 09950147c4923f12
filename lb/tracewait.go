package lb

import (
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/wire"
)

// TracedWait is a part of the duration of a request.
type TracedWait struct {
	Stage      activity.Stage `json:"stage"`
	Directive  string         `json:"directive,omitempty"`
	Server     string         `json:"server,omitempty"`
	DurationMS int64          `json:"duration_ms"`
}

func newTracedWait(cause request.WaitCause, d time.Duration) TracedWait {
	return TracedWait{Stage: cause.Stage, Directive: cause.Directive, Server: cause.Addr, DurationMS: d.Milliseconds()}
}

func tracedWaits(r *request.Request, elapsed time.Duration) (list []TracedWait) {
	for _, w := range r.Waits(elapsed) {
		list = append(list, newTracedWait(w.WaitCause, w.Duration))
	}
	return list
}

// RequestID implements site.RequestIdentifier.
func (t *tracer) RequestID(r *request.Request) []byte { return t.requestID.Value(r) }

// The limits of WaitingRequests. That for one location and cause keeps thousands of long polls from hiding other requests.
const (
	maxWaitingRequests         = 10_000
	maxWaitingRequestsPerCause = 1000
)

// WaitingRequests returns traces of the requests that have lasted a second or more, and now wait. If id is not empty, it returns only
// that request.
func (b *Balancer) WaitingRequests(id string) (list []*Traced) {
	if g := b.currentGen.Load(); g == nil || maxTraces(g.conf) == 0 {
		return nil
	}
	type group struct {
		route *stats.Series
		cause request.WaitCause
	}
	sizes := map[group]int{}
	b.httpServer.Waits.VisitRequests(func(w *request.WaitingRequest) {
		g := group{route: w.Route, cause: w.Cause}
		isFull := len(list) == maxWaitingRequests || sizes[g] == maxWaitingRequestsPerCause
		if !isFull && (id == "" || id == string(w.ID)) {
			sizes[g]++
			list = append(list, newWaitingTrace(w))
		}
	})
	return list
}

func newWaitingTrace(w *request.WaitingRequest) *Traced {
	o := newRequestTrace(w.ID, w.Method, w.Host, w.URI, w.Start)
	o.DurationMS = time.Since(w.Start).Milliseconds()
	o.Upstream = w.Cause.Upstream
	o.Client = string(w.Client)
	o.Server = w.Route.Name
	o.Location = w.Route.Location
	o.Kinds = []TraceKind{TraceWaiting}
	o.Waits = []TracedWait{newTracedWait(w.Cause, time.Duration(wire.Now()-w.Since))}
	return o
}

// VisitServerWaits calls request.WaitList.VisitServerWaits. Only one reader may use it.
func (b *Balancer) VisitServerWaits(visit func(activity.ServerWait)) {
	b.httpServer.Waits.VisitServerWaits(visit)
}

// HangingProbes calls health.Checker.HangingProbes.
func (b *Balancer) HangingProbes(key config.UpstreamKey) map[string]bool {
	return b.healthChecker.HangingProbes(key)
}
