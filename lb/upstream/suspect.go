package upstream

import "time"

// minSuspectInterval is the minimum time between failure reports for one peer.
const minSuspectInterval = int64(time.Second)

// NotifyFailures sets the channel on which the health checker receives peers with failed requests, at most once per
// second per peer. If the channel is full, the peer is reported on its next failure.
func (r *Upstream) NotifyFailures(to chan<- PeerID) {
	pool := r.Pool()
	if pool == nil {
		return
	}
	shared := pool.shared
	shared.mu.Lock()
	defer shared.mu.Unlock()
	shared.suspects = to
}

// reportFailure notifies the health checker of a failed request. The failure that disables the peer bypasses the rate
// limit. The upstream's lock must be held.
func (p *Peer) reportFailure(now int64, disabled bool) {
	r := p.record
	if p.shared.suspects == nil || now-r.suspectedAt < minSuspectInterval && !disabled {
		return
	}
	select {
	case p.shared.suspects <- p.PeerID():
		r.suspectedAt = now
	default:
	}
}
