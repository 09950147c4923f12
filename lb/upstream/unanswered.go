package upstream

import "time"

// recordUnanswered records that a request wants a peer at time now. RecordAttemptAccepted undoes it.
func (s *sharedPoolState) recordUnanswered(now int64) {
	if u := s.owner; u != nil {
		s.unansweredSince.Store(max(now, 1))
		if !u.unansweredFlag.IsSet() {
			u.table.unanswered.Add(u, &u.unansweredFlag)
		}
	}
}

// TakeUnanswered returns the upstreams that got a request at least wait ago, and have accepted no attempt since: the attempts failed,
// are still pending, found no peer, or needed a backup server. It returns an upstream again only after another request.
func (t *Table) TakeUnanswered(wait time.Duration) (list []*Upstream) {
	t.unanswered.Filter(func(u *Upstream) bool {
		unansweredSince := &u.Pool().shared.unansweredSince
		since := unansweredSince.Load()
		if since == 0 || t.now()-since < int64(wait) {
			return since != 0
		}
		unansweredSince.Store(0)
		list = append(list, u)
		return false
	})
	return list
}

// StateIgnoringFailures returns the state that the peer has unless max_fails disables it.
func (p *Peer) StateIgnoringFailures() State { return ComputeState(p.stateInputs) }
