package limit

import (
	"iter"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/limit/zone"
)

// Zone is a configured limit zone with its counters.
type Zone struct {
	Conf        *config.LimitZone
	Requests    *zone.LeakyBuckets // set for limit_req_zone
	Connections *zone.ConnCounts   // set for limit_conn_zone

	// Set during a binary upgrade while the other (old or new) process owns the limit_req buckets; counts requests there.
	otherProcessLimitReq atomic.Pointer[OtherProcessLimitReqFunc]
}

// OtherProcessLimitReqFunc calls zone.LeakyBuckets.CountRequest in the process that owns the buckets during an upgrade. reached is false if
// that process is unavailable.
type OtherProcessLimitReqFunc func(key zone.Key, rate, burst int64) (excess int64, admitted, reached bool)

// SetOtherProcessLimitReq makes limit_req use the buckets of another process. With nil it uses its own again.
func (z *Zone) SetOtherProcessLimitReq(count OtherProcessLimitReqFunc) {
	if count == nil {
		z.otherProcessLimitReq.Store(nil)
		return
	}
	z.otherProcessLimitReq.Store(&count)
}

// countRequest counts a request in the process that owns the buckets, or locally if that process is unavailable.
func (z *Zone) countRequest(key zone.Key, rate, burst, now int64) (excess int64, admitted bool) {
	if count := z.otherProcessLimitReq.Load(); count != nil {
		if excess, admitted, reached := (*count)(key, rate, burst); reached {
			return excess, admitted
		}
	}
	return z.Requests.CountRequest(key, rate, burst, now)
}

// peekExcess returns the bucket level (excess) that one more request would reach, without counting the request. During
// an upgrade it queries the process that owns the buckets.
func (z *Zone) peekExcess(key zone.Key, rate, now int64) int64 {
	if count := z.otherProcessLimitReq.Load(); count != nil {
		if excess, _, reached := (*count)(key, rate, -1); reached { // query only: a burst of -1 always rejects, so the bucket is unchanged
			return excess
		}
	}
	return z.Requests.Excess(key, rate, now)
}

// OutcomeCounters returns the zone's counts of passed, delayed and rejected requests.
func (z *Zone) OutcomeCounters() *zone.Tally {
	if z.Requests != nil {
		return &z.Requests.Tally
	}
	return &z.Connections.Tally
}

// Zones maps names to the zones of a configuration.
type Zones map[string]*Zone

// NewZones creates a configuration's zones. A zone in before is reused with its counters if its key and size are
// unchanged.
func NewZones(list []*config.LimitZone, before Zones) Zones {
	zones := Zones{}
	for _, conf := range list {
		z := &Zone{Conf: conf}
		zones[conf.Name] = z
		old := before[conf.Name]
		switch {
		case old != nil && old.Conf.Directive == conf.Directive && old.Conf.Key.Value == conf.Key.Value && old.Conf.Size == conf.Size:
			z.Requests = old.Requests
			z.Connections = old.Connections
		case conf.Directive == "limit_req_zone":
			z.Requests = zone.NewLeakyBuckets(conf.Size)
		default:
			z.Connections = zone.NewConnCounts(conf.Size)
		}
	}
	return zones
}

// Save serializes a limit_req zone; see zone.LeakyBuckets.Save. A limit_conn zone saves nothing, since connections stay
// with the process that counts them.
func (z *Zone) Save(clockBase int64) iter.Seq[[]byte] {
	if z.Requests == nil {
		return func(func([]byte) bool) {}
	}
	return z.Requests.Save(clockBase)
}

// Load restores one chunk from Save.
func (z *Zone) Load(saved []byte, clockBase int64) {
	if z.Requests != nil {
		z.Requests.Load(saved, int64(z.Conf.Rate), clockBase)
	}
}
