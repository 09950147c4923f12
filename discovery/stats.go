package discovery

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miekg/dns"
)

// ZoneStatus holds the resolver statistics of one status zone. Each query is counted, so resolving both A and AAAA
// counts twice.
type ZoneStatus struct {
	Requests  Requests
	Responses Responses
}

// Requests counts queries by type.
type Requests struct {
	Name uint64 // A and AAAA queries
	SRV  uint64 // SRV queries
	Addr uint64 // reverse lookups, which weir never sends
}

// Responses counts completed queries by outcome.
type Responses struct {
	NoError       uint64 // includes NODATA
	FormatError   uint64
	ServerFailure uint64
	NotFound      uint64 // NXDOMAIN
	Unimplemented uint64
	Refused       uint64
	TimedOut      uint64
	Unknown       uint64 // any other response code
}

// counters is the atomic form of ZoneStatus.
type counters struct {
	name, srv atomic.Uint64
	responses [len(countedCodes) + 1]atomic.Uint64 // the last element counts all other codes
}

// countedCodes lists the codes that have their own counter; 0 is success.
var countedCodes = [...]Code{0, FormatError, ServerFailure, NotFound, Unimplemented, Refused, TimedOut}

// countRequest counts a query. c may be nil.
func (c *counters) countRequest(qtype uint16) {
	switch {
	case c == nil:
	case qtype == dns.TypeSRV:
		c.srv.Add(1)
	default:
		c.name.Add(1)
	}
}

// countResponse counts the outcome of a query, unless it was canceled. c may be nil.
func (c *counters) countResponse(m *dns.Msg, err error) {
	code := Code(0)
	switch e, failed := errors.AsType[*Error](err); {
	case c == nil || err != nil && !failed:
		return
	case failed:
		code = e.Code
	default:
		code = Code(m.Rcode)
	}
	i := slices.Index(countedCodes[:], code)
	if i < 0 {
		i = len(countedCodes)
	}
	c.responses[i].Add(1)
}

func (c *counters) status() ZoneStatus {
	n := func(i int) uint64 { return c.responses[i].Load() }
	return ZoneStatus{
		Requests: Requests{Name: c.name.Load(), SRV: c.srv.Load()},
		Responses: Responses{
			NoError: n(0), FormatError: n(1), ServerFailure: n(2), NotFound: n(3),
			Unimplemented: n(4), Refused: n(5), TimedOut: n(6), Unknown: n(7),
		},
	}
}

// statusZones holds the counters of each status zone.
type statusZones struct {
	mu     sync.Mutex
	byName map[string]*counters
}

// get returns the counters of a zone, or nil if name is empty.
func (z *statusZones) get(name string) *counters {
	if name == "" {
		return nil
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	c := z.byName[name]
	if c == nil {
		c = &counters{}
		z.byName[name] = c
	}
	return c
}

// Status returns the statistics of each status zone since its first use or the last ResetStatistics.
func (r *Resolver) Status() map[string]ZoneStatus {
	r.zones.mu.Lock()
	defer r.zones.mu.Unlock()
	all := map[string]ZoneStatus{}
	for name, c := range r.zones.byName {
		all[name] = c.status()
	}
	return all
}

// ResetStatistics resets the counters of a status zone.
func (r *Resolver) ResetStatistics(zone string) {
	c := r.zones.get(zone)
	if c == nil {
		return
	}
	c.name.Store(0)
	c.srv.Store(0)
	for i := range c.responses {
		c.responses[i].Store(0)
	}
}
