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

// Connections is the handler of the limit_conn lines of a location. What counts
// as a connection is a request in work, as each stream of HTTP/2 is one.
type Connections struct {
	limits []most
	refusal
}

// retryGrace is how long an HTTP request waits for a slot before it is rejected. A client that
// cancels a request and retries at once races the goroutine that releases its slot.
const retryGrace = 10 * time.Millisecond

// most is one limit_conn.
type most struct {
	*zone.Connections
	name   string
	key    key
	number int
}

// NewConnections compiles the limit_conn lines of a location.
func NewConnections(conf *config.LimitSettings, table *variable.Table, zones Zones) (*Connections, error) {
	h := &Connections{refusal: newRefusal(&conf.LimitConns)}
	for _, l := range conf.LimitConn {
		z := zones[l.Zone]
		k, err := newKey(z.Conf, table, math.MaxUint8)
		if err != nil {
			return nil, err
		}
		h.limits = append(h.limits, most{z.Connections, l.Zone, k, l.Number})
	}
	return h, nil
}

// Serve implements request.Handler. A request is counted once, by the first
// location on its way, or on that of its subrequests, that has limits, and until its
// end.
func (h *Connections) Serve(r *request.Request) request.Verdict {
	if r.Main().LimitConns != zone.Unasked {
		return request.Next
	}
	return h.Count(r)
}

// Count applies the limits even if others have been applied before, as for a stream
// session whose server is selected by name. A session holds at most one place in a zone.
func (h *Connections) Count(r *request.Request) request.Verdict {
	main := r.Main()
	if r.Explanation != nil || h.dryRun && main.LimitConns == zone.RejectedDryRun {
		return request.Next
	}
	earlier := len(main.Places)
	for i := range h.limits {
		l := &h.limits[i]
		k, ok := l.key.of(r)
		if !ok {
			continue
		}
		held := slices.IndexFunc(main.Places[:earlier], func(p zone.Place) bool { return p.In(l.Connections) })
		if held >= 0 {
			main.Places[held].Leave()
			main.Places = slices.Delete(main.Places, held, held+1)
			earlier--
		}
		place, entry := l.Enter(k, l.number)
		if entry != zone.Entered && entry != zone.NoRoom && !h.dryRun && r.Version >= request.HTTP10 {
			time.Sleep(retryGrace)
			place, entry = l.Enter(k, l.number)
		}
		if entry == zone.Entered {
			main.LimitConns = zone.Passed
			main.Places = append(main.Places, place)
			if held < 0 {
				l.Note(&k, zone.Passed)
			}
			continue
		}
		for i := earlier; i < len(main.Places); i++ { // a dry run must not lift the limits applied before
			main.Places[i].Leave()
		}
		main.Places = main.Places[:earlier]
		main.LimitConns = h.outcome(zone.Rejected)
		l.Note(&k, main.LimitConns)
		h.log(r, l.name, entry)
		if main.LimitConns == zone.Rejected {
			return r.Reject(h.status)
		}
		break
	}
	return request.Next
}

// log tells why a request is refused.
func (h *Connections) log(r *request.Request, name string, entry zone.Entry) {
	trial := h.trial()
	if h.dryRun {
		trial += ","
	}
	if entry == zone.NoRoom {
		r.Logf(errorlog.Crit, "limiting connections%s since limit_conn_zone \"%s\" is full; a larger one has room for more keys", trial, name)
		return
	}
	r.Logf(h.level, "limiting connections%s by zone \"%s\"", trial, name)
}
