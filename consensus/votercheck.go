package consensus

import (
	"context"
	"iter"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
)

// confirmedMembershipStep is like nextMembershipStep, but moves a vote only after it has asked who is alive. Gossip takes seconds to
// notice a failure, and a new node is assumed to follow the log. A vote for such a node could end the quorum for good.
func (i *raftInstance) confirmedMembershipStep(ctx context.Context, nodes []raftServerHealth, servers map[state.NodeID]raftServer) membershipStep {
	if step := nextMembershipStep(nodes); step.Kind != stepPromote && step.Kind != stepDemote {
		return step
	}
	var asked []raftServer
	silent := map[state.NodeID]*raftServerHealth{}
	for at, n := range nodes {
		if n.Alive && !n.Leader {
			asked = append(asked, servers[n.ID])
			silent[n.ID] = &nodes[at]
		}
	}
	for s := range i.respondingServers(ctx, asked) {
		delete(silent, s.id)
	}
	for _, n := range silent {
		n.Alive = false
		n.TimeSinceAliveChanged = 0
	}
	return nextMembershipStep(nodes)
}

// respondingServers sends the commit index to some servers. It yields those that respond within the leader's lease, the fastest first,
// and whether they have all committed entries.
func (i *raftInstance) respondingServers(ctx context.Context, servers []raftServer) iter.Seq2[raftServer, bool] {
	type response struct {
		raft.AppendEntriesResponse
		server raftServer
		err    error
	}
	return func(yield func(raftServer, bool) bool) {
		ctx, cancel := context.WithTimeout(ctx, i.opts.Timeouts.LeaderLease)
		defer cancel()
		req := i.commitIndexRequest()
		if req == nil {
			return
		}
		responses := make(chan response, len(servers))
		for _, s := range servers {
			go i.opts.Tasks.Do("Raft replication", func() {
				r := response{server: s}
				r.err = i.sendEmptyAppend(s, req, &r.AppendEntriesResponse)
				responses <- r
			})
		}
		for range servers {
			select {
			case r := <-responses:
				if r.err == nil && !yield(r.server, r.Success) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}
