package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
)

// raftInstance is one run of hashicorp/raft, from opening the store to shutdown. After a fatal error it is closed and a new
// one is opened.
type raftInstance struct {
	opts                   *Options
	raft                   *raft.Raft
	fsm                    *fsm
	store                  *failStopStore
	rawStore               closableStore
	trans                  raft.Transport
	streamLayer            *streamLayer // nil if the node is standalone
	lastLeaderCrash        atomic.Pointer[leaderCrash]
	hadRaftState           bool          // the store was not empty when it was opened
	clusterIdentityFromLog state.Cluster // cluster ID from the Raft log; used until the entry that formed the cluster is applied
	recoveryEpoch          uint32        // the cluster epoch that a forced recovery in progress will set, or 0
	lastCaughtUpLeaderTerm atomic.Uint64 // the last term in which this node, as leader, applied all entries of earlier terms
	fatalErr               chan error    // receives the first fatal error
	futures                futureTracker
	verifyLeaderSem        chan struct{} // semaphore that limits concurrent raft.VerifyLeader calls
	heartbeats             heartbeatTracker
	transferStuckSince     time.Time // when a leadership transfer started blocking writes; accessed only by maintenanceLoop
	engineOrLeaderChanged  *eventNotifier
	stepDownsInProgress    atomic.Int32
	commitNotifier         *commitNotifier
	followerLagging        chan struct{} // signals that a follower lacks log entries; see triggerReplicationLoop
}

// openInstance opens the store and starts Raft. mux is nil if the node is standalone.
func openInstance(o *Options, b *appliedStateHolder, mux *streamMux, changed *eventNotifier) (*raftInstance, error) {
	defer o.warnIfSlow("opening the log")()
	i := &raftInstance{
		opts:                  o,
		fatalErr:              make(chan error, 1),
		engineOrLeaderChanged: changed,
		commitNotifier:        newCommitNotifier(),
		verifyLeaderSem:       make(chan struct{}, maxPendingVerifyLeader),
	}
	i.futures.tasks = o.Tasks
	i.followerLagging = make(chan struct{}, 1)
	rawStore, snapshots, err := o.openStore()
	if err != nil {
		return nil, err
	}
	i.rawStore = rawStore
	var inner raftStore = &hardStateStore{raftStore: rawStore}
	if o.wrapStore != nil {
		inner = o.wrapStore(inner)
	}
	i.store = newFailStopStore(inner, o.Timeouts.DiskOperation, i.fail)
	i.fsm = o.newFSM(i.fail)
	i.fsm.onState = i.newFSMStateCallback(b)
	i.fsm.history = &b.history
	i.fsm.onRestore = func(s *state.State) {
		replacesOldEpoch := mux != nil && !i.hadRaftState && mux.consensus.HasSupersededState()
		if replacesOldEpoch {
			b.history.clear() // it may list changes that the recovery has discarded
		}
		if o.OnSnapshotInstall != nil && (replacesOldEpoch || s.Index() > b.latest().Index()) {
			o.OnSnapshotInstall()
		}
	}
	i.hadRaftState, err = raft.HasExistingState(i.store, i.store, snapshots)
	if err != nil {
		return nil, errors.Join(err, i.closeStore())
	}
	if i.hadRaftState && b.latest().Cluster().ID == "" {
		i.clusterIdentityFromLog = findClusterInLog(i.store)
	}
	conf := o.raftConfig()
	if mux != nil {
		i.streamLayer = mux.newLayer(o.Addr)
	}
	i.trans = o.newTransport(i.streamLayer)
	err = i.recoverLog(conf, snapshots, b.latest())
	if err == nil {
		err = i.start(conf, snapshots)
	}
	if err != nil {
		return nil, errors.Join(err, closeTransport(i.trans), i.closeStore())
	}
	i.raft.RegisterObserver(raft.NewObserver(nil, false, i.observeRaftEvent))
	if t, ok := i.trans.(*transport); ok {
		t.raftInstance.Store(i)
	}
	changed.notify()
	return i, nil
}

// newFSMStateCallback returns the function that the FSM calls with each new state. It stores the state in b and, if the node
// table has changed, notifies engineOrLeaderChanged so that the leader can update the Raft membership.
func (i *raftInstance) newFSMStateCallback(b *appliedStateHolder) func(*state.State) {
	before := b.latest()
	return func(s *state.State) {
		b.update(s)
		if !s.NodesUnchangedSince(before) {
			i.engineOrLeaderChanged.notify()
		}
		before = s
	}
}

// logCacheSize is the number of log entries cached in memory. The latest entries are replicated and applied soon after
// they are stored.
const logCacheSize = 128

// start starts hashicorp/raft. NewRaft would panic on a store error, so the store is first set to block on errors, and
// start waits for NewRaft to return or the store to fail.
func (i *raftInstance) start(conf *raft.Config, snapshots raft.SnapshotStore) error {
	entries, err := raft.NewLogCache(logCacheSize, i.store)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	i.store.raftStarted.Store(true)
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
		_ = closeTransport(i.trans) // closing the transport cannot fail
		i.store.unblockFailedCalls()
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
func (o *Options) raftConfig() *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(o.ID)
	conf.HeartbeatTimeout = o.Timeouts.Heartbeat
	conf.ElectionTimeout = o.Timeouts.Heartbeat
	conf.LeaderLeaseTimeout = o.Timeouts.LeaderLease
	conf.CommitTimeout = o.Timeouts.Heartbeat // a long CommitTimeout does not delay writes, because notifyCommit sends the commit index at once
	conf.SnapshotInterval = time.Minute
	conf.SnapshotThreshold = 2048
	conf.TrailingLogs = 4096
	conf.MaxAppendEntries = maxAppendEntries
	conf.BatchApplyCh = false     // with a buffered apply channel, Apply's enqueue timeout would not work
	conf.ShutdownOnRemove = false // keep Raft running if it removes this node: only weir's replicated node table decides whether a node is removed
	conf.NoLegacyTelemetry = true
	conf.Logger = newRaftLogger(o.Log)
	return conf
}

// raftServerAddr returns this node's address in the Raft configuration. A standalone node has none.
func (o *Options) raftServerAddr() string {
	if o.Addr == "" {
		return standaloneAddr
	}
	return o.Addr
}

// observeRaftEvent signals leader, role and peer changes. It is an observer filter, called on hashicorp/raft's goroutines, and
// returns false so that no observation is sent.
func (i *raftInstance) observeRaftEvent(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.LeaderObservation, raft.RaftState, raft.PeerObservation:
		i.engineOrLeaderChanged.notify()
	}
	return false
}

func (i *raftInstance) fail(err error) {
	select {
	case i.fatalErr <- err:
	default: // drop err: an earlier error is already queued, and is the root cause
	}
}

// Errors for a Raft command that failed to commit or whose outcome is unknown.
var (
	errNoLeader       = errors.New("no known Raft leader")
	errOutcomeUnknown = errors.New("the change may still commit")
)

// propose implements commitEngine.
func (i *raftInstance) propose(ctx context.Context, entry, note []byte) (state.Result, error) {
	timeout := i.opts.Timeouts.Write
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(deadline), time.Millisecond)
	}
	future := i.raft.ApplyLog(raft.Log{Data: entry, Extensions: note}, timeout)
	if err := i.futures.wait(ctx, future.Error); err != nil {
		return state.Result{}, classifyApplyError(err)
	}
	if r, ok := future.Response().(state.Result); ok {
		return r, nil
	}
	return state.Result{}, errOutcomeUnknown // the local FSM has stopped, but other nodes may apply the entry
}

// classifyApplyError wraps an Apply error in errNoLeader if the entry was certainly not appended, and otherwise in
// errOutcomeUnknown. The Apply timeout covers only enqueuing.
func classifyApplyError(err error) error {
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) || errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		return fmt.Errorf("%w: %w", errNoLeader, err)
	}
	return fmt.Errorf("%w: %w", errOutcomeUnknown, err)
}

// applyPriorTermEntries makes a new leader apply everything committed in earlier terms. It then sends followers the commit
// index, which the previous leader may not have done.
func (i *raftInstance) applyPriorTermEntries(ctx context.Context) error {
	term := i.raft.CurrentTerm()
	if i.lastCaughtUpLeaderTerm.Load() == term {
		return nil
	}
	if err := i.futures.wait(ctx, i.raft.Barrier(i.opts.Timeouts.Write).Error); err != nil {
		return err
	}
	i.lastCaughtUpLeaderTerm.Store(term)
	i.notifyCommit(i.servers())
	return nil
}

// errTransferStuck means that hashicorp/raft never finished a leadership transfer. If another node became leader during
// the transfer, this node may reject all changes when it leads again (hashicorp/raft issue 696).
var errTransferStuck = errors.New("leadership transfer is stuck and blocks all changes")

// failIfTransferStuck stops this Raft instance if a leadership transfer has been in progress for too long. err is the
// latest result of applyPriorTermEntries, which fails during a transfer.
func (i *raftInstance) failIfTransferStuck(err error) {
	switch {
	case !errors.Is(err, raft.ErrLeadershipTransferInProgress):
		i.transferStuckSince = time.Time{}
	case i.transferStuckSince.IsZero():
		i.transferStuckSince = time.Now()
	case time.Since(i.transferStuckSince) > 3*i.opts.Timeouts.Heartbeat: // stuck: hashicorp/raft should have aborted the transfer after two heartbeat timeouts
		i.fail(errTransferStuck)
	}
}

func (i *raftInstance) isLeader() bool { return i.raft.State() == raft.Leader }

// leader implements commitEngine. While this node is a candidate, it reports no leader, even if hashicorp/raft does:
// that library handles heartbeats concurrently, so it may record the old leader while becoming a candidate, and keep it
// until the next election succeeds.
func (i *raftInstance) leader() (state.NodeID, string) {
	if i.raft.State() == raft.Candidate {
		return "", ""
	}
	addr, id := i.raft.LeaderWithID()
	return state.NodeID(id), string(addr)
}

// servers implements commitEngine.
func (i *raftInstance) servers() (list []raftServer) {
	future := i.raft.GetConfiguration()
	if future.Error() != nil {
		return nil // GetConfiguration fails if Raft is shutting down
	}
	for _, s := range future.Configuration().Servers {
		list = append(list, raftServer{state.NodeID(s.ID), string(s.Address), s.Suffrage == raft.Voter})
	}
	return list
}

// numServers returns the size of the Raft configuration.
func (i *raftInstance) numServers() int {
	return len(i.raft.GetConfiguration().Configuration().Servers)
}

// close stops the instance, after trying to transfer leadership. It returns when shutdown is complete, which a hanging
// disk can delay.
func (i *raftInstance) close() {
	if i.isLeader() && !i.store.failed.Load() {
		_ = i.transferLeadership() // if the transfer fails, the other nodes hold an election
	}
	i.snapshotBeforeStop()
	i.kill()
}

// kill stops the instance without notifying other nodes. Goroutines of hashicorp/raft that do not exit are abandoned;
// they have no store or connections left.
func (i *raftInstance) kill() {
	i.opts.stopWithTimeout("transport", func() {
		_ = closeTransport(i.trans) // closing the transport cannot fail
		i.commitNotifier.stop()
	})
	i.store.unblockFailedCalls()
	i.futures.drain(i.opts.Timeouts.LeaderLease)
	i.opts.stopWithTimeout("main loop", func() { _ = i.raft.Shutdown().Error() }) // the shutdown future never returns an error
	_ = i.closeStore()                                                            // the store is not used again, even if closing fails
}

// closeStore waits for in-flight calls and closes the store, so that a late write cannot interfere with the next
// instance.
func (i *raftInstance) closeStore() error {
	defer i.opts.warnIfSlow("waiting for pending disk operations")()
	i.store.failed.Store(true)
	i.store.inFlightCalls.Wait()
	if i.store.panicked.Load() {
		return i.rawStore.abandon()
	}
	return catchPanic(i.rawStore.Close)
}
