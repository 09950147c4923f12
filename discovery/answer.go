package discovery

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// Limits on the work and memory that one response can cause.
const (
	// maxAddresses limits the peers that one name can create. A response can hold four times as many, but each peer
	// costs memory, time in every iteration over the peers, and health checks.
	maxAddresses  = 1024
	maxCNAMEChain = 16 // CNAME records in a chain

	maxTTL         = 7 * 24 * time.Hour // RFC 8767, section 4
	maxNegativeTTL = 10 * time.Second   // upper limit for negative caching
	failureTTL     = time.Second        // how long a failure is cached (RFC 9520, section 3.2)
)

// answer holds the records that a response gives for one name.
type answer struct {
	addrs        []netip.Addr        // sorted and deduplicated
	targets      []config.Record     // SRV records without addresses; sorted and deduplicated
	additional   map[question]answer // target addresses from the additional section
	ttl          time.Duration
	cname        string // the name to query next, or empty if the answer is final
	chainTooLong bool   // the CNAME chain exceeds maxCNAMEChain
}

// isResponseTo reports whether m is a response to q. A server that did not understand the query may omit the question
// section.
func isResponseTo(q, m *dns.Msg) bool {
	if !m.Response || m.Id != q.Id || m.Opcode != dns.OpcodeQuery {
		return false
	}
	if len(m.Question) == 0 {
		return m.Rcode == dns.RcodeFormatError || m.Rcode == dns.RcodeNotImplemented
	}
	want, got := q.Question[0], m.Question[0]
	return len(m.Question) == 1 && got.Qtype == want.Qtype && got.Qclass == want.Qclass && sameName(got.Name, want.Name)
}

// sameName compares names in presentation form, which is ASCII.
func sameName(a, b string) bool { return ascii.EqualFold(a, b) }

// parseAnswer extracts the records of type qtype for name from m, following the CNAME chain within m. Records for
// unrelated names are ignored.
func parseAnswer(m *dns.Msg, name string, qtype uint16) answer {
	a := answer{ttl: maxTTL}
	owner := name
	for hops := 0; ; hops++ {
		if a.collect(m, owner, qtype); len(a.addrs) > 0 || len(a.targets) > 0 {
			return a
		}
		target, ttl := cnameTarget(m, owner)
		if target == "" {
			break
		}
		if hops == maxCNAMEChain {
			a.chainTooLong = true
			return a
		}
		owner, a.ttl = target, min(a.ttl, ttl)
	}
	if m.Rcode == dns.RcodeSuccess && !sameName(owner, name) {
		a.cname = owner
		return a
	}
	a.ttl = min(a.ttl, negativeCacheTTL(m))
	return a
}

// collect adds the records of one owner name.
func (a *answer) collect(m *dns.Msg, owner string, qtype uint16) {
	for _, rr := range m.Answer {
		if !a.matches(rr, owner, qtype) {
			continue
		}
		if srv, ok := rr.(*dns.SRV); ok {
			a.addSRV(srv)
		} else if addr, ok := recordAddr(rr); ok {
			a.addrs = append(a.addrs, addr)
			a.ttl = min(a.ttl, ttlDuration(rr.Header().Ttl))
		}
	}
	a.addrs = normalizeAddrs(a.addrs)
	if a.targets = sortTargets(a.targets); len(a.targets) > 0 {
		a.additional = additionalAddrs(m)
	}
}

func (a *answer) matches(rr dns.RR, owner string, qtype uint16) bool {
	h := rr.Header()
	return h.Rrtype == qtype && h.Class == dns.ClassINET && sameName(h.Name, owner)
}

// recordAddr returns the address of an A or AAAA record, or false if it has none.
func recordAddr(rr dns.RR) (netip.Addr, bool) {
	switch rr := rr.(type) {
	case *dns.A:
		return netip.AddrFromSlice(rr.A.To4())
	case *dns.AAAA:
		return netip.AddrFromSlice(rr.AAAA.To16())
	}
	return netip.Addr{}, false
}

// normalizeAddrs sorts, deduplicates and then caps addresses, so that all nodes keep the same subset of the same set.
func normalizeAddrs(addrs []netip.Addr) []netip.Addr {
	slices.SortFunc(addrs, netip.Addr.Compare)
	addrs = slices.Compact(addrs)
	return addrs[:min(len(addrs), maxAddresses)]
}

// cnameTarget returns the target and TTL of owner's CNAME record, or "" if it has none.
func cnameTarget(m *dns.Msg, owner string) (string, time.Duration) {
	for _, rr := range m.Answer {
		if c, ok := rr.(*dns.CNAME); ok && c.Hdr.Class == dns.ClassINET && sameName(c.Hdr.Name, owner) {
			return c.Target, ttlDuration(c.Hdr.Ttl)
		}
	}
	return "", 0
}

// ttlDuration converts a TTL. A value with the top bit set means 0 (RFC 2181, section 8).
func ttlDuration(ttl uint32) time.Duration {
	if int32(ttl) < 0 {
		return 0
	}
	return time.Duration(ttl) * time.Second
}

// negativeCacheTTL returns how long an NXDOMAIN or NODATA response may be cached (RFC 2308, section 5). The time is
// kept short because nginx does not cache them at all.
func negativeCacheTTL(m *dns.Msg) time.Duration {
	for _, rr := range m.Ns {
		if soa, ok := rr.(*dns.SOA); ok {
			return min(max(ttlDuration(min(soa.Hdr.Ttl, soa.Minttl)), failureTTL), maxNegativeTTL)
		}
	}
	return failureTTL
}

// newQuery returns a query for the records of one type.
func newQuery(name string, qtype, id uint16) *dns.Msg {
	m := &dns.Msg{MsgHdr: dns.MsgHdr{Id: id, RecursionDesired: true}}
	m.Question = []dns.Question{{Name: name, Qtype: qtype, Qclass: dns.ClassINET}}
	m.SetEdns0(ednsUDPSize, false)
	return m
}

// IsHostName reports whether host is a valid name for a DNS query.
func IsHostName(host string) bool {
	_, ok := canonicalName(host)
	return ok
}

// canonicalName returns host in lower case with a trailing dot. It rejects invalid host names, so that arbitrary client
// input in a variable does not reach the name servers.
func canonicalName(host string) (string, bool) {
	host = strings.TrimSuffix(host, ".")
	if len(host) == 0 || len(host) > 253 {
		return "", false
	}
	label := 0
	for i := range len(host) {
		switch c := host[i]; {
		case c == '.':
			if label == 0 {
				return "", false
			}
			label = 0
			continue
		case 'a' <= c|0x20 && c|0x20 <= 'z', '0' <= c && c <= '9', c == '-', c == '_':
		default:
			return "", false
		}
		if label++; label > 63 {
			return "", false
		}
	}
	return ascii.ToLower(host) + ".", label > 0
}
