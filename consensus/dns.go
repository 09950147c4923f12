package consensus

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
)

// Question is a DNS query made for an upstream. It is per upstream because each upstream may use different name
// servers.
type Question struct {
	Upstream config.UpstreamKey `json:"upstream"`
	config.Question
}

func (q *Question) key() string { return string(q.Upstream) + "\x00" + q.Host + "\x00" + q.Service }

// Answer is the committed result of a DNS query. Its records are complete and sorted.
type Answer struct {
	Question
	Modified uint64          `json:"modified"`
	Resolver NodeID          `json:"resolver,omitempty"` // the node that sent the query
	Records  []config.Record `json:"records,omitempty"`
}

// Answers calls f for each committed DNS answer, in the same order on every node.
func (s *State) Answers(f func(Answer)) {
	for _, a := range s.answers.All() {
		f(*a)
	}
}

// Answer returns the committed answer to q.
func (s *State) Answer(q Question) (Answer, bool) { return s.answers.Get(q.key()) }

// PutAnswer replaces the whole answer to a DNS query. The records are sorted first, and an identical answer is a no-op.
type PutAnswer struct {
	Question
	Resolver  NodeID          `json:"resolver,omitempty"`
	Confirmed NodeID          `json:"confirmed,omitempty"` // another node that got the same answer
	Records   []config.Record `json:"records,omitempty"`
}

func (p *PutAnswer) apply(d *draft) *refusal {
	if p.Upstream == "" || p.Host == "" {
		return refuse(Invalid, "a question has an upstream and a name")
	}
	records := sortedRecords(p.Records)
	old, known := d.answers.Get(p.key())
	switch {
	case known && slices.EqualFunc(old.Records, records, config.Record.Equal):
		return nil
	case d.NeedsConfirmation(p) && !p.isConfirmed(d):
		return refuse(Unconfirmed, "the answer for %q removes more than half of the servers", p.Host)
	}
	d.answers = d.answers.with(p.key(), Answer{Question: p.Question, Modified: d.index, Resolver: p.Resolver, Records: records})
	return nil
}

// NeedsConfirmation reports whether p removes so many servers that it is rejected unless a second node got the same
// answer.
func (s *State) NeedsConfirmation(p *PutAnswer) bool {
	old, known := s.answers.Get(p.key())
	return known && s.memberCount() > 1 && dropsMostServers(old.Records, sortedRecords(p.Records))
}

// isConfirmed reports whether another cluster member got the same answer.
func (p *PutAnswer) isConfirmed(d *draft) bool {
	n, ok := d.nodes.Get(p.Confirmed)
	return ok && !n.Removed && p.Confirmed != p.Resolver
}

// DropAnswer removes a DNS answer that is no longer needed.
type DropAnswer struct {
	Question
}

func (p *DropAnswer) apply(d *draft) *refusal {
	d.answers = d.answers.without(p.key())
	return nil
}

// sortedRecords returns the records and their addresses, sorted and deduplicated. SRV records of equal priority are
// adjacent.
func sortedRecords(records []config.Record) []config.Record {
	var out []config.Record
	for _, r := range records {
		addrs := slices.Clone(r.Addrs)
		slices.SortFunc(addrs, netip.Addr.Compare)
		if r.Addrs = slices.Compact(addrs); len(addrs) == 0 {
			r.Addrs = nil
		}
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b config.Record) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(a.Target, b.Target), cmp.Compare(a.Port, b.Port),
			cmp.Compare(a.Weight, b.Weight), slices.CompareFunc(a.Addrs, b.Addrs, netip.Addr.Compare))
	})
	return slices.CompactFunc(out, config.Record.Equal)
}

// dropsMostServers reports whether the new answer lacks more than half of the servers, and at least three.
func dropsMostServers(before, after []config.Record) bool {
	type endpoint struct {
		target string
		addr   netip.AddrPort
	}
	remaining := map[endpoint]bool{}
	each := func(records []config.Record, f func(endpoint)) {
		for _, r := range records {
			for _, a := range r.Addrs {
				f(endpoint{r.Target, netip.AddrPortFrom(a, r.Port)})
			}
		}
	}
	each(after, func(p endpoint) { remaining[p] = true })
	all, gone := 0, 0
	each(before, func(p endpoint) {
		if all++; !remaining[p] {
			gone++
		}
	})
	return gone >= 3 && 2*gone > all
}
