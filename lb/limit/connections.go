package limit

import (
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Connections is the handler for a location's limit_conn directives. It counts requests in flight, so each HTTP/2
// stream counts as a connection.
type Connections struct {
	limits []connLimit
	rejectPolicy
}

// retryGrace is how long an HTTP request waits for a slot before it is rejected. A client that
// cancels a request and retries at once races the goroutine that releases its slot.
const retryGrace = 10 * time.Millisecond

// connLimit is one limit_conn directive.
type connLimit struct {
	*zone.Connections
	name string
	key  keyExpr
	max  int
}

// NewConnections compiles a location's limit_conn directives.
func NewConnections(conf *config.LimitSettings, table *variable.Table, zones Zones) (*Connections, error) {
	h := &Connections{rejectPolicy: newRejectPolicy(&conf.LimitConns)}
	for _, l := range conf.LimitConn {
		z := zones[l.Zone]
		k, err := newKeyExpr(z.Conf, table, math.MaxUint8)
		if err != nil {
			return nil, err
		}
		h.limits = append(h.limits, connLimit{z.Connections, l.Zone, k, l.Number})
	}
	return h, nil
}

// Serve implements request.Handler. A request is counted once, by the first location with limits that it or a
// subrequest reaches, and stays counted until it ends.
func (h *Connections) Serve(r *request.Request) request.Action {
	if r.Main().LimitConnStatus != zone.NotChecked {
		return request.Next
	}
	return h.Count(r)
}

// Count applies the limits even if others have been applied before, as for a stream session whose server is selected by
// name. A session holds at most one slot per zone.
func (h *Connections) Count(r *request.Request) request.Action {
	main := r.Main()
	if r.Explanation != nil || h.dryRun && main.LimitConnStatus == zone.RejectedDryRun {
		return request.Next
	}
	earlier := len(main.ConnSlots)
	for i := range h.limits {
		l := &h.limits[i]
		k, ok := l.key.eval(r)
		if !ok {
			continue
		}
		held := slices.IndexFunc(main.ConnSlots[:earlier], func(p zone.Slot) bool { return p.In(l.Connections) })
		if held >= 0 {
			main.ConnSlots[held].Release()
			main.ConnSlots = slices.Delete(main.ConnSlots, held, held+1)
			earlier--
		}
		slot, result := l.Acquire(k, l.max)
		if result != zone.Acquired && result != zone.ZoneFull && !h.dryRun && r.Version >= request.HTTP10 {
			time.Sleep(retryGrace)
			slot, result = l.Acquire(k, l.max)
		}
		if result == zone.Acquired {
			main.LimitConnStatus = zone.Passed
			main.ConnSlots = append(main.ConnSlots, slot)
			if held < 0 {
				l.Record(&k, zone.Passed)
			}
			continue
		}
		for i := earlier; i < len(main.ConnSlots); i++ { // a dry run must not lift the limits applied before
			main.ConnSlots[i].Release()
		}
		main.ConnSlots = main.ConnSlots[:earlier]
		main.LimitConnStatus = h.outcome(zone.Rejected)
		l.Record(&k, main.LimitConnStatus)
		h.logRejection(r, l.name, result)
		if main.LimitConnStatus == zone.Rejected {
			return r.Reject(h.status)
		}
		break
	}
	return request.Next
}

// logRejection logs why a request is rejected.
func (h *Connections) logRejection(r *request.Request, name string, result zone.AcquireResult) {
	suffix := h.dryRunSuffix()
	if h.dryRun {
		suffix += ","
	}
	if result == zone.ZoneFull {
		r.Logf(errorlog.Crit, "limiting connections%s since limit_conn_zone \"%s\" is full; a larger one has room for more keys", suffix, name)
		return
	}
	r.Logf(h.level, "limiting connections%s by zone \"%s\"", suffix, name)
}
