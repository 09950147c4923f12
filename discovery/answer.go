package discovery

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// Limits on the work and memory that one DNS response can cause.
const (
	// maxAddrsPerName limits the upstream peers that one DNS name can resolve to. A DNS response can hold four times as
	// many addresses, but each peer costs memory, time in every iteration over the peers, and health checks.
	maxAddrsPerName = 1024
	maxCNAMEChain   = 16 // maximum number of CNAME records followed

	maxTTL          = 7 * 24 * time.Hour // upper limit for DNS TTLs (RFC 8767, section 4)
	maxNegativeTTL  = 10 * time.Second   // upper limit for caching NXDOMAIN and NODATA responses
	failureCacheTTL = time.Second        // how long a failure is cached (RFC 9520, section 3.2)
)

// dnsAnswer holds the records that a response gives for one name.
type dnsAnswer struct {
	addrs                  []netip.Addr           // sorted and deduplicated
	srvTargets             []config.Record        // sorted and deduplicated; the targets' addresses are not resolved yet
	additionalSectionAddrs map[question]dnsAnswer // addresses of SRV targets, from the response's additional section
	ttl                    time.Duration
	unresolvedCNAME        string // the name to query next, or empty if the answer is final
	cnameChainTooLong      bool   // the CNAME chain exceeds maxCNAMEChain
	isTruncated            bool   // even TCP could not carry the whole response, so records may be missing
}

func (a *dnsAnswer) len() int { return len(a.addrs) + len(a.srvTargets) }

func (a *dnsAnswer) isEmpty() bool { return a.len() == 0 }

// lifetime returns how long the answer may be used. valid, unless it is 0, replaces the TTL of a positive answer and caps that of a
// negative one.
func (a *dnsAnswer) lifetime(valid time.Duration) time.Duration {
	switch {
	case valid == 0:
		return a.ttl
	case a.isEmpty():
		return min(a.ttl, valid)
	}
	return valid
}

// keepMissing adds the records of before that a lacks, as far as the limits allow, except SRV records that are known to be gone.
func (a *dnsAnswer) keepMissing(before *dnsAnswer, isGone func(config.Record) bool) {
	has := a.members()
	for _, addr := range before.addrs {
		if !has[addrMember(addr)] && len(a.addrs) < maxAddrsPerName {
			a.addrs = append(a.addrs, addr)
		}
	}
	for _, r := range before.srvTargets {
		if !has[targetMember(r)] && len(a.srvTargets) < maxSRVTargets && !isGone(r) {
			a.srvTargets = append(a.srvTargets, r)
		}
	}
	a.addrs = normalizeAddrs(a.addrs)
	a.srvTargets = sortSRVTargets(a.srvTargets)
}

// member is a server in an answer.
type member struct {
	addr   netip.Addr
	target string
	port   uint16
}

func addrMember(addr netip.Addr) member { return member{addr: addr} }

func targetMember(r config.Record) member { return member{target: r.Target, port: r.Port} }

type memberSet map[member]bool

func (a *dnsAnswer) members() memberSet {
	set := make(memberSet, a.len())
	for _, addr := range a.addrs {
		set[addrMember(addr)] = true
	}
	for _, r := range a.srvTargets {
		set[targetMember(r)] = true
	}
	return set
}

var (
	errReferral      = errors.New("it refers to other name servers instead of answering")
	errEmptyFragment = errors.New("the response over TCP is truncated, and has no answer")
)

// checkResponse returns why m is neither a positive nor a negative answer to k, or a nil error.
func checkResponse(m *dns.Msg, k question) (ErrorCode, error) {
	if m.Rcode != dns.RcodeSuccess && m.Rcode != dns.RcodeNameError {
		return ErrorCode(m.Rcode), errors.New(dns.RcodeToString[m.Rcode])
	}
	// See RFC 2308, section 2.2. A server that claims authority does not refer to others, even if it has left out its SOA record.
	mayRefer := !m.Authoritative && hasRecord(m.Ns, dns.TypeNS) && !hasRecord(m.Ns, dns.TypeSOA)
	if m.Rcode == dns.RcodeNameError || (!mayRefer && !m.Truncated) {
		return 0, nil
	}
	switch a := parseAnswer(m, k.name, k.qtype); {
	case !a.isEmpty() || a.unresolvedCNAME != "":
		return 0, nil
	case m.Truncated:
		return ServerFailure, errEmptyFragment
	case hasRecord(m.Answer, k.qtype): // the SRV target "."
		return 0, nil
	}
	return ServerFailure, errReferral
}

func hasRecord(section []dns.RR, rrtype uint16) bool {
	return slices.ContainsFunc(section, func(rr dns.RR) bool { return rr.Header().Rrtype == rrtype })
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
	want := q.Question[0]
	got := m.Question[0]
	return len(m.Question) == 1 && got.Qtype == want.Qtype && got.Qclass == want.Qclass && ascii.EqualFold(got.Name, want.Name)
}

// parseAnswer extracts the records of type qtype for name from m, following the CNAME chain within m. Records for
// unrelated names are ignored.
func parseAnswer(m *dns.Msg, name string, qtype uint16) dnsAnswer {
	a := dnsAnswer{ttl: maxTTL, isTruncated: m.Truncated && m.Rcode == dns.RcodeSuccess}
	owner := name
	for hops := 0; ; hops++ {
		a.collectRecords(m, owner, qtype)
		if !a.isEmpty() {
			return a
		}
		target, ttl := cnameTarget(m, owner)
		if target == "" {
			break
		}
		if hops == maxCNAMEChain {
			a.cnameChainTooLong = true
			return a
		}
		owner = target
		a.ttl = min(a.ttl, ttl)
	}
	if m.Rcode == dns.RcodeSuccess && !ascii.EqualFold(owner, name) {
		a.unresolvedCNAME = owner
		return a
	}
	a.ttl = min(a.ttl, negativeCacheTTL(m))
	return a
}

// collectRecords adds to a the records in m that have the given owner name and type.
func (a *dnsAnswer) collectRecords(m *dns.Msg, owner string, qtype uint16) {
	for _, rr := range m.Answer {
		if h := rr.Header(); h.Rrtype != qtype || h.Class != dns.ClassINET || !ascii.EqualFold(h.Name, owner) {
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
	a.srvTargets = sortSRVTargets(a.srvTargets)
	if len(a.srvTargets) > 0 {
		a.additionalSectionAddrs = additionalSectionAddrs(m)
	}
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

// normalizeAddrs sorts and deduplicates addresses and then truncates them to maxAddrsPerName, so that all nodes that got
// the same addresses keep the same ones.
func normalizeAddrs(addrs []netip.Addr) []netip.Addr {
	slices.SortFunc(addrs, netip.Addr.Compare)
	addrs = slices.Compact(addrs)
	return addrs[:min(len(addrs), maxAddrsPerName)]
}

// cnameTarget returns the target and TTL of owner's CNAME record, or "" if it has none.
func cnameTarget(m *dns.Msg, owner string) (string, time.Duration) {
	for _, rr := range m.Answer {
		if c, ok := rr.(*dns.CNAME); ok && c.Hdr.Class == dns.ClassINET && ascii.EqualFold(c.Hdr.Name, owner) {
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
			return min(max(ttlDuration(min(soa.Hdr.Ttl, soa.Minttl)), failureCacheTTL), maxNegativeTTL)
		}
	}
	return failureCacheTTL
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
		label++
		if label > 63 {
			return "", false
		}
	}
	return ascii.ToLower(host) + ".", label > 0
}
