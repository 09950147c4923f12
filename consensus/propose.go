package consensus

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/retry"
)

// NotDeliveredError means that a request certainly was not handled, and will not be.
type NotDeliveredError struct {
	Err       error
	Connected bool // a process accepted the connection
}

// Error returns the message of the underlying error.
func (e *NotDeliveredError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *NotDeliveredError) Unwrap() error { return e.Err }

// NoQuorumError means that there is no leader, so nothing was changed. The request can be retried.
type NoQuorumError struct {
	VoterCount  int            // total number of voters
	Unreachable []state.NodeID // the voters that gossip does not consider alive
	Err         error          // why this node is not running Raft or knows no leader
	// LocalRaftStopped is set if Raft is not running on this node and no other node handled the request for it.
	LocalRaftStopped bool
}

// Error returns a message that names the missing voters.
func (e *NoQuorumError) Error() string {
	if len(e.Unreachable) == 0 {
		return fmt.Sprintf("no quorum: %v; the change was not accepted", e.Err)
	}
	var names []string
	for _, id := range e.Unreachable {
		names = append(names, string(id))
	}
	return DescribeMissingVoters(len(e.Unreachable), e.VoterCount, strings.Join(names, ", ")) + "; the change was not accepted"
}

// DescribeMissingVoters returns the error text for a change that failed while the named Raft voters were unreachable.
// If they are only a minority, the text gives an unreachable leader as the cause instead of a lost quorum.
func DescribeMissingVoters(missing, voters int, names string) string {
	if 2*missing < voters {
		return fmt.Sprintf("the leader is unreachable: %s does not respond, but the other voters have a quorum; retry in a few seconds, "+
			"and if this persists, check that this node can reach the leader's cluster port", names)
	}
	return fmt.Sprintf("no quorum: %d of %d voters are unreachable (%s)", missing, voters, names)
}

// Unwrap returns the underlying error.
func (e *NoQuorumError) Unwrap() error { return e.Err }

// NodeRejectedError means that the cluster rejects this node, so nothing was changed. The request can be sent to another
// node; this one needs an operator's attention.
type NodeRejectedError struct{ Err error }

// Error returns the message of the underlying error.
func (e *NodeRejectedError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *NodeRejectedError) Unwrap() error { return e.Err }

// Removed reports whether the cluster rejects this node because it was permanently removed.
func (e *NodeRejectedError) Removed() bool { return errors.Is(e.Err, errNodeRemoved) }

// OutcomeUnknownError means that a command may have committed, or may still commit. Proposing it again with the same
// request ID applies it at most once, and State.Result returns its outcome.
type OutcomeUnknownError struct {
	Request state.RequestID
	Err     error
}

// Error returns a message that includes the request ID.
func (e *OutcomeUnknownError) Error() string {
	return fmt.Sprintf("outcome of request %s is unknown: %v", e.Request, e.Err)
}

// Unwrap returns the cause.
func (e *OutcomeUnknownError) Unwrap() error { return e.Err }

// NewRequestID returns a random request ID.
func NewRequestID() (r state.RequestID) {
	_, _ = rand.Read(r[:]) // rand.Read never returns an error
	return r
}

// Propose commits a command. It can be called on any node, and waits until this node has applied the command and
// Options.OnStateChange has returned. A command without a request ID gets one, so that it is applied once even if the leader
// changes. A rejected command is reported in the Result. The error is a *NoQuorumError, *NodeRejectedError,
// *OutcomeUnknownError, *FeatureLevelError or an encoding error.
func (c *Consensus) Propose(ctx context.Context, cmd state.Command) (state.Result, error) {
	result, err := c.ProposeWithLeaderTimeout(ctx, cmd, c.opts.Timeouts.Write)
	return c.RetryIfLeaderStalled(ctx, cmd, result, err)
}

// RetryIfLeaderStalled takes the result of proposing cmd. If the proposal has timed out on a leader that still responds, it proposes
// cmd once more. The leader's disk may hang, and Raft stops there only after about as long as a write waits.
func (c *Consensus) RetryIfLeaderStalled(ctx context.Context, cmd state.Command, result state.Result, err error) (state.Result, error) {
	unknown, ok := errors.AsType[*OutcomeUnknownError](err)
	if !ok || ctx.Err() != nil || !c.passedLastFollowCheck() {
		return result, err
	}
	cmd.RequestID = unknown.Request
	if result, retryErr := c.ProposeWithLeaderTimeout(ctx, cmd, c.opts.Timeouts.Write); retryErr == nil {
		return result, nil
	}
	return result, err // the first attempt may still commit, whatever became of the second
}

// ProposeWithLeaderTimeout is like Propose but waits at most leaderTimeout for a leader. With 0 it does not wait.
func (c *Consensus) ProposeWithLeaderTimeout(ctx context.Context, cmd state.Command, leaderTimeout time.Duration) (state.Result, error) {
	if cmd.RequestID == (state.RequestID{}) {
		cmd.RequestID = NewRequestID()
	}
	entry, err := c.opts.codec.Encode(&cmd)
	if err == nil {
		err = c.checkCommandFeatureLevel(cmd)
	}
	if err != nil {
		return state.Result{}, err
	}
	r, err := c.callLeader(ctx, rpcRequest{
		Kind:       rpcPropose,
		Entry:      entry,
		Note:       cmd.Note.Encode(),
		IfRevision: cmd.IfRevision,
		IfKeyval:   cmd.IfKeyval,
	}, leaderTimeout)
	switch {
	case errors.Is(err, errOutcomeUnknown):
		return state.Result{}, &OutcomeUnknownError{cmd.RequestID, err}
	case err != nil:
		return state.Result{}, err
	case r.Result == nil:
		return state.Result{}, &OutcomeUnknownError{cmd.RequestID, errors.New("the leader's response contains no result")}
	}
	if e, _ := c.engine(); e == nil {
		return *r.Result, nil // another node committed the command; Raft is stopped on this node, so do not wait for it to be applied here
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeouts.Write)
	defer cancel()
	// The command is already committed, so it succeeds even if this node does not apply it in time.
	_ = c.waitLeaderIndex(ctx, r.Result.Index)
	return *r.Result, nil
}

// Read performs a linearizable read: the state includes every write that any node acknowledged before the call. The
// error is a *NoQuorumError, a *NodeRejectedError or ctx.Err().
func (c *Consensus) Read(ctx context.Context) (*state.State, error) {
	r, err := c.callLeader(ctx, rpcRequest{Kind: rpcReadIndex}, c.opts.Timeouts.Write)
	if err != nil {
		return nil, err
	}
	if err := c.waitLeaderIndex(ctx, r.Index); err != nil {
		return nil, err
	}
	return c.State(), nil
}

// ReachLeader waits up to leaderTimeout until a leader responds, on any way that a proposal could take. The error is a *NoQuorumError
// or a *NodeRejectedError.
func (c *Consensus) ReachLeader(ctx context.Context, leaderTimeout time.Duration) error {
	_, err := c.callLeader(ctx, rpcRequest{Kind: rpcAppliedIndex}, leaderTimeout)
	return err
}

// TryCatchUp is like Read, for callers that can fall back to the local state. It reports whether this node has caught up.
// It waits long enough for an election, but returns immediately if there is no leader and no election is likely to
// succeed.
func (c *Consensus) TryCatchUp(ctx context.Context) bool {
	if s := c.Status(); s.Leader == "" && (!s.HasQuorum() || c.appliedState.lastCatchUpTimedOut.Load()) {
		return false
	}
	limit, cancel := context.WithTimeout(ctx, tryCatchUpTimeout)
	defer cancel()
	_, err := c.Read(limit)
	c.appliedState.lastCatchUpTimedOut.Store(err != nil && ctx.Err() == nil)
	return err == nil
}

const tryCatchUpTimeout = 2 * time.Second

// Bounds of callLeader's exponential backoff between retries. The delay grows while the leader does not change, so that
// retries do not hinder an election.
const (
	minRetryDelay = 2 * time.Millisecond
	maxRetryDelay = 320 * time.Millisecond
)

var errLeaderSilent = errors.New("the leader did not respond in time")

// callLeader sends m to the leader and retries while there is none, for up to leaderTimeout. The whole call is limited
// by the write timeout.
func (c *Consensus) callLeader(ctx context.Context, m rpcRequest, leaderTimeout time.Duration) (rpcResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeouts.Write)
	defer cancel()
	began := time.Now()
	var unknownErr error
	triedOthers := false
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for delay := backoff.Min; ; delay = backoff.Next(delay) {
		changed := c.engineOrLeaderChanged.wait()
		r, err := c.callLeaderOnce(ctx, m)
		// Still no leader after an election's duration: another node may know one, so forward through it.
		if errors.Is(err, errNoLeader) && !triedOthers && (time.Since(began) > 2*c.opts.Timeouts.Heartbeat || c.hasJustForwarded()) {
			triedOthers = true
			r, err = c.forwardViaOtherNodes(ctx, m, err, c.addrsOfNodesKnowingLeader)
			if err == nil {
				c.lastForwarded.Store(new(time.Now()))
			}
		}
		var refused *NodeRejectedError
		switch {
		case err == nil:
			return r, nil
		case errors.As(err, &refused):
			return rpcResponse{}, refused
		case errors.Is(err, errOutcomeUnknown):
			unknownErr = err
		case !errors.Is(err, errNoLeader):
			return r, err
		}
		if ctx.Err() != nil || time.Since(began) >= leaderTimeout || !c.waitForLeaderChange(ctx, changed, delay) {
			if unknownErr != nil && m.Kind == rpcPropose {
				return rpcResponse{}, unknownErr
			}
			if errors.Is(err, errOutcomeUnknown) { // only a proposal has an outcome
				err = errLeaderSilent
			}
			return rpcResponse{}, c.noQuorumError(err)
		}
	}
}

// hasJustForwarded reports whether a call has recently reached the leader only through another node.
func (c *Consensus) hasJustForwarded() bool {
	at := c.lastForwarded.Load()
	return at != nil && time.Since(*at) < 2*c.opts.Timeouts.Heartbeat
}

// waitForLeaderChange waits for a possible leader change, or for delay. It returns false if ctx is done or c is closed.
func (c *Consensus) waitForLeaderChange(ctx context.Context, changed <-chan struct{}, delay time.Duration) bool {
	select {
	case <-changed:
	case <-time.After(delay):
	case <-c.ctx.Done():
		return false
	case <-ctx.Done():
		return false
	}
	return true
}

// callLeaderOnce sends m to the leader once, through a relay if the leader is unreachable. It returns errNoLeader if
// nothing was done, errOutcomeUnknown, or a rejection.
func (c *Consensus) callLeaderOnce(ctx context.Context, m rpcRequest) (rpcResponse, error) {
	e, why := c.engine()
	if e == nil {
		if m.Kind == rpcReadIndex && c.hasLatestStateWhileStopped(why) {
			return rpcResponse{Index: c.State().Index()}, nil
		}
		return c.forwardViaOtherNodes(ctx, m, why, c.aliveAddrs)
	}
	id, _ := e.leader()
	switch {
	case c.HasSupersededState():
		return rpcResponse{}, fmt.Errorf("%w: %w", errNoLeader, errSupersededState)
	case id == c.opts.ID:
		return c.handleAsLeader(ctx, e, m)
	case id == "":
		return rpcResponse{}, errNoLeader
	case m.Hops >= maxForwardHops:
		return rpcResponse{}, fmt.Errorf("%w: the request was forwarded between nodes too many times", errNoLeader)
	}
	ctx, cancel := c.cancelOnLeaderChange(ctx, e, id)
	defer cancel()
	_, addr := c.Leader()
	m.Hops++
	r, err := c.callNode(ctx, addr, m)
	if errors.Is(err, errNoLeader) && m.Hops == 1 && r.Code == codeOK { // the leader did not respond, so ask another voter to relay the request
		if relayed, relayErr := c.relayToLeader(ctx, e, id, m); !errors.Is(relayErr, errNoLeader) {
			return relayed, relayErr
		}
	}
	return r, err
}

// forwardViaOtherNodes sends m through another node when this node is not running Raft or the leader cannot reach it. The
// cluster may still have a quorum, for example if only this node's disk is full. Reads are not forwarded, because the
// local state would not catch up.
func (c *Consensus) forwardViaOtherNodes(ctx context.Context, m rpcRequest, why error, listAddrs func(context.Context) []string) (r rpcResponse, err error) {
	if isPermanentError(why) {
		return rpcResponse{}, fmt.Errorf("%w: %w", errNoLeader, &NodeRejectedError{why})
	}
	err = fmt.Errorf("%w: %w", errNoLeader, why)
	if m.Kind == rpcReadIndex || m.Hops > 0 || c.opts.isStandalone() || c.ctx.Err() != nil {
		return rpcResponse{}, err
	}
	m.Hops++
	for _, addr := range listAddrs(ctx) {
		if c.HasSupersededState() { // listAddrs may just have found that out
			break
		}
		if r, callErr := c.callNode(ctx, addr, m); !errors.Is(callErr, errNoLeader) {
			return r, callErr
		}
	}
	return rpcResponse{}, err
}

// aliveAddrs returns the addresses of the other nodes that gossip considers alive.
func (c *Consensus) aliveAddrs(context.Context) (addrs []string) {
	for id := range c.opts.AliveNodeAppliedIndexes() {
		if n, known := c.State().Node(id); known && id != c.opts.ID && !c.IsInOtherEpoch(id) {
			addrs = append(addrs, c.resolveAddr(id, n.Addr))
		}
	}
	return addrs
}

// addrsOfNodesKnowingLeader returns the addresses of the other nodes that respond and know a leader.
func (c *Consensus) addrsOfNodesKnowingLeader(ctx context.Context) (addrs []string) {
	for _, h := range c.collectHellos(ctx) {
		if h.Leader != "" {
			addrs = append(addrs, h.Addr)
		}
	}
	return addrs
}

// relayToLeader asks another voter to forward m to a leader that this node cannot reach.
func (c *Consensus) relayToLeader(ctx context.Context, e commitEngine, leader state.NodeID, m rpcRequest) (r rpcResponse, err error) {
	err = errNoLeader
	alive := c.opts.AliveNodeAppliedIndexes()
	for _, s := range e.servers() {
		if _, ok := alive[s.id]; !ok || !s.voter || s.id == leader || s.id == c.opts.ID {
			continue
		}
		r, err = c.callNode(ctx, c.resolveAddr(s.id, s.addr), m)
		if !errors.Is(err, errNoLeader) {
			return r, err
		}
	}
	return r, err
}

// cancelOnLeaderChange returns a context that is canceled when a node other than id becomes the leader, since a dead
// leader may never respond.
func (c *Consensus) cancelOnLeaderChange(ctx context.Context, e commitEngine, id state.NodeID) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer c.opts.Tasks.Recover("Raft request")
		for {
			changed := c.engineOrLeaderChanged.wait()
			if now, _ := e.leader(); now != id && now != "" {
				cancel()
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

// handleAsLeader executes m on the leader.
func (c *Consensus) handleAsLeader(ctx context.Context, e commitEngine, m rpcRequest) (r rpcResponse, err error) {
	switch m.Kind {
	case rpcPropose:
		i, ok := e.(*raftInstance)
		if ok {
			err = i.checkEntryFeatureLevel(m.Entry)
			if errors.As(err, new(*FeatureLevelError)) {
				c.awaitNodeRegistrations(ctx, i)
				err = i.checkEntryFeatureLevel(m.Entry)
			}
		}
		if err != nil {
			return r, err
		}
		if ok {
			r.Result = c.precheckJoinOrRemoval(ctx, i, m.Entry)
			if r.Result != nil {
				return r, nil
			}
		}
		var result state.Result
		result, err = c.proposeIfConditionHolds(ctx, e, &m)
		if err == nil && c.HasSupersededState() {
			return r, fmt.Errorf("%w: %w", errOutcomeUnknown, errSupersededState)
		}
		r.Result = &result
		if ok && err == nil && !c.opts.isStandalone() {
			i.notifyCommit(i.followersAwaiting(m.Entry))
		}
	case rpcReadIndex:
		r.Index, err = e.readIndex(ctx)
	case rpcAppliedIndex:
		r.Index = c.appliedState.lastPublishedIndex()
	case rpcTransferLeadership:
		if m.Node == c.opts.ID || m.Node == "" { // m.Node is the leader that should step down; if it is another node, leadership has already moved
			err = c.stepDown(e)
		}
	case rpcReplaceVoter:
		if i, ok := e.(*raftInstance); ok {
			c.replaceLeavingVoter(ctx, i, m.Node)
		}
	case rpcReadmit:
		err = c.readmitNodeWithLostLog(ctx, e, m.Node)
	default:
		err = fmt.Errorf("unknown consensus RPC %q", m.Kind)
	}
	return r, err
}

// proposeIfConditionHolds proposes the command in m if its precondition (IfRevision or IfKeyval), if any, holds. A
// command with a precondition runs exclusively, so that no write comes between the check and the commit.
func (c *Consensus) proposeIfConditionHolds(ctx context.Context, e commitEngine, m *rpcRequest) (state.Result, error) {
	if m.IfRevision == nil && m.IfKeyval == nil {
		c.proposeMu.RLock()
		defer c.proposeMu.RUnlock()
		return e.propose(ctx, m.Entry, m.Note)
	}
	c.proposeMu.Lock()
	defer c.proposeMu.Unlock()
	if i, ok := e.(*raftInstance); ok { // first apply pending entries whose proposers have timed out, so that the condition sees them
		if err := i.futures.wait(ctx, i.raft.Barrier(c.opts.Timeouts.Write).Error); err != nil {
			return state.Result{}, fmt.Errorf("%w: %w", errNoLeader, err)
		}
	}
	cmd, err := c.opts.decodeCommand(m.Entry)
	if err != nil {
		return state.Result{}, err
	}
	s := c.State()
	switch _, isRetry := s.CachedResult(cmd.RequestID); {
	case isRetry: // skip the precondition for a retry of an applied command, because its own first attempt may have invalidated it
	case m.IfRevision != nil && !m.IfRevision.IsCurrent(s):
		return state.Result{Code: state.PreconditionFailed, Reason: fmt.Sprintf("upstream %q was modified since it was read", m.IfRevision.Upstream)}, nil
	case m.IfKeyval != nil && !m.IfKeyval.IsSatisfied(s):
		return state.Result{Code: state.PreconditionFailed, Reason: fmt.Sprintf("key %q was modified since it was read", m.IfKeyval.Key)}, nil
	}
	return e.propose(ctx, m.Entry, m.Note)
}

// callNode sends m to the node at addr and converts response codes into errors.
func (c *Consensus) callNode(ctx context.Context, addr string, m rpcRequest) (rpcResponse, error) {
	r, err := sendRequest(ctx, c.opts.SendRPC, addr, m)
	c.forecast.record(r.Size)
	c.observeEpoch(r.Hello)
	return r, err
}

// sendRequest is callNode with send in place of Options.SendRPC.
func sendRequest(ctx context.Context, send func(context.Context, string, []byte) ([]byte, error), addr string, m rpcRequest) (r rpcResponse, err error) {
	body, err := json.Marshal(m)
	if err != nil {
		return r, err
	}
	respBody, err := send(ctx, addr, body)
	switch {
	case errors.As(err, new(*NotDeliveredError)):
		return r, fmt.Errorf("%w: %w", errNoLeader, err)
	case err != nil:
		return r, fmt.Errorf("%w: %w", errOutcomeUnknown, err)
	}
	if err := json.Unmarshal(respBody, &r); err != nil {
		return r, fmt.Errorf("%w: decode response from %s: %w", errOutcomeUnknown, addr, err)
	}
	switch r.Code {
	case codeOK:
		return r, nil
	case codeNoLeader:
		return r, fmt.Errorf("%w: %s: %s", errNoLeader, addr, r.Message)
	case codeOutdatedNodes:
		return r, cmp.Or(r.LevelError, &FeatureLevelError{})
	case codeRefused:
		return r, errors.New(r.Message)
	}
	return r, fmt.Errorf("%w: %s: %s", errOutcomeUnknown, addr, r.Message)
}

// noQuorumError returns an error that lists the missing voters, or says why this node is rejected.
func (c *Consensus) noQuorumError(why error) error {
	e := &NoQuorumError{Err: why}
	if engine, reason := c.engine(); engine == nil {
		e.Err = reason
		e.LocalRaftStopped = true
	}
	s := c.Status()
	if err := c.joinRejection(); err != nil {
		return &NodeRejectedError{err}
	}
	e.VoterCount = len(s.Voters)
	e.Unreachable = s.Unreachable
	return e
}
