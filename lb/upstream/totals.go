package upstream

import "time"

// PoolTotals holds counters summed over all peers of a pool, for frequent polling.
type PoolTotals struct {
	Requests          uint64
	InFlight          int
	ResponsesByClass  [6]uint64 // responses by the first digit of their status
	TimedResponses    uint64    // responses whose time was measured
	TotalResponseTime time.Duration
}

// Totals returns the sum of the peers' counters.
func (p *Pool) Totals() (t PoolTotals) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	for _, peer := range p.Peers() {
		c := peer.record.readCounters()
		t.Requests += c.Requests
		t.InFlight += int(peer.pickState.hotState.activeConns)
		t.TotalResponseTime += c.Outcomes.TotalLatency()
		t.TimedResponses += c.Outcomes.Latencies.Count()
		for _, list := range [][]statusCount{c.Responses.Few[:], c.Responses.More} {
			for _, r := range list {
				if class := r.Status / 100; class < len(t.ResponsesByClass) {
					t.ResponsesByClass[class] += r.N
				}
			}
		}
	}
	return t
}

// PeerState is the address and the state of a peer.
type PeerState struct {
	Addr  string
	State State
}

// PeerStates returns the state of each peer at time now. It is much cheaper than Status.
func (p *Pool) PeerStates(now int64) []PeerState {
	list := make([]PeerState, 0, len(p.primary.peers))
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	for _, peer := range p.Peers() {
		list = append(list, PeerState{peer.AddrText, peer.state(now, p.isSinglePeer)})
	}
	return list
}

// UnavailablePeer is a peer whose state is not StateUp.
type UnavailablePeer struct {
	*Peer
	State       State
	DisabledFor time.Duration // how long it has been disabled by max_fails, or 0
}

// UnavailablePeers returns up to limit peers whose state at time now is not StateUp.
func (p *Pool) UnavailablePeers(now int64, limit int) (list []UnavailablePeer) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	for _, peer := range p.Peers() {
		s := UnavailablePeer{Peer: peer, State: peer.state(now, p.isSinglePeer)}
		if s.State == StateUp {
			continue
		}
		if s.State == StateUnavail {
			s.DisabledFor = time.Duration(now - peer.record.readCounters().Downstart)
		}
		list = append(list, s)
		if len(list) == limit {
			break
		}
	}
	return list
}
