package raftwriter

import (
	"context"
	"errors"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// PlanAndPropose waits until this node has applied all acknowledged writes, then proposes the change that plan returns.
// A member that reaches a leader but cannot catch up still proposes the change, provided that plan succeeds on its possibly stale state.
// A request ID that was already applied returns its original result. plan may set other fields of command.
func (w *Writer) PlanAndPropose(
	ctx context.Context, o admin.WriteOptions, command *state.Command, plan func() (state.Change, error),
) (admin.Result, error) {
	_, err := plan()
	if admin.CodeOf(err) == admin.BadParameter {
		return admin.Result{}, err
	}
	if result, done := w.WriteResult(o.RequestID); done {
		return result, nil
	}
	began := time.Now()
	leaderDeadline := began.Add(min(leaderTimeoutOf(o), admin.QuorumTimeout))
	hasState := w.cluster.SelfCapabilities().Has(capability.Member) || w.isRaftStopped()
	mayUseStaleState := err == nil && hasState
	var catchUpErr error
	if mayUseStaleState {
		catchUpErr = w.catchUpBriefly(ctx)
	} else {
		catchUpErr = w.catchUp(ctx, max(time.Until(leaderDeadline), transport.RPCTimeout))
	}
	if catchUpErr != nil && mayUseStaleState { // the proposal must not wait for a leader with a plan that lacks the leader's changes
		if err := w.reachLeader(ctx, leaderDeadline); err != nil {
			return admin.Result{}, w.WriteError(ctx, err)
		}
		catchUpErr = w.catchUpWhileFollowing(ctx, leaderDeadline)
	}
	if result, done := w.WriteResult(o.RequestID); done {
		return result, nil
	}
	command.Change, err = plan()
	switch e, isAdminError := errors.AsType[*admin.Error](err); {
	case isAdminError && catchUpErr != nil:
		return admin.Result{}, w.RaftError(ctx, catchUpErr, "in this node's possibly stale state, "+e.Text)
	case err != nil:
		return admin.Result{}, err
	case catchUpErr == nil:
		return w.Propose(ctx, o, *command)
	case !mayUseStaleState:
		return admin.Result{}, w.WriteError(ctx, catchUpErr)
	}
	o.LeaderWaitTimeout = max(time.Until(leaderDeadline), 0)
	return w.proposeWithin(ctx, max(admin.QuorumTimeout-time.Since(began), minProposalTime), o, *command)
}

// minProposalTime allows for finding a node that reaches the leader.
const minProposalTime = 2 * time.Second

var errRaftStopped = errors.New("this node is not running Raft")

func (w *Writer) isRaftStopped() bool { return w.cluster.Raft().Status().StopReason != "" }

// catchUpBriefly waits as long as a healthy leader may need to respond.
func (w *Writer) catchUpBriefly(ctx context.Context) error {
	if w.isRaftStopped() {
		return errRaftStopped
	}
	return w.catchUp(ctx, transport.RPCTimeout)
}

func (w *Writer) reachLeader(ctx context.Context, deadline time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	return w.cluster.Raft().ReachLeader(ctx, time.Until(deadline))
}

// catchUpWhileFollowing tries to catch up once, and again while this node hears from a leader. It leaves time for a proposal.
func (w *Writer) catchUpWhileFollowing(ctx context.Context, deadline time.Time) error {
	for {
		err := w.catchUpBriefly(ctx)
		leader, _ := w.cluster.Raft().Leader()
		isLagging := errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil && leader != ""
		if !isLagging || time.Until(deadline) < 2*transport.RPCTimeout {
			return err
		}
	}
}
