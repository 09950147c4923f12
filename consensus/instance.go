package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// instance is one run of the library over the log, from opening the store to its
// end. When it faults it is closed, and another one is opened.
type instance struct {
	o             *Options
	raft          *raft.Raft
	fsm           *fsm
	store         *failStop
	files         closingStore
	trans         raft.Transport
	layer         *streamLayer          // nil if the node is alone
	death         atomic.Pointer[death] // that of the last leader that died
	existed       bool                  // it was there before
	formed        Cluster               // the cluster of a log that no state tells of yet
	epoch         uint32                // the cluster is to have at least this one
	ready         atomic.Uint64         // the term in which this leader has applied what was agreed before
	faults        chan error            // the first, when it cannot go on
	futures       futures
	verifying     chan struct{} // holds one for each question whether this node still leads
	barred        time.Time     // since when it leads and is said to hand over; of the goroutine that governs
	news          *broadcast
	yielding      atomic.Int32 // calls of stepDown that are under way
	commitNotices *commitNotices
	lagging       chan struct{} // signals that a follower waits for entries; see resumeReplication
}

// openInstance opens the log. mux is nil if the node is alone.
func openInstance(o *Options, b *appliedState, mux *streamMux, news *broadcast) (*instance, error) {
	defer o.late("the log takes long to open")()
	words := &raftLogger{o.Log}
	i := &instance{o: o, faults: make(chan error, 1), news: news, commitNotices: newCommitNotices(), verifying: make(chan struct{}, maxVerifying)}
	i.lagging = make(chan struct{}, 1)
	files, snapshots, err := o.openStore(words)
	if err != nil {
		return nil, err
	}
	i.files = files
	var under store = &hardStateStore{store: files}
	if o.wrap != nil {
		under = o.wrap(under)
	}
	i.store = newFailStop(under, o.Timeouts.Store, i.fault)
	i.fsm = newFSM(i.fault)
	i.fsm.publish, i.fsm.decode, i.fsm.history = i.publisher(b), o.decode, &b.history
	i.fsm.restore = func(s *State) {
		if o.OnSkip != nil && s.Index() > b.newest().Index() {
			o.OnSkip()
		}
	}
	if i.existed, err = raft.HasExistingState(i.store, i.store, snapshots); err != nil {
		return nil, errors.Join(err, i.closeFiles())
	}
	if i.existed && b.newest().Cluster().ID == "" {
		i.formed = clusterOf(i.store)
	}
	conf := o.raftConfig(words)
	if mux != nil {
		i.layer = mux.open(o.Addr)
	}
	i.trans = o.transport(i.layer, words)
	if err = i.revive(conf, snapshots, b.newest()); err == nil {
		err = i.start(conf, snapshots)
	}
	if err != nil {
		return nil, errors.Join(err, closeTransport(i.trans), i.closeFiles())
	}
	i.raft.RegisterObserver(raft.NewObserver(nil, false, i.observe))
	if t, ok := i.trans.(*transport); ok {
		t.instance.Store(i)
	}
	news.notify()
	return i, nil
}

// publisher returns what is told of each state. The leader has work when the
// table of nodes changes.
func (i *instance) publisher(b *appliedState) func(*State) {
	before := b.newest().nodes
	return func(s *State) {
		b.put(s)
		if !s.nodes.Same(before) {
			i.news.notify()
		}
		before = s.nodes
	}
}

// cachedEntries is how many entries of the log are at hand without the store: the
// last ones are sent to others and applied soon after they were stored.
const cachedEntries = 128

// start makes the library run. It may meet a broken store before it has
// returned, where it would panic; so the store is armed, and start waits for
// either.
func (i *instance) start(conf *raft.Config, snapshots raft.SnapshotStore) error {
	entries, err := raft.NewLogCache(cachedEntries, i.store)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	i.store.armed.Store(true)
	go func() {
		defer close(done)
		err = caught(func() (err error) {
			i.raft, err = raft.NewRaft(conf, i.fsm, entries, i.store, snapshots, i.trans)
			return err
		})
	}()
	select {
	case <-done:
	case fault := <-i.faults:
		_ = closeTransport(i.trans) // there is nothing it could fail at
		i.store.release()
		<-done
		err = fault
		if i.raft != nil {
			i.raft.Shutdown()
		}
	}
	if err == nil && i.raft == nil {
		err = errStoreFaulted
	}
	return err
}

// raftConfig returns the settings of the library.
func (o *Options) raftConfig(words *raftLogger) *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(o.ID)
	conf.HeartbeatTimeout, conf.ElectionTimeout = o.Timeouts.Heartbeat, o.Timeouts.Heartbeat
	conf.LeaderLeaseTimeout = o.Timeouts.Lease
	conf.CommitTimeout = o.commitTimeout()
	conf.SnapshotInterval, conf.SnapshotThreshold, conf.TrailingLogs = time.Minute, 2048, 4096
	conf.MaxAppendEntries = maxAppendEntries
	conf.BatchApplyCh = false     // it would void the time limit of Apply
	conf.ShutdownOnRemove = false // who is removed is told by the table of nodes
	conf.NoLegacyTelemetry = true
	conf.Logger = words.logger()
	return conf
}

// commitTimeout is how often an idle leader repeats itself. Nobody waits for that:
// see notifyCommit.
func (o *Options) commitTimeout() time.Duration {
	return o.Timeouts.Heartbeat
}

// address is that of this node in the configuration of the log. A node that is
// alone has none; it gets one when it is opened with a cluster.
func (o *Options) address() string {
	if o.Addr == "" {
		return "alone"
	}
	return o.Addr
}

// observe tells of changes of the part that the node plays. It is asked about
// each observation by the library's goroutines, and wants none of them sent.
func (i *instance) observe(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.LeaderObservation, raft.RaftState, raft.PeerObservation:
		i.news.notify()
	}
	return false
}

func (i *instance) fault(err error) {
	select {
	case i.faults <- err:
	default: // the first is the cause of the others
	}
}

// Why a command was not agreed on.
var (
	errNoLeader = errors.New("no leader is known")
	errMaybe    = errors.New("it may be done yet")
)

// propose is that of engine.
func (i *instance) propose(ctx context.Context, entry, note []byte) (Result, error) {
	limit := i.o.Timeouts.Write
	if deadline, ok := ctx.Deadline(); ok {
		limit = max(time.Until(deadline), time.Millisecond)
	}
	future := i.raft.ApplyLog(raft.Log{Data: entry, Extensions: note}, limit)
	if err := i.futures.of(ctx, future.Error); err != nil {
		return Result{}, applied(err)
	}
	if r, ok := future.Response().(Result); ok {
		return r, nil
	}
	return Result{}, errMaybe // the machine has stopped; others may go on
}

// applied tells what an error of Apply means. That limit covers only the way
// into the library's queue.
func applied(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", errNoLeader, err)
	}
	return fmt.Errorf("%w: %w", errMaybe, err)
}

// maxVerifying is how many questions whether this node still leads are open at a time. The library has room for 64
// answers that nobody takes any more, as when it ends; behind more of them it would wait for ever.
const maxVerifying = 32

// verify is that of engine. What was acknowledged is in the state of whoever
// acknowledged it: this leader, or one before it, up to whom this one has come
// since it began to lead. That no other has begun in the meantime is what the
// others are asked.
func (i *instance) verify(ctx context.Context) (uint64, error) {
	term := i.raft.CurrentTerm()
	if i.ready.Load() != term {
		return 0, errNoLeader
	}
	index := i.fsm.state().Index()
	select {
	case i.verifying <- struct{}{}:
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: %w", errNoLeader, ctx.Err())
	}
	err := i.futures.of(ctx, func() error {
		defer func() { <-i.verifying }()
		return i.raft.VerifyLeader().Error()
	})
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errNoLeader, err)
	}
	return index, nil
}

// catchUp has a new leader apply what was agreed on before it, and the others
// learn that it was: the leader before may not have come to tell them.
func (i *instance) catchUp(ctx context.Context) error {
	term := i.raft.CurrentTerm()
	if i.ready.Load() == term {
		return nil
	}
	if err := i.futures.of(ctx, i.raft.Barrier(i.o.Timeouts.Write).Error); err != nil {
		return err
	}
	i.ready.Store(term)
	i.notifyCommit()
	return nil
}

// errBarred says that a hand-over has not ended for the library: where another led amid one, it may refuse all changes when
// it leads again (hashicorp/raft issue 696).
var errBarred = errors.New("it leads, and takes no changes since it still hands over to another node")

// bar ends the instance if err, of catchUp, says for long that this leader hands over.
func (i *instance) bar(err error) {
	switch {
	case !errors.Is(err, raft.ErrLeadershipTransferInProgress):
		i.barred = time.Time{}
	case i.barred.IsZero():
		i.barred = time.Now()
	case time.Since(i.barred) > 3*i.o.Timeouts.Heartbeat: // the library gives up one after two
		i.fault(errBarred)
	}
}

func (i *instance) leads() bool { return i.raft.State() == raft.Leader }

// leader is that of engine. Who wants to be elected knows of no leader; but the
// library, which takes heartbeats beside its other work, may note as one the
// leader whose last heartbeat came amid the change, and for as long as nobody is
// elected would not forget it.
func (i *instance) leader() (NodeID, string) {
	if i.raft.State() == raft.Candidate {
		return "", ""
	}
	addr, id := i.raft.LeaderWithID()
	return NodeID(id), string(addr)
}

// servers is that of engine.
func (i *instance) servers() (list []server) {
	future := i.raft.GetConfiguration()
	if future.Error() != nil {
		return nil // it ends
	}
	for _, s := range future.Configuration().Servers {
		list = append(list, server{NodeID(s.ID), string(s.Address), s.Suffrage == raft.Voter})
	}
	return list
}

// close ends the instance; a leader hands over first, as far as it can. It
// returns when nothing of it is left, which a disk that hangs can delay.
func (i *instance) close() {
	if i.leads() && !i.store.faulted.Load() {
		_ = i.transfer() // else the others elect one
	}
	i.kill()
}

// kill ends the instance without a word to others. What of the library does not end is left behind: it has no store and no
// connections any more.
func (i *instance) kill() {
	i.o.leave("its connections", func() {
		_ = closeTransport(i.trans) // there is nothing it could fail at
		i.commitNotices.end()
	})
	i.store.release()
	i.futures.settle(i.o.Timeouts.Lease)
	i.o.leave("the library", func() { _ = i.raft.Shutdown().Error() }) // never an error
	_ = i.closeFiles()                                                 // it is closed, or was never sound
}

// closeFiles closes the store when nothing is under way in it any more: what lands late must not meet another instance.
func (i *instance) closeFiles() error {
	defer i.o.late("the disk has not answered yet")()
	i.store.faulted.Store(true)
	<-i.store.settled()
	return caught(i.files.Close)
}
