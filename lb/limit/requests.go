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

// Requests is the handler of the limit_req lines of a location.
type Requests struct {
	limits []rate
	refusal
	delayLevel errorlog.Level
}

// rate is one limit_req. Requests are counted in thousandths.
type rate struct {
	*zone.Requests
	zone                     *Zone
	name                     string
	key                      key
	perSecond, burst, prompt int64 // prompt: of the burst, what does not wait
}

// NewRequests compiles the limit_req lines of a location.
func NewRequests(conf *config.LimitSettings, table *variable.Table, zones Zones) (*Requests, error) {
	h := &Requests{refusal: newRefusal(&conf.LimitReqs)}
	h.delayLevel = min(h.level+1, errorlog.Info)
	for _, l := range conf.LimitReq {
		z := zones[l.Zone]
		k, err := newKey(z.Conf, table, math.MaxUint16)
		if err != nil {
			return nil, err
		}
		h.limits = append(h.limits, rate{z.Requests, z, l.Zone, k, int64(z.Conf.Rate), int64(l.Burst) * 1000, int64(l.Delay) * 1000})
	}
	return h, nil
}

// demand is what a request asks of one limit.
type demand struct {
	*rate
	key zone.Key
}

// Serve implements request.Handler. A request is counted once, by the first
// location on its way, or on that of its subrequests, that has limits.
func (h *Requests) Serve(r *request.Request) request.Verdict {
	status := &r.Main().LimitReqs
	if *status != zone.Unasked || r.Explanation != nil {
		return request.Next
	}
	var room [4]demand
	demands := room[:0]
	for i := range h.limits {
		if k, ok := h.limits[i].key.of(r); ok {
			demands = append(demands, demand{&h.limits[i], k})
		}
	}
	if len(demands) == 0 {
		return request.Next
	}
	worst, excess, wait := admit(demands, wire.Now()/int64(time.Millisecond))
	switch {
	case wait < 0:
		*status = h.outcome(zone.Rejected)
		r.Logf(h.level, "limiting requests%s, excess: %d.%03d by zone \"%s\"", h.trial(), excess/1000, excess%1000, worst.name)
	case wait > 0:
		*status = h.outcome(zone.Delayed)
		r.Logf(h.delayLevel, "delaying request%s, excess: %d.%03d, by zone \"%s\"", h.trial(), excess/1000, excess%1000, worst.name)
	default:
		*status = zone.Passed
	}
	for i := range demands {
		if d := &demands[i]; d == worst {
			d.Note(&d.key, *status)
		} else if wait >= 0 {
			d.Note(&d.key, zone.Passed)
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

// admit counts a request where none of its limits refuses it. It returns the
// limit that has the last word, what was found there, and how long the request is
// to wait; less than 0: it is refused.
func admit(demands []demand, now int64) (worst *demand, excess int64, wait time.Duration) {
	last := len(demands) - 1
	for i := range last {
		worst = &demands[i]
		if excess = worst.zone.excess(worst.key, worst.perSecond, now); excess > worst.burst {
			return worst, excess, -1
		}
	}
	worst = &demands[last]
	excess, ok := worst.zone.count(worst.key, worst.perSecond, worst.burst, now)
	if !ok {
		return worst, excess, -1
	}
	wait = worst.wait(excess)
	for i := range last {
		d := &demands[i]
		found, _ := d.zone.count(d.key, d.perSecond, math.MaxInt64, now)
		if w := d.wait(found); w > wait {
			worst, excess, wait = d, found, w
		}
	}
	return worst, excess, wait
}

// wait is for how long a request waits that found so much.
func (l *rate) wait(excess int64) time.Duration {
	return time.Duration(max(excess-l.prompt, 0)*1000/l.perSecond) * time.Millisecond
}

// delay holds a request up.
func delay(r *request.Request, d time.Duration) request.Verdict {
	if err := r.Out.Pause(d); err != nil {
		r.Reply.Status, r.Reply.Broken = 499, true
		return request.Done
	}
	return request.Next
}
