package limit

import (
	"math"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// Requests is the handler for a location's limit_req directives.
type Requests struct {
	limits []rateLimit
	rejectPolicy
	delayLevel errorlog.Level
}

// rateLimit is one limit_req directive. Amounts are in thousandths of a request.
type rateLimit struct {
	*zone.Requests
	zone                      *Zone
	name                      string
	key                       keyExpr
	perSecond, burst, noDelay int64 // noDelay is the part of burst that is not delayed
}

// NewRequests compiles a location's limit_req directives.
func NewRequests(conf *config.LimitSettings, table *variable.Table, zones Zones) (*Requests, error) {
	h := &Requests{rejectPolicy: newRejectPolicy(&conf.LimitReqs)}
	h.delayLevel = min(h.level+1, errorlog.Info)
	for _, l := range conf.LimitReq {
		z := zones[l.Zone]
		k, err := newKeyExpr(z.Conf, table, math.MaxUint16)
		if err != nil {
			return nil, err
		}
		h.limits = append(h.limits, rateLimit{z.Requests, z, l.Zone, k, int64(z.Conf.Rate), int64(l.Burst) * 1000, int64(l.Delay) * 1000})
	}
	return h, nil
}

// keyedLimit is a limit together with a request's key for it.
type keyedLimit struct {
	*rateLimit
	key zone.Key
}

// Serve implements request.Handler. A request is counted once, by the first location with limits that it or a
// subrequest reaches.
func (h *Requests) Serve(r *request.Request) request.Action {
	status := &r.Main().LimitReqStatus
	if *status != zone.NotChecked || r.Explanation != nil {
		return request.Next
	}
	var buf [4]keyedLimit
	limits := buf[:0]
	for i := range h.limits {
		if k, ok := h.limits[i].key.eval(r); ok {
			limits = append(limits, keyedLimit{&h.limits[i], k})
		}
	}
	if len(limits) == 0 {
		return request.Next
	}
	worst, excess, wait := admit(limits, wire.Now()/int64(time.Millisecond))
	switch {
	case wait < 0:
		*status = h.outcome(zone.Rejected)
		r.Logf(h.level, "limiting requests%s, excess: %d.%03d by zone \"%s\"", h.dryRunSuffix(), excess/1000, excess%1000, worst.name)
	case wait > 0:
		*status = h.outcome(zone.Delayed)
		r.Logf(h.delayLevel, "delaying request%s, excess: %d.%03d, by zone \"%s\"", h.dryRunSuffix(), excess/1000, excess%1000, worst.name)
	default:
		*status = zone.Passed
	}
	for i := range limits {
		if d := &limits[i]; d == worst {
			d.Record(&d.key, *status)
		} else if wait >= 0 {
			d.Record(&d.key, zone.Passed)
		}
	}
	switch *status {
	case zone.Rejected:
		return r.Reject(h.status)
	case zone.Delayed:
		return delay(r, wait)
	}
	return request.Next
}

// admit counts a request unless one of its limits rejects it. It returns the deciding limit, that limit's excess, and
// how long to delay the request; a negative wait means rejection.
func admit(limits []keyedLimit, now int64) (worst *keyedLimit, excess int64, wait time.Duration) {
	last := len(limits) - 1
	for i := range last {
		worst = &limits[i]
		if excess = worst.zone.excess(worst.key, worst.perSecond, now); excess > worst.burst {
			return worst, excess, -1
		}
	}
	worst = &limits[last]
	excess, ok := worst.zone.count(worst.key, worst.perSecond, worst.burst, now)
	if !ok {
		return worst, excess, -1
	}
	wait = worst.delayFor(excess)
	for i := range last {
		d := &limits[i]
		found, _ := d.zone.count(d.key, d.perSecond, math.MaxInt64, now)
		if w := d.delayFor(found); w > wait {
			worst, excess, wait = d, found, w
		}
	}
	return worst, excess, wait
}

// delayFor returns how long to delay a request at the given excess.
func (l *rateLimit) delayFor(excess int64) time.Duration {
	return time.Duration(max(excess-l.noDelay, 0)*1000/l.perSecond) * time.Millisecond
}

// delay pauses a request for d.
func delay(r *request.Request, d time.Duration) request.Action {
	if err := r.Out.Pause(d); err != nil {
		r.Response.Status, r.Response.Aborted = 499, true
		return request.Done
	}
	return request.Next
}
