package replica

import (
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/limit/zone"
)

// The bodies of the limit_req call.
type (
	limitRequest struct {
		Zone  string   `json:"zone"`
		Key   zone.Key `json:"key"`
		Rate  int64    `json:"rate"`
		Burst int64    `json:"burst"`
	}
	limitResponse struct {
		Excess   int64 `json:"excess"`
		Admitted bool  `json:"admitted"`
		Found    bool  `json:"found"`
	}
)

// Limit implements lb.Primary. During a handover requests do not wait, and are counted locally.
func (p *Process) Limit(name string) limit.PrimaryCounter {
	return func(key zone.Key, rate, burst int64) (excess int64, admitted, reached bool) {
		var r limitResponse
		p.callPrimary("/limit", limitRequest{name, key, rate, burst}, &r, false)
		return r.Excess, r.Admitted, r.Found
	}
}

func (p *Process) countRequest(r limitRequest) (result limitResponse) {
	result.Excess, result.Admitted, result.Found = p.Balancer.CountRequest(r.Zone, r.Key, r.Rate, r.Burst)
	return result
}
