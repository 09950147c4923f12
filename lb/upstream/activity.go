package upstream

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/outcome"
)

// updateOutcomes returns the peer's counts for a change, which the next TakeActivity reports. The lock must be held.
func (p *Peer) updateOutcomes() *outcome.Counts {
	c := p.record.counters
	if !c.hasUnreportedOutcomes {
		c.hasUnreportedOutcomes = true
		p.poolState.markActive()
	}
	return &c.Outcomes
}

// countOutcome counts an attempt that has ended. The lock must be held.
func (p *Peer) countOutcome(a *PickArgs, o *AttemptOutcome) {
	c := p.updateOutcomes()
	if a.isCountedAsServed {
		a.isCountedAsServed = false
		c.Revise(o.Kind)
	} else {
		c.Record(o.Kind)
	}
	if o.Failed {
		c.Failures++
	}
	if o.Kind != outcome.Served {
		countErrorDetails(c, o)
	}
	wait := o.ResponseTime
	if o.HeaderTime >= 0 {
		c.RecordLatency(o.ResponseTime)
		wait = o.HeaderTime
	}
	if o.Status != 0 { // a stream session has no status, and may last for any time
		c.RecordWait(wait)
	}
}

func countErrorDetails(c *outcome.Counts, o *AttemptOutcome) {
	if o.IsUnavailable {
		c.Unavailable++
	}
	if o.Kind == outcome.Truncated && o.IsShort {
		c.Short++
	}
	if o.Kind == outcome.Failed && o.Status == http.StatusOK {
		c.GRPCErrors++
	}
}

// CountSession counts the attempt of a stream session that has begun. Release corrects that if it fails.
func (a *PickArgs) CountSession() {
	p := a.pickedPeer
	p.poolState.mu.Lock()
	defer p.poolState.mu.Unlock()
	p.updateOutcomes().Record(outcome.Served)
	a.isCountedAsServed = true
}

// CountDroppedRequest records that the picked peer has received the request on a keepalive connection, and closed that. The attempt
// continues on a new one, so no other counter shows it.
func (a *PickArgs) CountDroppedRequest() {
	if p := a.pickedPeer; p != nil {
		p.poolState.mu.Lock()
		defer p.poolState.mu.Unlock()
		c := p.updateOutcomes()
		c.Record(outcome.Failed)
		c.Failures++
	}
}

// OutcomesByAddr returns the cumulative counts of the primary peers.
func (p *Pool) OutcomesByAddr() map[string]outcome.Counts {
	all := make(map[string]outcome.Counts, len(p.primary.peers))
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	for i, r := range p.primary.records {
		addr := p.primary.peers[i].AddrText
		all[addr] = all[addr].Plus(r.readCounters().Outcomes)
	}
	return all
}

func (s *sharedPoolState) markActive() {
	if u := s.owner; u != nil {
		u.table.active.Add(u, &u.activeFlag)
	}
}

// recordRejection records that a request got err instead of a peer, if a limit is the cause. The lock must be held.
func (p *Pool) recordRejection(a *PickArgs, err error) {
	s := p.shared
	switch {
	case s.rejection != activity.NotRejected, errors.Is(err, ErrClientGone):
		return
	case errors.Is(err, ErrQueueFull):
		s.rejection = activity.QueueFull
	case errors.Is(err, ErrQueueTimeout):
		s.rejection = activity.QueueTimeout
	case p.isFull(a.Now):
		s.rejection = activity.MaxConns
	default:
		return
	}
	s.markActive()
}

// IsFull reports whether there are working peers, and all are at max_conns.
func (p *Pool) IsFull(now int64) bool {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	return p.isFull(now)
}

// isFull reports whether there are working peers, and all are at max_conns. The lock must be held.
func (p *Pool) isFull(now int64) (full bool) {
	for _, g := range p.groups() {
		for i := range g.peers {
			peer := &g.peers[i]
			s := peer.pickState
			if peer.admissionPolicy != admitAll || !s.withinFailLimit(s.hotState, now/int64(time.Second)) {
				continue
			}
			if s.hotState.activeConns < peer.maxConns && !peer.record.shared.seemsFull() {
				return false
			}
			full = true
		}
	}
	return full
}

// TakeActivity returns what has happened since the previous call. It visits only the upstreams that were used or are full.
func (t *Table) TakeActivity() (list []activity.Upstream) {
	t.active.Filter(func(u *Upstream) bool {
		if u.isRemoved.Load() {
			return false
		}
		a := u.Pool().takeActivity(t.now())
		list = append(list, a)
		return a.IsFull
	})
	return list
}

func (p *Pool) takeActivity(now int64) activity.Upstream {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	a := activity.Upstream{Key: string(p.name), Rejection: p.shared.rejection, IsFull: p.isFull(now)}
	p.shared.rejection = activity.NotRejected
	for _, g := range p.groups() {
		for i, r := range g.records {
			if c := r.counters; c != nil && c.hasUnreportedOutcomes {
				a.Servers = append(a.Servers, activity.Server{Addr: g.peers[i].AddrText, Counts: c.Outcomes.Since(c.reportedOutcomes)})
				c.reportedOutcomes = c.Outcomes
				c.hasUnreportedOutcomes = false
			}
		}
	}
	return a
}

// OnDiscoveryChange sets the function that is called when an answer, other than the first, adds or removes servers. It must not block
// or use an upstream.
func (t *Table) OnDiscoveryChange(f func(activity.DiscoveryChange)) { t.onDiscoveryChange.Store(&f) }

// reportDiscoveryChange reports the difference between two answers to q. u.mu must be held.
func (u *Upstream) reportDiscoveryChange(q config.Question, before, after []config.Record) {
	report := u.table.onDiscoveryChange.Load()
	if report == nil {
		return
	}
	old := u.addrsOf(q, before)
	current := u.addrsOf(q, after)
	c := activity.DiscoveryChange{Upstream: string(u.name), Lookup: q.String(), Added: addrsNotIn(current, old), Removed: addrsNotIn(old, current)}
	if len(c.Added)+len(c.Removed) > 0 {
		(*report)(c)
	}
}

// addrsOf returns the servers that an answer to q gives the upstream.
func (u *Upstream) addrsOf(q config.Question, records []config.Record) map[Addr]bool {
	addrs := make(map[Addr]bool, len(records))
	for _, line := range u.inputs.serverLines() {
		if line.DNSQuery != q {
			continue
		}
		for _, s := range line.expandDNSRecords(u.name, records) {
			for _, addr := range s.Addrs {
				addrs[addr] = true
			}
		}
	}
	return addrs
}

func addrsNotIn(addrs, others map[Addr]bool) (list []string) {
	for addr := range addrs {
		if !others[addr] {
			list = append(list, addr.String())
		}
	}
	slices.Sort(list)
	return list
}
