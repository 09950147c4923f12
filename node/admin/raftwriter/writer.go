// Package raftwriter commits the changes of the admin API through Raft. It catches up with the leader, proposes a change, explains a missing
// quorum, and finds the nodes that lack a change. A feature that writes declares the methods of Writer that it uses.
package raftwriter

import (
	"context"
	"errors"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// Writer writes for the features of one node. Its methods are safe for concurrent use, once the cluster is open.
type Writer struct {
	env     *admin.Env
	cluster clusterAPI
}

// clusterAPI is the part of cluster.Cluster that a Writer uses.
type clusterAPI interface {
	Capabilities(id string) capability.Set
	Config() *config.Cluster
	DataDir() string
	Link() *transport.Link
	NodeName(id string) string
	PairRecoveryAdvice() string
	Ping(ctx context.Context, id string) error
	Raft() *consensus.Consensus
	RunsCommittedConfig() bool
	SelfCapabilities() capability.Set
	SelfID() state.NodeID
	State() *state.State
}

// Observer is an admin.Feature that acts on each change that this node's Writer has committed, before the caller gets the result.
type Observer interface {
	// Committed gets a state from before the change with the log index. It returns a caveat for the caller, or "".
	Committed(o admin.WriteOptions, before *state.State, index uint64) (note string)
}

// New returns the Writer of a node.
func New(env *admin.Env, cluster clusterAPI) *Writer { return &Writer{env: env, cluster: cluster} }

// AppliedIndex returns the log index of the last change that this node has applied.
func (w *Writer) AppliedIndex() uint64 { return w.cluster.Raft().Status().Applied }

// Sync waits until this node has applied every write that any node acknowledged before the call. It returns the error of
// package consensus, for RaftError or WriteError.
func (w *Writer) Sync(ctx context.Context) error { return w.catchUp(ctx, admin.QuorumTimeout) }

// CatchUp is Sync for a read: it returns an Error.
func (w *Writer) CatchUp(ctx context.Context) error {
	return w.RaftError(ctx, w.Sync(ctx), "this node's state may be stale")
}

// CatchUpForWrite is Sync for a write: it returns the Error that a rejected write would get.
func (w *Writer) CatchUpForWrite(ctx context.Context) error { return w.WriteError(ctx, w.Sync(ctx)) }

// TryCatchUp waits briefly for this node to apply all acknowledged writes, and reports whether it has. It is for reads
// that must also work without a quorum.
func (w *Writer) TryCatchUp(ctx context.Context) bool { return w.cluster.Raft().TryCatchUp(ctx) }

func (w *Writer) catchUp(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := w.cluster.Raft().Read(ctx)
	return err
}

// AwaitLeader retries catching up with the Raft leader for up to wait, because a new cluster may still be forming.
func (w *Writer) AwaitLeader(ctx context.Context, wait time.Duration) error {
	for deadline := time.Now().Add(wait); ; {
		err := w.Sync(ctx)
		if !errors.As(err, new(*consensus.NoQuorumError)) || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}

// applyTimeout is how long AwaitApplied waits.
const applyTimeout = 5 * time.Second

// AwaitApplied waits until this node has applied the committed change with the given Raft log index.
func (w *Writer) AwaitApplied(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for w.AppliedIndex() < index {
		select {
		case <-ctx.Done():
			return admin.Errorf(admin.NotApplied, "the change was committed, but this node has not applied it yet")
		case <-poll.C:
		}
	}
	return nil
}

// WriteResult returns the result of an earlier write, if this node knows it.
func (w *Writer) WriteResult(requestID string) (admin.Result, bool) {
	var id state.RequestID
	if id.UnmarshalText([]byte(requestID)) != nil {
		return admin.Result{}, false
	}
	r, known := w.cluster.State().CachedResult(id)
	return admin.Result{Index: r.Index, RequestID: requestID}, known && r.Code == state.Accepted
}

// RecordRequest commits an empty change with a request ID, so that WriteResult knows it. It serves operations that are not one Raft
// command.
func (w *Writer) RecordRequest(ctx context.Context, requestID string) error {
	command := state.Command{Change: &state.Batch{}}
	if err := command.RequestID.UnmarshalText([]byte(requestID)); err != nil {
		return err
	}
	_, err := w.cluster.Raft().Propose(ctx, command)
	return err
}

// leaderTimeoutOf returns how long a write waits for a leader.
func leaderTimeoutOf(o admin.WriteOptions) time.Duration {
	if o.LeaderWaitTimeout < 0 {
		return admin.QuorumTimeout
	}
	return o.LeaderWaitTimeout
}

// Propose commits a change through Raft.
func (w *Writer) Propose(ctx context.Context, o admin.WriteOptions, command state.Command) (admin.Result, error) {
	return w.proposeWithin(ctx, admin.QuorumTimeout, o, command)
}

func (w *Writer) proposeWithin(ctx context.Context, timeout time.Duration, o admin.WriteOptions, command state.Command) (admin.Result, error) {
	command.Actor = o.Actor
	if err := command.RequestID.UnmarshalText([]byte(o.RequestID)); err != nil {
		return admin.Result{}, err
	}
	if w.cluster.Config() != nil {
		command.Actor += " on " + w.cluster.Config().Node
	}
	limit, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	before := w.cluster.State()
	r, err := w.cluster.Raft().ProposeWithLeaderTimeout(limit, command, leaderTimeoutOf(o))
	r, err = w.cluster.Raft().RetryIfLeaderStalled(ctx, command, r, err)
	if err != nil {
		return admin.Result{}, w.WriteError(ctx, err)
	}
	result := admin.Result{Index: r.Index, Note: notAppliedNote(w.cluster.SelfID(), w.cluster.Raft().Status(), command.Change, r.Index)}
	if others := w.env.OutOfSyncNodes(); len(others) > 0 {
		result.AddNote(admin.NotInEffectNote(others))
	}
	if r.Code != state.Accepted {
		return result, resultError(r)
	}
	for _, observer := range admin.FeaturesOf[Observer](w.env) {
		result.AddNote(observer.Committed(o, before, r.Index))
	}
	return result, nil
}

// notAppliedNote returns a caveat for Result.Note if the node self has not applied the committed change at a Raft log index.
// Otherwise it returns "".
func notAppliedNote(self state.NodeID, status consensus.Status, change state.Change, index uint64) string {
	removal, isRemoval := change.(*state.RemoveNode)
	switch {
	case isRemoval && removal.ID == self: // Raft is meant to stop here, and may do so before or after the response
		return ""
	case status.StopReason != "":
		return "the change was committed, but this node has not applied it because Raft is not running on it: " + status.StopReason
	case status.Applied < index:
		return "the change was committed, but this node has not applied it yet"
	}
	return ""
}

// resultError returns an error if the state machine rejected the command that produced r, and otherwise nil.
func resultError(r state.Result) error {
	switch r.Code {
	case state.Accepted:
		return nil
	case state.Invalid:
		return admin.Errorf(admin.BadParameter, "%s", r.Reason)
	case state.NotFound:
		return admin.Errorf(admin.ServerNotFound, "%s", r.Reason)
	case state.PreconditionFailed:
		return admin.Errorf(admin.PreconditionFailed, "%s", r.Reason)
	}
	return admin.Errorf(admin.Conflict, "%s", r.Reason)
}
