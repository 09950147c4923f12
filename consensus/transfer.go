package consensus

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// transferLeadership implements engine. The only voter stays the leader. Writes during the transfer are rejected, and
// callLeader retries them on the new leader.
func (i *instance) transferLeadership() error {
	if !i.isLeader() {
		return errNoLeader
	}
	var voters []server
	for _, s := range i.servers() {
		if s.voter && s.id != i.o.ID {
			voters = append(voters, s)
		}
	}
	return i.transferTo(voters)
}

// transferTo transfers leadership to one of the given voters.
func (i *instance) transferTo(voters []server) error {
	if len(voters) == 0 {
		return nil
	}
	// hashicorp/raft has its own timeout, but not if it shuts down during the transfer.
	ctx, cancel := context.WithTimeout(context.Background(), 2*i.o.Timeouts.Heartbeat)
	defer cancel()
	next := i.firstCaughtUp(ctx, voters)
	if err := i.futures.wait(ctx, i.startTransfer(next).Error); err != nil {
		return fmt.Errorf("hand over: %w: %w", errNoLeader, err) // retryable, whichever node leads now
	}
	return nil
}

// stepDown transfers leadership at an operator's request. If there is no other voter, it first promotes a caught-up
// non-voter. That may leave one voter too many, which the next leader corrects. This node demotes no voter during the
// transfer, apart from a demotion already in progress.
func (c *Consensus) stepDown(e engine) error {
	i, ok := e.(*instance)
	if !ok || c.o.Stream == nil {
		return e.transferLeadership()
	}
	i.steppingDown.Add(1)
	defer i.steppingDown.Add(-1)
	for range maxStepDownAttempts {
		candidate, err := c.promoteForTransfer(i)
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

// promoteForTransfer promotes a caught-up non-voter if this node is the only voter. It returns nil if there is another
// voter or no candidate.
func (c *Consensus) promoteForTransfer(i *instance) (*server, error) {
	if slices.ContainsFunc(i.servers(), func(s server) bool { return s.voter && s.id != c.o.ID }) {
		return nil, nil
	}
	candidates := c.promotionCandidates(i)
	if len(candidates) == 0 || !i.isLeader() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.o.Timeouts.Write)
	defer cancel()
	candidate := i.firstCaughtUp(ctx, candidates)
	if candidate == nil {
		return nil, nil
	}
	if err := i.addServer(ctx, server{candidate.id, candidate.addr, true}); err != nil {
		return nil, fmt.Errorf("give a vote to %s: %w: %w", candidate.id, errOutcomeUnknown, err)
	}
	return candidate, nil
}

// startTransfer starts a leadership transfer. If to is nil, hashicorp/raft picks the voter.
func (i *instance) startTransfer(to *server) raft.Future {
	if to == nil {
		return i.raft.LeadershipTransfer()
	}
	return i.raft.LeadershipTransferToServer(raft.ServerID(to.id), raft.ServerAddress(to.addr))
}

// firstCaughtUp returns the first server to confirm that it has all committed entries, or nil on timeout. All writes
// will wait for the new leader's disk, so a slow one must not be picked.
func (i *instance) firstCaughtUp(ctx context.Context, voters []server) *server {
	ctx, cancel := context.WithTimeout(ctx, i.o.Timeouts.Lease)
	defer cancel()
	req := i.commitIndexRequest()
	if req == nil {
		return nil
	}
	caughtUp := make(chan *server, len(voters))
	for _, s := range voters {
		go func() {
			var resp raft.AppendEntriesResponse
			if i.sendEmptyAppend(s, req, &resp) == nil && resp.Success {
				caughtUp <- &s
			} else {
				caughtUp <- nil
			}
		}()
	}
	for range voters {
		select {
		case s := <-caughtUp:
			if s != nil {
				return s
			}
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}
