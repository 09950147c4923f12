package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/statesync"
)

// WriteError is RaftError for a write.
func (env *Env) WriteError(ctx context.Context, err error) error {
	return env.RaftError(ctx, err, "the change was not accepted")
}

// RaftError converts a Raft error to an Error. If there is no quorum, the message names the unreachable voters and
// includes consequence, a phrase such as "the change was not accepted".
func (env *Env) RaftError(ctx context.Context, err error, consequence string) error {
	var quorumErr *consensus.NoQuorumError
	var refused *consensus.NodeRejectedError
	var unknown *consensus.OutcomeUnknownError
	var older *consensus.FeatureLevelError
	switch {
	case errors.As(err, &quorumErr):
		return env.noQuorumError(ctx, quorumErr, consequence)
	case errors.As(err, &refused):
		return &Error{Code: RejectedByCluster, Text: env.rejectionText(refused) + "; " + consequence}
	case errors.As(err, &unknown):
		return &Error{Code: OutcomeUnknown, Text: unknown.Error(), RequestID: unknown.Request.String()}
	case errors.As(err, &older):
		return Errorf(NodeVersionsTooOld, "%v", older)
	case errors.Is(err, context.DeadlineExceeded): // timed out waiting to apply a committed entry
		return &Error{
			Code: NoQuorum,
			Text: "timed out catching up with the Raft leader: this node lags behind or cannot reach it; retry, or use another node; " + consequence,
		}
	}
	return err
}

// noQuorumError names the unreachable voters, or explains why this node is not running Raft.
func (env *Env) noQuorumError(ctx context.Context, quorumErr *consensus.NoQuorumError, consequence string) *Error {
	missing := env.unreachableVoters(ctx, quorumErr.Unreachable)
	e := &Error{Code: NoQuorum, Unreachable: env.NodeNames(missing)}
	cause := fmt.Sprintf("no quorum: %v", quorumErr.Err)
	switch {
	case quorumErr.LocalRaftStopped:
		cause = fmt.Sprintf("Raft is not running on this node: %v", quorumErr.Err)
	case len(missing) > 0:
		cause = consensus.DescribeMissingVoters(len(missing), quorumErr.VoterCount, JoinNames(e.Unreachable))
	}
	if impaired := DescribeVotersWithoutStorage(env.Nodes()); impaired != "" {
		cause += "; " + impaired
	}
	e.Text = cause + "; " + consequence + "; client traffic is still served"
	if advice := env.Cluster.PairRecoveryAdvice(); advice != "" {
		e.Text += "; " + advice
	}
	return e
}

// rejectionText returns why the cluster rejects this node, and the fix.
func (env *Env) rejectionText(e *consensus.NodeRejectedError) string {
	conf := env.Cluster.Config()
	switch {
	case conf == nil:
		return e.Error()
	case e.Removed():
		return fmt.Sprintf("node %q was removed from the cluster, use another node; "+
			"to rejoin it as a new node, stop it, empty its data directory %q and start it", conf.Node, env.Cluster.DataDir())
	}
	return fmt.Sprintf("Raft is not running on node %q, use another node: %v", conf.Node, e.Err)
}

// unreachableVoters returns the voters that gossip reports as unreachable, plus those that fail a probe now, which
// gossip may not have detected yet.
func (env *Env) unreachableVoters(ctx context.Context, lost []state.NodeID) []state.NodeID {
	status := env.Raft().Status()
	if env.Cluster.Link() == nil || status.StopReason != "" {
		return lost
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.RPCTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(status.Voters), func(id state.NodeID) bool {
		return id == env.Cluster.SelfID() || slices.Contains(lost, id)
	})
	probes := cluster.QueryAll(others, func(id state.NodeID) ([]byte, error) {
		return env.Cluster.Call(ctx, string(id), statesync.RPCPing, nil)
	})
	out := slices.Clone(lost)
	for i, probe := range probes {
		if probe.Err != nil {
			out = append(out, others[i])
		}
	}
	return out
}
