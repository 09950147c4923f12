package poolsync

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
)

// serverKey identifies a server in the answers to one query.
type serverKey struct {
	target string // the SRV target
	addr   netip.AddrPort
}

func (k serverKey) compare(o serverKey) int {
	return cmp.Or(cmp.Compare(k.target, o.target), k.addr.Compare(o.addr))
}

// String returns the address, with the port if the answer has one.
func (k serverKey) String() string {
	if k.addr.Port() == 0 {
		return k.addr.Addr().String()
	}
	return k.addr.String()
}

// serverAttributes is the rest of what an answer says about a server.
type serverAttributes struct {
	priority, weight uint16
	locality         string
	terminating      bool
	otherAddr        netip.Addr
}

// serverSet is an answer as a set of servers.
type serverSet map[serverKey]serverAttributes

func newServerSet(records []config.Record) serverSet {
	set := make(serverSet, len(records))
	for _, r := range records {
		attributes := serverAttributes{priority: r.Priority, weight: r.Weight, locality: r.Locality, terminating: r.Terminating, otherAddr: r.OtherAddr}
		for _, addr := range r.Addrs {
			set[serverKey{target: r.Target, addr: netip.AddrPortFrom(addr, r.Port)}] = attributes
		}
	}
	return set
}

func (s serverSet) has(k serverKey) bool {
	_, ok := s[k]
	return ok
}

// records returns the set as an answer to q: a record for each DNS name and port, or for each endpoint of a registry.
func (s serverSet) records(q config.Question) (list []config.Record) {
	type name struct {
		target string
		port   uint16
	}
	indexes := map[name]int{}
	for _, k := range slices.SortedFunc(maps.Keys(s), serverKey.compare) {
		n := name{target: k.target, port: k.addr.Port()}
		i, ok := indexes[n]
		if !ok || !q.Discovery.IsZero() {
			i = len(list)
			indexes[n] = i
			a := s[k]
			list = append(list, config.Record{
				Target:      n.target,
				Port:        n.port,
				Priority:    a.priority,
				Weight:      a.weight,
				Locality:    a.locality,
				Terminating: a.terminating,
				OtherAddr:   a.otherAddr,
			})
		}
		list[i].Addrs = append(list[i].Addrs, k.addr.Addr())
	}
	return list
}
