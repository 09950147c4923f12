package discovery

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
)

// A failed lookup says nothing about its addresses. A watch that has just begun, as after an upgrade or a restart, has no earlier answer
// to fall back on, so these addresses come from the servers that are in use.

// AddressQuery is a DNS query for one address family of a watched name, or of the target of an SRV record.
type AddressQuery struct {
	Target string `json:"target,omitempty"` // as in config.Record
	Port   uint16 `json:"port,omitempty"`   // as in config.Record
	IPv6   bool   `json:"ipv6,omitempty"`
}

func addressQueryOf(r *config.Record, addr netip.Addr) AddressQuery {
	return AddressQuery{Target: r.Target, Port: r.Port, IPv6: addr.Is6()}
}

// KeepUnanswered returns u with the addresses of its Unanswered queries taken from used, the servers that the subscriber has now.
func (u WatchUpdate) KeepUnanswered(used []config.Record) WatchUpdate {
	if len(used) == 0 || (len(u.Unanswered) == 0 && !u.repeatsRecords) {
		return u
	}
	kept, keptQueries := selectAddrs(used, u.Unanswered)
	switch {
	case u.repeatsRecords && len(kept) > 0: // all listed targets fail, but the others are known to be gone
		u.Records = kept
		u.Failure = PartialFailure
	case u.repeatsRecords && len(u.Records) > 0:
		u.Records = used
	case len(kept) > 0:
		u.Records = replaceAddrs(u.Records, kept, keptQueries)
	}
	return u
}

// selectAddrs returns records with only the addresses that answer one of queries, and the queries that have some.
func selectAddrs(records []config.Record, queries []AddressQuery) (selected []config.Record, found map[AddressQuery]bool) {
	found = make(map[AddressQuery]bool, len(queries))
	for _, q := range queries {
		found[q] = false
	}
	for _, r := range records {
		var addrs []netip.Addr
		for _, addr := range r.Addrs {
			q := addressQueryOf(&r, addr)
			if _, isWanted := found[q]; isWanted {
				found[q] = true
				addrs = append(addrs, addr)
			}
		}
		if len(addrs) > 0 {
			r.Addrs = addrs
			selected = append(selected, r)
		}
	}
	return selected, found
}

// replaceAddrs returns records with the addresses of kept in place of those that answer a replaced query.
func replaceAddrs(records, kept []config.Record, replaced map[AddressQuery]bool) (merged []config.Record) {
	indexes := map[AddressQuery]int{}
	for _, r := range records {
		r.Addrs = slices.DeleteFunc(slices.Clone(r.Addrs), func(addr netip.Addr) bool { return replaced[addressQueryOf(&r, addr)] })
		indexes[AddressQuery{Target: r.Target, Port: r.Port}] = len(merged)
		merged = append(merged, r)
	}
	for _, r := range kept {
		if i, ok := indexes[AddressQuery{Target: r.Target, Port: r.Port}]; ok {
			merged[i].Addrs = normalizeAddrs(append(merged[i].Addrs, r.Addrs...))
		} else {
			merged = append(merged, r)
		}
	}
	slices.SortFunc(merged, compareSRVTargets)
	return merged
}

// unattributedEndpoints returns those of candidates, the stored endpoints of a Consul or Kubernetes service, that may be addresses of
// an instance whose host name fails to resolve. A stored endpoint does not name its instance, so it remains a candidate until an
// instance is seen to have its address, or no lookup for its port and family fails.
func (s *endpointSet) unattributedEndpoints(candidates []endpoint, lookup func(host string) *WatchUpdate) []endpoint {
	if len(candidates) == 0 {
		return nil
	}
	failing := map[AddressQuery]bool{}
	listed := map[endpoint]bool{}
	for _, e := range s.endpoints {
		if !e.hasHostName() {
			addr, _ := netip.ParseAddr(e.host) // an invalid address matches no candidate
			listed[endpoint{host: addr.Unmap().String(), port: e.port}] = true
			continue
		}
		result := cmp.Or(lookup(e.host), &WatchUpdate{})
		for _, isIPv6 := range []bool{false, true} {
			if !result.IsResolved() || slices.Contains(result.Unanswered, AddressQuery{IPv6: isIPv6}) {
				failing[AddressQuery{Port: uint16(e.port), IPv6: isIPv6}] = true
			}
		}
		for _, r := range result.Records {
			for _, addr := range r.Addrs {
				listed[endpoint{host: addr.Unmap().String(), port: e.port}] = true
			}
		}
	}
	return slices.DeleteFunc(candidates, func(e endpoint) bool {
		addr, _ := netip.ParseAddr(e.host) // storedEndpoints has formatted it
		return listed[endpoint{host: e.host, port: e.port}] || !failing[AddressQuery{Port: uint16(e.port), IPv6: addr.Is6()}]
	})
}
