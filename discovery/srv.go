package discovery

import (
	"cmp"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// maxSRVTargets limits the SRV records of one name, each of which may need two lookups.
const maxSRVTargets = 1024

// srvQueryName returns the SRV name of a service, such as _http._tcp.HOST for "http". A service that contains a dot is
// prepended to the host unchanged, and config.ServiceAsWritten adds nothing.
func srvQueryName(service, host string) (string, bool) {
	if service == config.ServiceAsWritten {
		return canonicalName(host)
	}
	if strings.Contains(service, ".") {
		return canonicalName(service + "." + host)
	}
	return canonicalName("_" + service + "._tcp." + host)
}

// addSRV adds an SRV record. A target of "." means that the service is not available (RFC 2782), and is skipped.
func (a *dnsAnswer) addSRV(srv *dns.SRV) {
	name, ok := canonicalName(srv.Target)
	if !ok {
		return
	}
	a.srvTargets = append(a.srvTargets, config.Record{Target: name, Port: srv.Port, Priority: srv.Priority, Weight: srv.Weight})
	a.ttl = min(a.ttl, ttlDuration(srv.Hdr.Ttl))
}

// sortSRVTargets sorts SRV records by priority, target and port, and caps them at maxSRVTargets. Among duplicates of a target
// and port, the lowest priority and then the highest weight wins.
func sortSRVTargets(list []config.Record) []config.Record {
	byEndpoint := func(a, b config.Record) int {
		return cmp.Or(cmp.Compare(a.Target, b.Target), cmp.Compare(a.Port, b.Port))
	}
	byPreference := func(a, b config.Record) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), -cmp.Compare(a.Weight, b.Weight))
	}
	slices.SortFunc(list, func(a, b config.Record) int { return cmp.Or(byEndpoint(a, b), byPreference(a, b)) })
	list = slices.CompactFunc(list, func(a, b config.Record) bool { return byEndpoint(a, b) == 0 })
	slices.SortFunc(list, compareSRVTargets)
	return list[:min(len(list), maxSRVTargets)]
}

// compareSRVTargets orders SRV records by priority, target and port.
func compareSRVTargets(a, b config.Record) int {
	return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(a.Target, b.Target), cmp.Compare(a.Port, b.Port))
}

// question is the name and type of a DNS query.
type question struct {
	name  string // in lower case
	qtype uint16
}

// additionalSectionAddrs returns the addresses in m's additional section, where a server may include those of SRV targets. A
// service with 100 targets then needs one query per refresh instead of 201.
func additionalSectionAddrs(m *dns.Msg) map[question]dnsAnswer {
	all := map[question]dnsAnswer{}
	var last question
	for _, rr := range m.Extra {
		addr, ok := recordAddr(rr)
		if h := rr.Header(); ok && h.Class == dns.ClassINET {
			k := question{ascii.ToLower(h.Name), h.Rrtype}
			a, known := all[k]
			if !known {
				a.ttl = maxTTL
			}
			a.addrs = append(a.addrs, addr)
			a.ttl = min(a.ttl, ttlDuration(h.Ttl))
			all[k] = a
			last = k
		}
	}
	if m.Truncated { // perhaps among the addresses of one name
		delete(all, last)
	}
	for k, a := range all {
		a.addrs = normalizeAddrs(a.addrs)
		all[k] = a
	}
	return all
}
