package upstream

import "time"

// minFailureReportInterval is the minimum time between failure reports for one peer.
const minFailureReportInterval = int64(time.Second)

// NotifyFailures sets the channel on which the health checker receives peers with failed requests, at most once per
// second per peer. If the channel is full, the peer is reported on its next failure.
func (r *Upstream) NotifyFailures(to chan<- PeerID) {
	if pool := r.Pool(); pool != nil {
		pool.shared.mu.Lock()
		defer pool.shared.mu.Unlock()
		pool.shared.failureReports = to
	}
}

// reportFailure notifies the health checker of a failed request. The failure that disables the peer bypasses the rate
// limit. The upstream's lock must be held.
func (p *Peer) reportFailure(now int64, disabled bool) {
	r := p.record
	if p.poolState.failureReports == nil || (now-r.failureReportedAt < minFailureReportInterval && !disabled) {
		return
	}
	select {
	case p.poolState.failureReports <- p.PeerID():
		r.failureReportedAt = now
	default:
	}
}
