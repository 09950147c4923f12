package request

import (
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/variable"
)

// limitWords are nginx's for what became of a request at its limits.
var limitWords = [zone.Outcomes][]byte{
	zone.Passed: []byte("PASSED"), zone.Delayed: []byte("DELAYED"), zone.Rejected: []byte("REJECTED"),
	zone.DelayedDryRun: []byte("DELAYED_DRY_RUN"), zone.RejectedDryRun: []byte("REJECTED_DRY_RUN"),
}

// LeavePlaces ends the counting of the request as a connection. It comes before the
// last bytes of the reply, so that who has these finds the places free.
func (r *Request) LeavePlaces() {
	if len(r.Places) == 0 { // no write: an HTTP/2 connection may call this from another goroutine
		return
	}
	for i := range r.Places {
		r.Places[i].Leave()
	}
	r.Places = r.Places[:0]
}

// addLimits adds what limits tell.
func addLimits(t *variable.Table) {
	for name, of := range map[string]func(*Request) zone.Outcome{
		"limit_req_status":  func(r *Request) zone.Outcome { return r.LimitReqs },
		"limit_conn_status": func(r *Request) zone.Outcome { return r.LimitConns },
	} {
		add(t, name, func(r *Request) ([]byte, bool) {
			status := of(r.Main())
			return limitWords[status], status != zone.Unasked
		})
	}
}
