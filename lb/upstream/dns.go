package upstream

import (
	"cmp"
	"net/netip"
	"strconv"

	"github.com/weir-lb/weir/config"
)

// expandDNSRecords returns the servers that a server line resolves to. SRV records with the lowest priority value
// become primary servers, or backup servers if the line has the backup parameter. The other SRV records become backup
// servers; see priority.go.
func (s *Server) expandDNSRecords(upstream config.UpstreamKey, records []config.Record) []Server {
	if !s.DNSQuery.Discovery.IsZero() {
		return s.expandEndpoints(upstream, records)
	}
	if s.DNSQuery.Service == "" {
		out := *s
		for _, r := range records {
			out.Addrs = append(out.Addrs, addrsWithPort(r.Addrs, s.Port)...)
		}
		if len(out.Addrs) == 0 {
			return nil
		}
		return []Server{out}
	}
	var out []Server
	for first, rest := true, records; len(rest) > 0; first = false {
		n := 1
		for n < len(rest) && rest[n].Priority == rest[0].Priority {
			n++
		}
		tier := rest[:n]
		rest = rest[n:]
		out = append(out, s.expandSRVPriority(tier, first)...)
	}
	for i := range out {
		out[i].ParentLineID = s.LineID(upstream)
	}
	return out
}

// expandEndpoints returns the servers for the endpoints of a Consul or Kubernetes service. Each is named after its address,
// so that it keeps its points on a consistent hash ring. The line's own weight and locality take precedence.
func (s *Server) expandEndpoints(upstream config.UpstreamKey, records []config.Record) []Server {
	endpoint := *s
	endpoint.ID = s.DNSQuery.String()
	endpoint.ParentLineID = s.LineID(upstream)
	weights := config.NormalizedRecordWeights(records)
	out := make([]Server, 0, len(records))
	for i, r := range records {
		if s.Weight == 1 {
			endpoint.Weight = weights[i]
		}
		for _, addr := range addrsWithPort(r.Addrs, r.Port) {
			endpoint.Name = addr.String()
			endpoint.Addrs = []Addr{addr}
			endpoint.Locality = cmp.Or(s.Locality, r.Locality)
			endpoint.Terminating = r.Terminating
			endpoint.otherAddr = r.OtherAddr
			out = append(out, endpoint)
		}
	}
	return out
}

// expandSRVPriority returns the servers for SRV records of equal priority.
func (s *Server) expandSRVPriority(records []config.Record, isBest bool) []Server {
	weights := config.NormalizedRecordWeights(records)
	var out []Server
	for i, r := range records {
		if len(r.Addrs) == 0 {
			continue // the SRV target has no addresses
		}
		sv := *s
		sv.Name = r.Target + ":" + strconv.Itoa(int(r.Port))
		sv.ID = s.identity() + " " + s.DNSQuery.Service + " " + sv.Name
		sv.Addrs = addrsWithPort(r.Addrs, r.Port)
		if !isBest {
			sv.Backup = true
			sv.priority = s.backupPriority(r.Priority)
		}
		if s.Weight == 1 {
			sv.Weight = weights[i]
		}
		out = append(out, sv)
	}
	return out
}

func addrsWithPort(addrs []netip.Addr, port uint16) []Addr {
	out := make([]Addr, len(addrs))
	for i, a := range addrs {
		out[i] = Addr{AddrPort: netip.AddrPortFrom(a, port)}
	}
	return out
}
