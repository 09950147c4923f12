package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// instance is one run of hashicorp/raft, from opening the store to shutdown. After a fatal error it is closed and a new
// one is opened.
type instance struct {
	o                  *Options
	raft               *raft.Raft
	fsm                *fsm
	store              *failStop
	rawStore           closableStore
	trans              raft.Transport
	layer              *streamLayer                // nil if the node is standalone
	lastCrash          atomic.Pointer[leaderCrash] // the last detected leader crash
	hadState           bool                        // the store already held Raft state
	clusterFromLog     Cluster                     // cluster identity read from the log, until a state has one
	recoveryEpoch      uint32                      // the minimum epoch that the cluster must reach
	readyTerm          atomic.Uint64               // the term in which this leader has applied all earlier commits
	fatalErr           chan error                  // receives the first fatal error
	futures            futureTracker
	verifySem          chan struct{} // one slot for each pending VerifyLeader call
	transferStuckSince time.Time     // since when a leadership transfer blocks this leader; owned by runDuties
	changed            *broadcast
	steppingDown       atomic.Int32 // number of stepDown calls in progress
	commitNotifier     *commitNotifier
	lagging            chan struct{} // signals that a follower waits for entries; see resumeReplication
}

// openInstance opens the store and starts Raft. mux is nil if the node is standalone.
func openInstance(o *Options, b *appliedState, mux *streamMux, changed *broadcast) (*instance, error) {
	defer o.warnIfSlow("the log takes long to open")()
	raftLog := &raftLogger{o.Log}
	i := &instance{o: o, fatalErr: make(chan error, 1), changed: changed, commitNotifier: newCommitNotifier(), verifySem: make(chan struct{}, maxPendingVerifies)}
	i.lagging = make(chan struct{}, 1)
	rawStore, snapshots, err := o.openStore(raftLog)
	if err != nil {
		return nil, err
	}
	i.rawStore = rawStore
	var inner store = &hardStateStore{store: rawStore}
	if o.wrapStore != nil {
		inner = o.wrapStore(inner)
	}
	i.store = newFailStop(inner, o.Timeouts.Store, i.fail)
	i.fsm = newFSM(i.fail)
	i.fsm.onState, i.fsm.decode, i.fsm.history = i.publisher(b), o.decode, &b.history
	i.fsm.onRestore = func(s *State) {
		if o.OnSnapshotInstall != nil && s.Index() > b.latest().Index() {
			o.OnSnapshotInstall()
		}
	}
	if i.hadState, err = raft.HasExistingState(i.store, i.store, snapshots); err != nil {
		return nil, errors.Join(err, i.closeStore())
	}
	if i.hadState && b.latest().Cluster().ID == "" {
		i.clusterFromLog = clusterOf(i.store)
	}
	conf := o.raftConfig(raftLog)
	if mux != nil {
		i.layer = mux.newLayer(o.Addr)
	}
	i.trans = o.transport(i.layer, raftLog)
	if err = i.recoverLog(conf, snapshots, b.latest()); err == nil {
		err = i.start(conf, snapshots)
	}
	if err != nil {
		return nil, errors.Join(err, closeTransport(i.trans), i.closeStore())
	}
	i.raft.RegisterObserver(raft.NewObserver(nil, false, i.observe))
	if t, ok := i.trans.(*transport); ok {
		t.instance.Store(i)
	}
	changed.notify()
	return i, nil
}

// publisher returns the FSM's state callback. It also signals changes to the node table, which the leader must act on.
func (i *instance) publisher(b *appliedState) func(*State) {
	before := b.latest().nodes
	return func(s *State) {
		b.update(s)
		if !s.nodes.Same(before) {
			i.changed.notify()
		}
		before = s.nodes
	}
}

// logCacheSize is the number of log entries cached in memory. The latest entries are replicated and applied soon after
// they are stored.
const logCacheSize = 128

// start starts hashicorp/raft. NewRaft would panic on a store error, so the store is armed first, and start waits for
// NewRaft to return or the store to fail.
func (i *instance) start(conf *raft.Config, snapshots raft.SnapshotStore) error {
	entries, err := raft.NewLogCache(logCacheSize, i.store)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	i.store.armed.Store(true)
	go func() {
		defer close(done)
		err = catchPanic(func() (err error) {
			i.raft, err = raft.NewRaft(conf, i.fsm, entries, i.store, snapshots, i.trans)
			return err
		})
	}()
	select {
	case <-done:
	case storeErr := <-i.fatalErr:
		_ = closeTransport(i.trans) // cannot fail
		i.store.release()
		<-done
		err = storeErr
		if i.raft != nil {
			i.raft.Shutdown()
		}
	}
	if err == nil && i.raft == nil {
		err = errStoreFailed
	}
	return err
}

// raftConfig returns the hashicorp/raft configuration.
func (o *Options) raftConfig(raftLog *raftLogger) *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(o.ID)
	conf.HeartbeatTimeout, conf.ElectionTimeout = o.Timeouts.Heartbeat, o.Timeouts.Heartbeat
	conf.LeaderLeaseTimeout = o.Timeouts.Lease
	conf.CommitTimeout = o.commitTimeout()
	conf.SnapshotInterval, conf.SnapshotThreshold, conf.TrailingLogs = time.Minute, 2048, 4096
	conf.MaxAppendEntries = maxAppendEntries
	conf.BatchApplyCh = false     // it would defeat the Apply timeout
	conf.ShutdownOnRemove = false // removal is decided by the node table
	conf.NoLegacyTelemetry = true
	conf.Logger = raftLog.logger()
	return conf
}

// commitTimeout returns the interval at which an idle leader sends AppendEntries. No write waits for it; see
// notifyCommit.
func (o *Options) commitTimeout() time.Duration {
	return o.Timeouts.Heartbeat
}

// address returns this node's address in the Raft configuration. A standalone node has a dummy address until it is
// opened with a cluster.
func (o *Options) address() string {
	if o.Addr == "" {
		return "alone"
	}
	return o.Addr
}

// observe signals leader, role and peer changes. It is an observer filter, called on hashicorp/raft's goroutines, and
// returns false so that no observation is sent.
func (i *instance) observe(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.LeaderObservation, raft.RaftState, raft.PeerObservation:
		i.changed.notify()
	}
	return false
}

func (i *instance) fail(err error) {
	select {
	case i.fatalErr <- err:
	default: // the first error is the cause of the others
	}
}

// Reasons why a command was not confirmed as committed.
var (
	errNoLeader       = errors.New("no leader is known")
	errOutcomeUnknown = errors.New("it may be done yet")
)

// propose implements engine.
func (i *instance) propose(ctx context.Context, entry, note []byte) (Result, error) {
	timeout := i.o.Timeouts.Write
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(deadline), time.Millisecond)
	}
	future := i.raft.ApplyLog(raft.Log{Data: entry, Extensions: note}, timeout)
	if err := i.futures.wait(ctx, future.Error); err != nil {
		return Result{}, classifyApplyError(err)
	}
	if r, ok := future.Response().(Result); ok {
		return r, nil
	}
	return Result{}, errOutcomeUnknown // the local FSM has stopped, but other nodes may apply the entry
}

// classifyApplyError wraps an Apply error in errNoLeader if the entry was certainly not appended, and otherwise in
// errOutcomeUnknown. The Apply timeout covers only enqueuing.
func classifyApplyError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", errNoLeader, err)
	}
	return fmt.Errorf("%w: %w", errOutcomeUnknown, err)
}

// maxPendingVerifies limits concurrent VerifyLeader calls. hashicorp/raft buffers 64 unread results, as at shutdown;
// with more it would block forever.
const maxPendingVerifies = 32

// readIndex implements engine. Every acknowledged write was applied by this leader or by an earlier one, and this
// leader has applied all earlier terms. VerifyLeader then confirms that no newer leader exists.
func (i *instance) readIndex(ctx context.Context) (uint64, error) {
	term := i.raft.CurrentTerm()
	if i.readyTerm.Load() != term {
		return 0, errNoLeader
	}
	index := i.fsm.state().Index()
	select {
	case i.verifySem <- struct{}{}:
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: %w", errNoLeader, ctx.Err())
	}
	err := i.futures.wait(ctx, func() error {
		defer func() { <-i.verifySem }()
		return i.raft.VerifyLeader().Error()
	})
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errNoLeader, err)
	}
	return index, nil
}

// applyPriorTerms makes a new leader apply everything committed in earlier terms. It then sends followers the commit
// index, which the previous leader may not have done.
func (i *instance) applyPriorTerms(ctx context.Context) error {
	term := i.raft.CurrentTerm()
	if i.readyTerm.Load() == term {
		return nil
	}
	if err := i.futures.wait(ctx, i.raft.Barrier(i.o.Timeouts.Write).Error); err != nil {
		return err
	}
	i.readyTerm.Store(term)
	i.notifyCommit()
	return nil
}

// errTransferStuck means that hashicorp/raft never finished a leadership transfer. If another node became leader during
// the transfer, this node may reject all changes when it leads again (hashicorp/raft issue 696).
var errTransferStuck = errors.New("it leads, and takes no changes since it still hands over to another node")

// failIfTransferStuck ends the instance if err, from applyPriorTerms, has reported a leadership transfer in progress
// for too long.
func (i *instance) failIfTransferStuck(err error) {
	switch {
	case !errors.Is(err, raft.ErrLeadershipTransferInProgress):
		i.transferStuckSince = time.Time{}
	case i.transferStuckSince.IsZero():
		i.transferStuckSince = time.Now()
	case time.Since(i.transferStuckSince) > 3*i.o.Timeouts.Heartbeat: // hashicorp/raft times out a transfer after two
		i.fail(errTransferStuck)
	}
}

func (i *instance) isLeader() bool { return i.raft.State() == raft.Leader }

// leader implements engine. A candidate has no leader. hashicorp/raft handles heartbeats concurrently, so it may record
// the old leader while becoming a candidate, and would keep it until the next election succeeds.
func (i *instance) leader() (NodeID, string) {
	if i.raft.State() == raft.Candidate {
		return "", ""
	}
	addr, id := i.raft.LeaderWithID()
	return NodeID(id), string(addr)
}

// servers implements engine.
func (i *instance) servers() (list []server) {
	future := i.raft.GetConfiguration()
	if future.Error() != nil {
		return nil // shutting down
	}
	for _, s := range future.Configuration().Servers {
		list = append(list, server{NodeID(s.ID), string(s.Address), s.Suffrage == raft.Voter})
	}
	return list
}

// close stops the instance, after trying to transfer leadership. It returns when shutdown is complete, which a hanging
// disk can delay.
func (i *instance) close() {
	if i.isLeader() && !i.store.failed.Load() {
		_ = i.transferLeadership() // on failure the others hold an election
	}
	i.snapshotBeforeStop()
	i.kill()
}

// kill stops the instance without notifying other nodes. Goroutines of hashicorp/raft that do not exit are abandoned;
// they have no store or connections left.
func (i *instance) kill() {
	i.o.waitOrAbandon("its connections", func() {
		_ = closeTransport(i.trans) // cannot fail
		i.commitNotifier.stop()
	})
	i.store.release()
	i.futures.drain(i.o.Timeouts.Lease)
	i.o.waitOrAbandon("the library", func() { _ = i.raft.Shutdown().Error() }) // always nil
	_ = i.closeStore()                                                         // either way the store is no longer used
}

// closeStore waits for in-flight calls and closes the store, so that a late write cannot interfere with the next
// instance.
func (i *instance) closeStore() error {
	defer i.o.warnIfSlow("the disk has not answered yet")()
	i.store.failed.Store(true)
	<-i.store.idle()
	return catchPanic(i.rawStore.Close)
}
