package consensus

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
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
		candidate, err := c.promoteLeaderCandidate(i)
		if err != nil {
			return err
		}
		if err := i.transferLeadership(); err != nil || candidate == nil || !i.isLeader() {
			return err
		}
	}
	return nil
}

// maxStepDownAttempts limits how often stepDown promotes a node and tries to transfer to it.
const maxStepDownAttempts = 3

// promoteLeaderCandidate promotes a caught-up non-voter if this node is the only voter. It returns nil if there is another
// voter or no candidate.
func (c *Consensus) promoteLeaderCandidate(i *raftInstance) (*raftServer, error) {
	if len(i.otherVoters()) > 0 {
		return nil, nil
	}
	candidates := c.promotionCandidates(i)
	if len(candidates) == 0 || !i.isLeader() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.opts.Timeouts.Write)
	defer cancel()
	candidate := i.firstCaughtUpServer(ctx, candidates)
	if candidate == nil {
		return nil, nil
	}
	if err := i.addServer(ctx, raftServer{candidate.id, candidate.addr, true}); err != nil {
		return nil, fmt.Errorf("promote node %s to voter: %w: %w", candidate.id, errOutcomeUnknown, err)
	}
	return candidate, nil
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
