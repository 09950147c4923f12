package replica

import (
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/limit/zone"
)

// Request and response bodies of the /limit call, by which a replica counts a request against a limit_req zone in the
// primary process.
type (
	rateLimitRequest struct {
		Zone  string   `json:"zone"`
		Key   zone.Key `json:"key"`
		Rate  int64    `json:"rate"`
		Burst int64    `json:"burst"`
	}
	rateLimitResponse struct {
		Excess   int64 `json:"excess"`
		Admitted bool  `json:"admitted"`
		Found    bool  `json:"found"`
	}
)

// Limit implements lb.PrimaryProcess. The returned function counts a request in the named limit_req zone of the primary
// process. While an upgrade is replacing that process, it does not wait, and the request is counted locally.
func (p *Replicator) Limit(name string) limit.OtherProcessLimitReqFunc {
	return func(key zone.Key, rate, burst int64) (excess int64, admitted, reached bool) {
		var r rateLimitResponse
		p.callPrimary("/limit", rateLimitRequest{name, key, rate, burst}, &r, false)
		return r.Excess, r.Admitted, r.Found
	}
}

func (p *Replicator) handleRateLimitRequest(r rateLimitRequest) (result rateLimitResponse) {
	result.Excess, result.Admitted, result.Found = p.Balancer.CountLimitReq(r.Zone, r.Key, r.Rate, r.Burst)
	return result
}
