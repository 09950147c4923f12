package request

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/activity"
)

var limitRateCause = WaitCause{Stage: activity.StageDirective, Directive: "limit_rate"}

// waits divides the time of an attempt, without that in the queue.
func (a *Attempt) waits() [3]Wait {
	connect := a.ConnectTime
	if connect < 0 {
		connect = max(a.ResponseTime, 0)
	}
	header := a.HeaderTime
	if header < 0 {
		header = a.ResponseTime
	}
	return [3]Wait{
		{WaitCause: WaitCause{Stage: activity.StageConnect, Addr: a.Addr}, Duration: connect},
		{WaitCause: WaitCause{Stage: activity.StageResponseHeader, Addr: a.Addr}, Duration: header - connect},
		{WaitCause: WaitCause{Stage: activity.StageResponseBody, Addr: a.Addr}, Duration: a.BodyWaitTime},
	}
}

// minSubrequestWait spares a request with a fast subrequest the cost of a waitLog.
const minSubrequestWait = time.Millisecond

// RecordSubrequestWaits adds the times of a subrequest's attempt to those of the main request.
func (r *Request) RecordSubrequestWaits(a *Attempt) {
	for _, w := range a.waits() {
		if w.Duration < minSubrequestWait {
			continue
		}
		if l := r.openWaitLog(); l != nil {
			l.add(w.WaitCause, w.Duration)
		}
	}
}

// Waits divides the duration of a finished request among its causes, longest first. Those below a millisecond are left out.
func (r *Request) Waits(elapsed time.Duration) []Wait {
	var all waitLog
	if r.waits != nil {
		all.ended = slices.Clone(r.waits.ended)
	}
	for i := range r.Attempts {
		for _, w := range r.Attempts[i].waits() {
			if w.Duration > 0 {
				all.add(w.WaitCause, w.Duration)
			}
		}
	}
	for _, w := range all.ended {
		if w.Stage == activity.StageRequestBody && w.Addr != "" { // the server has waited for a streamed body too
			all.add(WaitCause{Stage: activity.StageResponseHeader, Addr: w.Addr}, -w.Duration)
		}
	}
	rest := elapsed
	for _, w := range all.ended {
		rest -= max(w.Duration, 0)
	}
	paced := min(rest, r.limitRateTime())
	list := append(all.ended, Wait{WaitCause: limitRateCause, Duration: paced}, Wait{WaitCause: r.causeOfRest(), Duration: rest - paced})
	list = slices.DeleteFunc(list, func(w Wait) bool { return w.Duration < time.Millisecond })
	slices.SortStableFunc(list, func(a, b Wait) int { return cmp.Compare(b.Duration, a.Duration) })
	return list
}

// limitRateTime returns how long limit_rate takes to send the response.
func (r *Request) limitRateTime() time.Duration {
	if r.LimitRateBytesPerSec <= 0 {
		return 0
	}
	paced := max(r.Response.BytesSent-r.LimitRateAfterBytes, 0)
	return time.Duration(float64(paced) / float64(r.LimitRateBytesPerSec) * float64(time.Second))
}

// causeOfRest explains the time that nothing has measured. Timing each write would cost every request, and a short response fits into
// the socket's buffer.
func (r *Request) causeOfRest() WaitCause {
	p := &r.Response
	switch {
	case r.IsTunnel():
		return WaitCause{Stage: activity.StageTunnel}
	case p.BodyBytesSent >= LongResponseSize, p.Aborted && p.HeadersSent:
		return WaitCause{Stage: activity.StageSend}
	}
	return WaitCause{Stage: activity.StageProcessing}
}

// IsTunnel reports whether the request has switched protocols, or asks for a tunnel.
func (r *Request) IsTunnel() bool { return r.Response.Status == 101 || r.MethodID == MethodConnect }
