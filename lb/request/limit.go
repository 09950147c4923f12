package request

import (
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/variable"
)

// limitStatusNames are nginx's values for $limit_req_status and $limit_conn_status.
var limitStatusNames = [zone.NumOutcomes][]byte{
	zone.Passed: []byte("PASSED"), zone.Delayed: []byte("DELAYED"), zone.Rejected: []byte("REJECTED"),
	zone.DelayedDryRun: []byte("DELAYED_DRY_RUN"), zone.RejectedDryRun: []byte("REJECTED_DRY_RUN"),
}

// ReleaseConnSlots releases the request's limit_conn slots. It is called before the last bytes of the response are
// sent, so a client that has the whole response finds the slots free.
func (r *Request) ReleaseConnSlots() {
	if len(r.ConnSlots) == 0 { // no write: an HTTP/2 connection may call this from another goroutine
		return
	}
	for i := range r.ConnSlots {
		r.ConnSlots[i].Release()
	}
	r.ConnSlots = r.ConnSlots[:0]
}

// addLimitVars registers $limit_req_status and $limit_conn_status.
func addLimitVars(t *variable.Table) {
	for name, get := range map[string]func(*Request) zone.Outcome{
		"limit_req_status":  func(r *Request) zone.Outcome { return r.LimitReqStatus },
		"limit_conn_status": func(r *Request) zone.Outcome { return r.LimitConnStatus },
	} {
		addVar(t, name, func(r *Request) ([]byte, bool) {
			status := get(r.Main())
			return limitStatusNames[status], status != zone.NotChecked
		})
	}
}
