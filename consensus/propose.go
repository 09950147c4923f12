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
)

// NotDeliveredError means that a request certainly was not handled, and will not be.
type NotDeliveredError struct{ Err error }

// Error returns the message of the cause.
func (e *NotDeliveredError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *NotDeliveredError) Unwrap() error { return e.Err }

// NoQuorumError means that there is no leader, so nothing was changed. The request can be retried.
type NoQuorumError struct {
	Voters  int      // total number of voters
	Missing []NodeID // the voters that gossip does not consider alive
	Why     error    // why this node is not running Raft or knows no leader
	// Interrupted is set if Raft is not running on this node and no other node handled the request for it.
	Interrupted bool
}

// Error returns a message that names the missing voters.
func (e *NoQuorumError) Error() string {
	if len(e.Missing) == 0 {
		return fmt.Sprintf("no quorum: %v; the change was not accepted", e.Why)
	}
	var names []string
	for _, id := range e.Missing {
		names = append(names, string(id))
	}
	return DescribeMissingVoters(len(e.Missing), e.Voters, strings.Join(names, ", ")) + "; the change was not accepted"
}

// DescribeMissingVoters explains why a change failed while the named voters are unreachable. If they are a minority, a
// quorum exists and the message blames the unreachable leader.
func DescribeMissingVoters(missing, voters int, names string) string {
	if 2*missing < voters {
		return fmt.Sprintf("the leader cannot be reached: %s does not answer this node, and the other voters are a quorum; if that lasts, "+
			"its cluster port is closed to this node, else another leads in a few seconds", names)
	}
	return fmt.Sprintf("no quorum: %d of %d voters cannot be reached (%s)", missing, voters, names)
}

// Unwrap returns the reason.
func (e *NoQuorumError) Unwrap() error { return e.Why }

// RefusedError means that the cluster rejects this node, so nothing was changed. The request can be sent to another
// node; this one needs an operator's attention.
type RefusedError struct{ Why error }

// Error returns the message of the reason.
func (e *RefusedError) Error() string { return e.Why.Error() }

// Unwrap returns the reason.
func (e *RefusedError) Unwrap() error { return e.Why }

// Removed reports whether the reason is that the node was removed.
func (e *RefusedError) Removed() bool { return errors.Is(e.Why, errRemoved) }

// OutcomeUnknownError means that a command may have committed, or may still commit. Proposing it again with the same
// request ID applies it at most once, and State.Result returns its outcome.
type OutcomeUnknownError struct {
	Request RequestID
	Err     error
}

// Error returns a message that includes the request ID.
func (e *OutcomeUnknownError) Error() string {
	return fmt.Sprintf("outcome of request %s is unknown: %v", e.Request, e.Err)
}

// Unwrap returns the cause.
func (e *OutcomeUnknownError) Unwrap() error { return e.Err }

// NewRequestID returns a random request ID.
func NewRequestID() (r RequestID) {
	_, _ = rand.Read(r[:]) // crashes the process instead of failing
	return r
}

// Propose commits a command. It can be called on any node, and waits until this node has applied the command and
// Options.OnState has returned. A command without a request ID gets one, so that it is applied once even if the leader
// changes.
//
// A rejected command is reported in the Result. The error is a *NoQuorumError, *RefusedError, *OutcomeUnknownError,
// *LevelError or an encoding error.
func (c *Consensus) Propose(ctx context.Context, cmd Command) (Result, error) {
	return c.ProposeWithin(ctx, cmd, c.o.Timeouts.Write)
}

// ProposeWithin is like Propose but waits at most leaderTimeout for a leader. With 0 it does not wait.
func (c *Consensus) ProposeWithin(ctx context.Context, cmd Command, leaderTimeout time.Duration) (Result, error) {
	if cmd.Request == (RequestID{}) {
		cmd.Request = NewRequestID()
	}
	entry, err := c.o.kinds.encode(&cmd)
	if err == nil {
		err = c.checkCommandLevel(cmd)
	}
	if err != nil {
		return Result{}, err
	}
	r, err := c.callLeader(ctx, rpcRequest{Kind: rpcPropose, Entry: entry, Note: cmd.Note.encode(), If: cmd.IfRevision, IfPair: cmd.IfKeyval}, leaderTimeout)
	switch {
	case errors.Is(err, errOutcomeUnknown):
		return Result{}, &OutcomeUnknownError{cmd.Request, err}
	case err != nil:
		return Result{}, err
	case r.Result == nil:
		return Result{}, &OutcomeUnknownError{cmd.Request, errors.New("the leader's answer says nothing")}
	}
	if e, _ := c.engine(); e == nil {
		return *r.Result, nil // committed through another node; this one is not applying the log
	}
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeouts.Write)
	defer cancel()
	// The command is committed, so local lag is not a failure.
	_ = c.WaitIndex(ctx, r.Result.Index)
	return *r.Result, nil
}

// Read performs a linearizable read: the state includes every write that any node acknowledged before the call. The
// error is a *NoQuorumError, a *RefusedError or ctx.Err().
func (c *Consensus) Read(ctx context.Context) (*State, error) {
	r, err := c.callLeader(ctx, rpcRequest{Kind: rpcRead}, c.o.Timeouts.Write)
	if err != nil {
		return nil, err
	}
	if err := c.WaitIndex(ctx, r.Index); err != nil {
		return nil, err
	}
	return c.State(), nil
}

// TryRead is Read for callers that fall back to the local state, and reports whether this node has caught up. It waits
// long enough for an election, but not at all if there is no leader and none is to be expected.
func (c *Consensus) TryRead(ctx context.Context) bool {
	if s := c.Status(); s.Leader == "" && (!s.HasQuorum() || c.applied.readFailed.Load()) {
		return false
	}
	limit, cancel := context.WithTimeout(ctx, tryReadTimeout)
	defer cancel()
	_, err := c.Read(limit)
	c.applied.readFailed.Store(err != nil && ctx.Err() == nil)
	return err == nil
}

const tryReadTimeout = 2 * time.Second

// callLeader backs off exponentially while the leader does not change, so that retries do not hinder an election.
const (
	minRetryDelay = 2 * time.Millisecond
	maxRetryDelay = 320 * time.Millisecond
)

// callLeader sends m to the leader and retries while there is none, for up to leaderTimeout. The whole call is limited
// by the write timeout.
func (c *Consensus) callLeader(ctx context.Context, m rpcRequest, leaderTimeout time.Duration) (rpcResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeouts.Write)
	defer cancel()
	began, unknownErr, triedOthers := time.Now(), error(nil), false
	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		changed := c.changed.wait()
		r, err := c.callLeaderOnce(ctx, m)
		if errors.Is(err, errNoLeader) && !triedOthers && time.Since(began) > 2*c.o.Timeouts.Heartbeat { // longer than any election
			triedOthers = true
			r, err = c.forwardToOthers(ctx, m, err, c.addrsWithLeader)
		}
		var refused *RefusedError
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
		if ctx.Err() != nil || time.Since(began) >= leaderTimeout || !c.waitForChange(ctx, changed, delay) {
			if unknownErr != nil && m.Kind == rpcPropose {
				return rpcResponse{}, unknownErr
			}
			return rpcResponse{}, c.noQuorumError(err)
		}
	}
}

// waitForChange waits for a possible leader change, or for delay. It returns false if ctx is done or c is closed.
func (c *Consensus) waitForChange(ctx context.Context, changed <-chan struct{}, delay time.Duration) bool {
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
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
		return c.forwardToOthers(ctx, m, why, c.aliveAddrs)
	}
	id, _ := e.leader()
	switch {
	case id == c.o.ID:
		return c.handleAsLeader(ctx, e, m)
	case id == "":
		return rpcResponse{}, errNoLeader
	case m.Hops >= maxHops:
		return rpcResponse{}, fmt.Errorf("%w: nobody passes on what was passed on twice", errNoLeader)
	}
	ctx, cancel := c.withLeaderContext(ctx, e, id)
	defer cancel()
	_, addr := c.Leader()
	m.Hops++
	r, err := c.call(ctx, addr, m)
	if errors.Is(err, errNoLeader) && m.Hops == 1 && r.Code == codeOK { // the leader is unreachable
		if relayed, relayErr := c.relay(ctx, e, id, m); !errors.Is(relayErr, errNoLeader) {
			return relayed, relayErr
		}
	}
	return r, err
}

// forwardToOthers sends m through another node when this node is not running Raft or the leader cannot reach it. The
// cluster may still have a quorum, for example if only this node's disk is full. Reads are not forwarded, because the
// local state would not catch up.
func (c *Consensus) forwardToOthers(ctx context.Context, m rpcRequest, why error, listAddrs func(context.Context) []string) (r rpcResponse, err error) {
	if isPermanent(why) {
		return rpcResponse{}, fmt.Errorf("%w: %w", errNoLeader, &RefusedError{why})
	}
	err = fmt.Errorf("%w: %w", errNoLeader, why)
	if m.Kind == rpcRead || m.Hops > 0 || c.o.Stream == nil || c.ctx.Err() != nil {
		return rpcResponse{}, err
	}
	m.Hops++
	for _, addr := range listAddrs(ctx) {
		if r, callErr := c.call(ctx, addr, m); callErr == nil || !errors.Is(callErr, errNoLeader) {
			return r, callErr
		}
	}
	return rpcResponse{}, err
}

// aliveAddrs returns the addresses of the other nodes that gossip considers alive.
func (c *Consensus) aliveAddrs(context.Context) (addrs []string) {
	for id := range c.o.AliveNodes() {
		if n, known := c.State().Node(id); known && id != c.o.ID {
			addrs = append(addrs, c.resolveAddr(id, n.Addr))
		}
	}
	return addrs
}

// addrsWithLeader returns the addresses of the other nodes that respond and know a leader.
func (c *Consensus) addrsWithLeader(ctx context.Context) (addrs []string) {
	for _, h := range c.collectHellos(ctx) {
		if h.Leader != "" {
			addrs = append(addrs, h.Addr)
		}
	}
	return addrs
}

// relay asks another voter to forward m to a leader that this node cannot reach.
func (c *Consensus) relay(ctx context.Context, e engine, leader NodeID, m rpcRequest) (r rpcResponse, err error) {
	err = errNoLeader
	alive := c.o.AliveNodes()
	for _, s := range e.servers() {
		if _, ok := alive[s.id]; !ok || !s.voter || s.id == leader || s.id == c.o.ID {
			continue
		}
		if r, err = c.call(ctx, c.resolveAddr(s.id, s.addr), m); err == nil || !errors.Is(err, errNoLeader) {
			return r, err
		}
	}
	return r, err
}

// withLeaderContext returns a context that is canceled when a node other than id becomes the leader, since a dead
// leader may never respond.
func (c *Consensus) withLeaderContext(ctx context.Context, e engine, id NodeID) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		for {
			changed := c.changed.wait()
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
func (c *Consensus) handleAsLeader(ctx context.Context, e engine, m rpcRequest) (r rpcResponse, err error) {
	switch m.Kind {
	case rpcPropose:
		i, ok := e.(*instance)
		if ok {
			if err = i.checkEntry(m.Entry); errors.As(err, new(*LevelError)) {
				c.awaitRegistrations(ctx, i)
				err = i.checkEntry(m.Entry)
			}
		}
		if err != nil {
			return r, err
		}
		if ok {
			if r.Result = c.precheck(ctx, i, m.Entry); r.Result != nil {
				return r, nil
			}
		}
		var result Result
		result, err = c.proposeIfCurrent(ctx, e, &m)
		r.Result = &result
		if ok && err == nil && c.o.Stream != nil {
			i.notifyCommit()
		}
	case rpcRead:
		r.Index, err = e.readIndex(ctx)
	case rpcTransfer:
		if m.Node == c.o.ID || m.Node == "" { // otherwise leadership has already moved
			err = c.stepDown(e)
		}
	case rpcRetire:
		if i, ok := e.(*instance); ok {
			c.retire(ctx, i, m.Node)
		}
	case rpcReadmit:
		err = c.readmit(ctx, e, m.Node)
	default:
		err = fmt.Errorf("no message %q for a leader", m.Kind)
	}
	return r, err
}

// proposeIfCurrent proposes a command if its condition, if any, holds. A conditional command runs exclusively, so that
// no write comes between the check and the commit.
func (c *Consensus) proposeIfCurrent(ctx context.Context, e engine, m *rpcRequest) (Result, error) {
	if m.If == nil && m.IfPair == nil {
		c.proposeMu.RLock()
		defer c.proposeMu.RUnlock()
		return e.propose(ctx, m.Entry, m.Note)
	}
	c.proposeMu.Lock()
	defer c.proposeMu.Unlock()
	if i, ok := e.(*instance); ok { // flush entries whose proposers have stopped waiting
		if err := i.futures.wait(ctx, i.raft.Barrier(c.o.Timeouts.Write).Error); err != nil {
			return Result{}, fmt.Errorf("%w: %w", errNoLeader, err)
		}
	}
	cmd, err := c.o.decode(m.Entry)
	if err != nil {
		return Result{}, err
	}
	s := c.State()
	switch _, isRetry := s.Result(cmd.Request); {
	case isRetry: // a retry: its first attempt caused the change
	case m.If != nil && !m.If.isCurrent(s):
		return Result{Code: Outdated, Reason: fmt.Sprintf("upstream %q has changed since", m.If.Upstream)}, nil
	case m.IfPair != nil && !m.IfPair.holds(s):
		return Result{Code: Outdated, Reason: fmt.Sprintf("key %q has changed since", m.IfPair.Key)}, nil
	}
	return e.propose(ctx, m.Entry, m.Note)
}

// call sends m to the node at addr and converts response codes into errors.
func (c *Consensus) call(ctx context.Context, addr string, m rpcRequest) (r rpcResponse, err error) {
	body, err := json.Marshal(m)
	if err != nil {
		return r, err
	}
	respBody, err := c.o.Call(ctx, addr, body)
	var notDelivered *NotDeliveredError
	switch {
	case errors.As(err, &notDelivered):
		return r, fmt.Errorf("%w: %w", errNoLeader, err)
	case err != nil:
		return r, fmt.Errorf("%w: %w", errOutcomeUnknown, err)
	}
	if err := json.Unmarshal(respBody, &r); err != nil {
		return r, fmt.Errorf("%w: answer of %s: %w", errOutcomeUnknown, addr, err)
	}
	switch r.Code {
	case codeOK:
		return r, nil
	case codeNoLeader:
		return r, fmt.Errorf("%w: %s: %s", errNoLeader, addr, r.Text)
	case codeOutdatedNodes:
		return r, cmp.Or(r.Older, &LevelError{})
	case codeRefused:
		return r, errors.New(r.Text)
	}
	return r, fmt.Errorf("%w: %s: %s", errOutcomeUnknown, addr, r.Text)
}

// noQuorumError returns an error that lists the missing voters, or says why this node is rejected.
func (c *Consensus) noQuorumError(why error) error {
	e := &NoQuorumError{Why: why}
	if engine, reason := c.engine(); engine == nil {
		e.Why, e.Interrupted = reason, true
	}
	s := c.Status()
	if err := c.joinRejection(); err != nil {
		return &RefusedError{err}
	}
	e.Voters, e.Missing = len(s.Voters), s.Missing
	return e
}
