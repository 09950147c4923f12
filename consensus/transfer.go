package consensus

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/internal/tick"
)

// transferLeadership implements commitEngine. If this node is the only voter, it stays the leader. Writes during the
// transfer are rejected, and callLeader retries them on the new leader.
func (i *raftInstance) transferLeadership() error {
	if !i.isLeader() {
		return errNoLeader
	}
	if fit := i.otherVotersFitToLead(); len(fit) > 0 {
		return i.transferTo(fit)
	}
	return i.transferTo(i.otherVoters())
}

// checkFitToLead reports false if this node is not fit to lead and another voter is. If this node is the leader, it then transfers
// leadership.
func (c *Consensus) checkFitToLead(i *raftInstance) bool {
	if c.opts.CanLead(c.opts.ID) {
		return true
	}
	fit := i.otherVotersFitToLead()
	if len(fit) == 0 {
		return true
	}
	if i.isLeader() {
		ctx, cancel := context.WithTimeout(c.ctx, c.opts.Timeouts.Heartbeat)
		defer cancel()
		// Writes fail during a transfer, so start one only if it can succeed. A failed one is retried at the next check.
		if next := i.firstCaughtUpServer(ctx, fit); next != nil {
			_ = i.transferTo([]raftServer{*next})
		}
	}
	return false
}

// passOnOnlyVote makes another node the leader if this one is the only voter. A witness can become that when nodes are removed or recovered.
func (c *Consensus) passOnOnlyVote(i *raftInstance) {
	if i.isLeader() && len(i.otherVoters()) == 0 && len(c.promotionCandidates(i)) > 0 {
		_ = c.stepDown(i) // the next check repeats it
	}
}

func (i *raftInstance) otherVotersFitToLead() []raftServer {
	return slices.DeleteFunc(i.otherVoters(), func(s raftServer) bool { return !i.opts.CanLead(s.id) })
}

func (i *raftInstance) otherVoters() []raftServer {
	return slices.DeleteFunc(i.servers(), func(s raftServer) bool { return !s.voter || s.id == i.opts.ID })
}

// transferTo transfers leadership to one of the given voters.
func (i *raftInstance) transferTo(voters []raftServer) error {
	if len(voters) == 0 {
		return nil
	}
	// hashicorp/raft times out a transfer itself, unless it shuts down during the transfer.
	ctx, cancel := context.WithTimeout(context.Background(), 2*i.opts.Timeouts.Heartbeat)
	defer cancel()
	next := i.firstCaughtUpServer(ctx, voters)
	if err := i.futures.wait(ctx, i.startTransfer(next).Error); err != nil {
		return fmt.Errorf("transfer leadership: %w: %w", errNoLeader, err) // wrap errNoLeader, so that the caller retries on whichever node leads now
	}
	return nil
}

// stepDown transfers leadership at an operator's request. If there is no other voter, it first promotes a caught-up
// non-voter. That may make the number of voters even, which the next leader corrects. This node starts no demotion of a
// voter during the transfer.
func (c *Consensus) stepDown(e commitEngine) error {
	i, ok := e.(*raftInstance)
	if !ok || c.opts.isStandalone() {
		return e.transferLeadership()
	}
	i.stepDownsInProgress.Add(1)
	defer i.stepDownsInProgress.Add(-1)
	for range maxStepDownAttempts {
		if err := c.promoteLeaderCandidate(i); err != nil {
			return err
		}
		if len(i.otherVoters()) > 0 {
			err := i.transferLeadership()
			if err != nil || !i.isLeader() || len(i.otherVoters()) > 0 {
				return err
			}
		}
		if len(c.promotionCandidates(i)) == 0 || !tick.Await(c.ctx, stepDownRetryDelay) {
			break
		}
	}
	return i.transferLeadership()
}

// stepDown makes several attempts. The only voter commits alone, so the other nodes may lack its last entry. A demotion that has
// already begun may also take the other voter away.
const (
	maxStepDownAttempts = 3
	stepDownRetryDelay  = 100 * time.Millisecond
)

// promoteLeaderCandidate promotes a caught-up non-voter if this node is the only voter.
func (c *Consensus) promoteLeaderCandidate(i *raftInstance) error {
	if len(i.otherVoters()) > 0 {
		return nil
	}
	candidates := c.promotionCandidates(i)
	if len(candidates) == 0 || !i.isLeader() {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.opts.Timeouts.Write)
	defer cancel()
	candidate := i.firstCaughtUpServer(ctx, candidates)
	if candidate == nil {
		return nil
	}
	if err := i.addServer(ctx, raftServer{candidate.id, candidate.addr, true}); err != nil {
		return fmt.Errorf("promote node %s to voter: %w: %w", candidate.id, errOutcomeUnknown, err)
	}
	return nil
}

// startTransfer starts a leadership transfer. If to is nil, hashicorp/raft picks the voter.
func (i *raftInstance) startTransfer(to *raftServer) raft.Future {
	if to == nil {
		return i.raft.LeadershipTransfer()
	}
	return i.raft.LeadershipTransferToServer(raft.ServerID(to.id), raft.ServerAddress(to.addr))
}

// firstCaughtUpServer returns the first server to confirm that it has all committed entries, or nil on timeout. The
// fastest is chosen as the next leader because all writes will wait for its disk.
func (i *raftInstance) firstCaughtUpServer(ctx context.Context, voters []raftServer) *raftServer {
	for s, isCaughtUp := range i.respondingServers(ctx, voters) {
		if isCaughtUp {
			return &s
		}
	}
	return nil
}
