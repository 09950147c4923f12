package raftwriter

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/transport"
)

// WriteError is RaftError for a write.
func (w *Writer) WriteError(ctx context.Context, err error) error {
	return w.RaftError(ctx, err, "the change was not accepted")
}

// RaftError converts a Raft error to an Error. If there is no quorum, the message names the unreachable voters and
// includes consequence, a phrase such as "the change was not accepted".
func (w *Writer) RaftError(ctx context.Context, err error, consequence string) error {
	var quorumErr *consensus.NoQuorumError
	var refused *consensus.NodeRejectedError
	var unknown *consensus.OutcomeUnknownError
	var older *consensus.FeatureLevelError
	switch {
	case errors.As(err, &quorumErr):
		return w.noQuorumError(ctx, quorumErr, consequence)
	case errors.As(err, &refused):
		return &admin.Error{Code: admin.RejectedByCluster, Text: w.rejectionText(refused) + "; " + consequence}
	case errors.As(err, &unknown):
		return &admin.Error{Code: admin.OutcomeUnknown, Text: unknown.Error(), RequestID: unknown.Request.String()}
	case errors.As(err, &older):
		return admin.Errorf(admin.NodeVersionsTooOld, "%v", older)
	case errors.Is(err, context.DeadlineExceeded): // timed out waiting to apply a committed entry
		return &admin.Error{
			Code: admin.NoQuorum,
			Text: "timed out catching up with the Raft leader: this node lags behind or cannot reach it; retry, or use another node; " + consequence,
		}
	}
	return err
}

// noQuorumError names the unreachable voters, or explains why this node is not running Raft.
func (w *Writer) noQuorumError(ctx context.Context, quorumErr *consensus.NoQuorumError, consequence string) *admin.Error {
	missing := w.unreachableVoters(ctx, quorumErr.Unreachable)
	e := &admin.Error{Code: admin.NoQuorum, Unreachable: admin.NodeNames(missing, w.cluster.NodeName)}
	cause := fmt.Sprintf("no quorum: %v", quorumErr.Err)
	switch {
	case quorumErr.LocalRaftStopped:
		cause = fmt.Sprintf("Raft is not running on this node: %v", quorumErr.Err)
	case len(missing) > 0:
		cause = consensus.DescribeMissingVoters(len(missing), quorumErr.VoterCount, admin.JoinNames(e.Unreachable))
	}
	if impaired := admin.DescribeVotersWithoutStorage(w.env.Nodes()); impaired != "" {
		cause += "; " + impaired
	}
	e.Text = cause + "; " + consequence + "; client traffic is still served"
	if advice := w.cluster.PairRecoveryAdvice(); advice != "" {
		e.Text += "; " + advice
	}
	return e
}

// rejectionText returns why the cluster rejects this node, and the fix.
func (w *Writer) rejectionText(e *consensus.NodeRejectedError) string {
	conf := w.cluster.Config()
	switch {
	case conf == nil:
		return e.Error()
	case e.Removed():
		return fmt.Sprintf("node %q was removed from the cluster, use another node; "+
			"to rejoin it as a new node, stop it, empty its data directory %q and start it", conf.Node, w.cluster.DataDir())
	}
	return fmt.Sprintf("Raft is not running on node %q, use another node: %v", conf.Node, e.Err)
}

// unreachableVoters returns the voters that gossip reports as unreachable, plus those that fail a probe now, which
// gossip may not have detected yet.
func (w *Writer) unreachableVoters(ctx context.Context, lost []state.NodeID) []state.NodeID {
	status := w.cluster.Raft().Status()
	if w.cluster.Link() == nil || status.StopReason != "" {
		return lost
	}
	ctx, cancel := context.WithTimeout(ctx, transport.RPCTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(status.Voters), func(id state.NodeID) bool {
		return id == w.cluster.SelfID() || slices.Contains(lost, id)
	})
	probes := transport.QueryAll(others, func(id state.NodeID) (any, error) {
		return nil, w.cluster.Ping(ctx, string(id))
	})
	out := slices.Clone(lost)
	for i, probe := range probes {
		if probe.Err != nil {
			out = append(out, others[i])
		}
	}
	return out
}
