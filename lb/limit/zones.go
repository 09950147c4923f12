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
	Requests    *zone.Requests    // set for limit_req_zone
	Connections *zone.Connections // set for limit_conn_zone

	primary atomic.Pointer[PrimaryCounter] // see SetPrimary
}

// PrimaryCounter is zone.Requests.Count in the process that owns the buckets during an upgrade. reached is false if it is unavailable.
type PrimaryCounter func(key zone.Key, rate, burst int64) (excess int64, admitted, reached bool)

// SetPrimary makes limit_req use the buckets of another process. With nil it uses its own again.
func (z *Zone) SetPrimary(count PrimaryCounter) {
	if count == nil {
		z.primary.Store(nil)
		return
	}
	z.primary.Store(&count)
}

// count is zone.Requests.Count in the process that owns the buckets.
func (z *Zone) count(key zone.Key, rate, burst, now int64) (excess int64, admitted bool) {
	if count := z.primary.Load(); count != nil {
		if excess, admitted, reached := (*count)(key, rate, burst); reached {
			return excess, admitted
		}
	}
	return z.Requests.Count(key, rate, burst, now)
}

// excess is zone.Requests.Excess in the process that owns the buckets.
func (z *Zone) excess(key zone.Key, rate, now int64) int64 {
	if count := z.primary.Load(); count != nil {
		if excess, _, reached := (*count)(key, rate, -1); reached { // a burst of -1 admits nothing
			return excess
		}
	}
	return z.Requests.Excess(key, rate, now)
}

// Tally returns the zone's outcome counters.
func (z *Zone) Tally() *zone.Tally {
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
		case old != nil && old.Conf.Of == conf.Of && old.Conf.Key.Value == conf.Key.Value && old.Conf.Size == conf.Size:
			z.Requests, z.Connections = old.Requests, old.Connections
		case conf.Of == "limit_req_zone":
			z.Requests = zone.NewRequests(conf.Size)
		default:
			z.Connections = zone.NewConnections(conf.Size)
		}
	}
	return zones
}

// Save serializes a limit_req zone; see zone.Requests.Save. A limit_conn zone saves nothing, since connections stay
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
