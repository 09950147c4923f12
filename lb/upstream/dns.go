package upstream

import (
	"math"
	"net/netip"
	"strconv"

	"github.com/weir-lb/weir/config"
)

// maxSRVWeightSum caps the total weight of the SRV records of one priority. The hash ring grows with the weights, and
// DNS servers must not control its size.
const maxSRVWeightSum = 10_000

// expandRecords returns the servers that a server line resolves to. SRV records of the lowest priority inherit the
// line's role; the others become backup servers. Those are dropped if the line is itself a backup or the method does
// not support backups.
func (s *Server) expandRecords(upstream config.UpstreamKey, records []config.Record, backups bool) []Server {
	if s.Query.Service == "" {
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
		if rest = rest[n:]; !first && (s.Backup || !backups) {
			break
		}
		out = append(out, s.expandPriority(tier, s.Backup || !first)...)
	}
	for i := range out {
		out[i].Line = s.LineID(upstream)
	}
	return out
}

// expandPriority returns the servers for SRV records of equal priority.
func (s *Server) expandPriority(records []config.Record, backup bool) []Server {
	weights := normalizeSRVWeights(records)
	var out []Server
	for i, r := range records {
		if len(r.Addrs) == 0 {
			continue // the target did not resolve
		}
		sv := *s
		sv.Name = r.Target + ":" + strconv.Itoa(int(r.Port))
		sv.ID = s.identity() + " " + s.Query.Service + " " + sv.Name
		sv.Addrs, sv.Backup = addrsWithPort(r.Addrs, r.Port), backup
		if s.Weight == 1 {
			sv.Weight = weights[i]
		}
		out = append(out, sv)
	}
	return out
}

// normalizeSRVWeights returns the weights of records of equal priority, divided by their GCD and scaled down if the sum
// is too large. The minimum weight is 1, and 0 counts as 1.
func normalizeSRVWeights(records []config.Record) []int {
	out := make([]int, len(records))
	divisor, sum := 0, 0
	for i, r := range records {
		out[i] = max(1, int(r.Weight))
		divisor = gcd(divisor, out[i])
	}
	for i := range out {
		out[i] /= divisor
		sum += out[i]
	}
	if sum <= maxSRVWeightSum {
		return out
	}
	for i := range out {
		out[i] = max(1, int(math.Round(float64(out[i])*maxSRVWeightSum/float64(sum))))
	}
	return out
}

func gcd(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

func addrsWithPort(addrs []netip.Addr, port uint16) []Addr {
	out := make([]Addr, len(addrs))
	for i, a := range addrs {
		out[i] = Addr{AddrPort: netip.AddrPortFrom(a, port)}
	}
	return out
}
