package consensus

import (
	"context"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// Departure describes a member that is not alive.
type Departure struct {
	Time         time.Time // when it went, or else when this node first missed it
	Stopped      bool      // it was shut down, and has not started since
	HasSuccessor bool      // a newer node has taken its place
	Replaced     bool      // it also has no vote, so nothing waits for it
}

// Replaced members can return, but Raft and gossip keep calling them. Beyond maxReplacedMembers, the leader therefore removes those
// that have been gone for minReplacedRetention.
const (
	maxReplacedMembers   = 8
	minReplacedRetention = 10 * time.Minute
)

// nextObsoleteMember returns a replaced member that should be removed, or "": one whose binary holds back the feature level, or the
// oldest of too many.
func (c *Consensus) nextObsoleteMember(s *state.State) state.NodeID {
	var oldest state.NodeID
	oldestTime := c.opts.now().Add(-minReplacedRetention)
	count := 0
	s.EachNode(func(id state.NodeID, n state.Node) {
		if n.Removed {
			return
		}
		if d := c.opts.Departure(id); d.Replaced {
			count++
			if d.Time.Before(oldestTime) {
				oldest = id
				oldestTime = d.Time
			}
		}
	})
	outdated := s.OutdatedNodes()
	if len(outdated) > 0 && !slices.ContainsFunc(outdated, func(id state.NodeID) bool { return !c.opts.Departure(id).Replaced }) {
		return outdated[0]
	}
	if count > maxReplacedMembers {
		return oldest
	}
	return ""
}

// releaseReplacedName removes a replaced member whose name a new node wants. Clouds derive host names from IP addresses, which they
// reuse. h may be nil.
func (c *Consensus) releaseReplacedName(ctx context.Context, from state.NodeID, h *helloMessage) {
	s := c.State()
	if _, known := s.Node(from); known || h == nil || h.ClusterID != "" {
		return
	}
	if owner, taken := s.NodeByName(h.Name); taken && c.opts.Departure(owner).Replaced {
		ctx, cancel := context.WithTimeout(ctx, c.opts.Timeouts.LeaderLease)
		defer cancel()
		remove := state.Command{RequestID: NewRequestID(), Actor: "weir", Change: &state.RemoveNode{ID: owner}}
		_, _ = c.Propose(ctx, remove) // the node's next hello tries again
	}
}
