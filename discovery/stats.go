package discovery

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miekg/dns"
)

// ZoneStatus holds the DNS query statistics of one resolver status_zone. Each query is counted, so resolving both A and
// AAAA counts twice.
type ZoneStatus struct {
	Requests  RequestCounts
	Responses ResponseCounts
}

// RequestCounts counts queries by type.
type RequestCounts struct {
	Name uint64 // A and AAAA queries
	SRV  uint64 // SRV queries
	Addr uint64 // reverse lookups, which weir never sends
}

// ResponseCounts counts completed queries by outcome.
type ResponseCounts struct {
	NoError       uint64 // successful responses, including those without records (NODATA)
	FormatError   uint64
	ServerFailure uint64
	NotFound      uint64 // NXDOMAIN
	Unimplemented uint64
	Refused       uint64
	TimedOut      uint64
	Unknown       uint64 // any other response code
}

// statusZoneCounters is the atomic form of ZoneStatus.
type statusZoneCounters struct {
	nameQueries, srvQueries atomic.Uint64
	// Indexed like countedResponseCodes; the last element counts all other DNS response codes.
	responses [len(countedResponseCodes) + 1]atomic.Uint64
}

// countedResponseCodes lists the codes that have their own counter; 0 is success.
var countedResponseCodes = [...]ErrorCode{0, FormatError, ServerFailure, NotFound, Unimplemented, Refused, TimedOut}

// countRequest counts a query. c may be nil.
func (c *statusZoneCounters) countRequest(qtype uint16) {
	switch {
	case c == nil:
	case qtype == dns.TypeSRV:
		c.srvQueries.Add(1)
	default:
		c.nameQueries.Add(1)
	}
}

// countResponse counts the outcome of a query, unless it was canceled. c may be nil.
func (c *statusZoneCounters) countResponse(m *dns.Msg, err error) {
	code := ErrorCode(0)
	switch e, failed := errors.AsType[*Error](err); {
	case c == nil || (err != nil && !failed):
		return
	case failed:
		code = e.Code
	default:
		code = ErrorCode(m.Rcode)
	}
	i := slices.Index(countedResponseCodes[:], code)
	if i < 0 {
		i = len(countedResponseCodes)
	}
	c.responses[i].Add(1)
}

func (c *statusZoneCounters) status() ZoneStatus {
	n := func(i int) uint64 { return c.responses[i].Load() }
	return ZoneStatus{
		Requests: RequestCounts{Name: c.nameQueries.Load(), SRV: c.srvQueries.Load()},
		Responses: ResponseCounts{
			NoError: n(0), FormatError: n(1), ServerFailure: n(2), NotFound: n(3),
			Unimplemented: n(4), Refused: n(5), TimedOut: n(6), Unknown: n(7),
		},
	}
}

// statusZones holds the DNS query counters of each resolver status_zone.
type statusZones struct {
	mu     sync.Mutex
	byName map[string]*statusZoneCounters
}

// get returns the counters of a zone, or nil if name is empty.
func (z *statusZones) get(name string) *statusZoneCounters {
	if name == "" {
		return nil
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	c := z.byName[name]
	if c == nil {
		c = &statusZoneCounters{}
		z.byName[name] = c
	}
	return c
}

// Status returns the statistics of each status zone since its first use or the last ResetStatistics.
func (r *Resolver) Status() map[string]ZoneStatus {
	r.statusZones.mu.Lock()
	defer r.statusZones.mu.Unlock()
	all := map[string]ZoneStatus{}
	for name, c := range r.statusZones.byName {
		all[name] = c.status()
	}
	return all
}

// ResetStatistics resets the counters of a status zone.
func (r *Resolver) ResetStatistics(zone string) {
	c := r.statusZones.get(zone)
	if c == nil {
		return
	}
	c.nameQueries.Store(0)
	c.srvQueries.Store(0)
	for i := range c.responses {
		c.responses[i].Store(0)
	}
}
