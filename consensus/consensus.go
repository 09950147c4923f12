package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

// Options configures a Consensus. ID, Name, PublicKey, Addr, Boot and Run identify this node; see [state.JoinNode].
type Options struct {
	// Dir is the node's data directory, which holds the subdirectories raft, state and quarantine. If it is empty,
	// everything is kept in memory.
	Dir string
	// InitialState, if not nil, is the state to start with unless Dir has a newer one. During a binary upgrade, the old
	// process supplies it.
	InitialState *state.State
	ID           state.NodeID
	// Name is the node name that operators use.
	Name      string
	PublicKey []byte
	Addr      string
	BootCount uint64
	RunID     uint64

	// RaftStreams carries Raft traffic to other nodes. If it is nil, the node is standalone and the cluster options
	// (the fields from here to RemoteNodeID) are ignored.
	RaftStreams StreamTransport
	// Cluster is the configured cluster name. Expect is the number of nodes needed to bootstrap it.
	Cluster         string
	BootstrapExpect int
	// BootstrapBlocker, if not nil, returns why this node must not bootstrap a cluster alone at present, or "".
	BootstrapBlocker func() string
	// RenewsIdentities means that a node may start with a new ID, no log, and the last known good state of its former ID.
	RenewsIdentities bool
	// InitialStickyKey is a new cluster's first key for encrypting sticky session cookies; nodes already use it before
	// bootstrap. If it is unset, a random key is used.
	InitialStickyKey state.Key
	// DiscoveryAddrs returns the addresses where cluster nodes may be found: those configured and those seen by gossip. The
	// most promising ones come first.
	DiscoveryAddrs func() []string
	// AliveNodeAppliedIndexes returns the applied index of each node that gossip considers alive and the cluster has not rejected,
	// including this node. It is called about once a second.
	AliveNodeAppliedIndexes func() map[state.NodeID]uint64
	// NodesNotFollowing returns the live nodes that report that they do not follow the log; see FollowsLog. It may be nil.
	NodesNotFollowing func() []state.NodeID
	// Departure returns how a member has gone, or the zero value if it is alive. It may be nil.
	Departure func(state.NodeID) Departure
	// Locality returns a node's locality, or "". The voters are spread over the localities. It may be nil.
	Locality func(state.NodeID) string
	// NumNewCallers returns about how many nodes that are not members are connected to this one. It may be nil.
	NumNewCallers func() int
	// IsShortOfCPU reports whether this node's timeouts say little about the others. It may be nil.
	IsShortOfCPU func() bool
	// IsCongested reports whether the nodes of a large cluster seem overloaded. It may be nil.
	IsCongested func() bool
	// CanLead reports whether a node is fit to be the leader. Leadership moves to such a voter if there is one. If it is nil, all
	// nodes are.
	CanLead func(state.NodeID) bool
	// IsWitness reports whether a node only votes. Such a node leads only until another can. It may be nil.
	IsWitness func(state.NodeID) bool
	// Version is the version of weir that this node states in its hellos.
	Version string
	// CheckJoiner returns why the cluster refuses a starting node, which has stated the given version, or nil. It may be nil.
	CheckJoiner func(ctx context.Context, name, addr, version string) error
	// SendRPC sends body to the HandleRPC method of the node at addr. If the request certainly was not and will not be
	// handled, the error is a *NotDeliveredError.
	SendRPC func(ctx context.Context, addr string, body []byte) ([]byte, error)
	// RemoteNodeID returns the ID of the node at the other end of a RaftStreams connection. If it is nil, the identity is
	// not verified.
	RemoteNodeID func(net.Conn) state.NodeID

	// OnStateChange is called with successively newer states; some are skipped when changes come quickly. It is called from
	// one goroutine, and a write completes only after it has returned.
	OnStateChange func(*state.State)
	// OnSnapshotInstall, if not nil, is called when a snapshot replaces log entries that this node never applied, which
	// leaves a gap in History. The missing records can be fetched from other nodes and passed to MergeHistory. The
	// callback must not block.
	OnSnapshotInstall func()
	// ValidateStore validates the Raft store in a directory before it is opened. It defaults to CheckStore. A corrupt
	// store can crash the process that reads it, so the function should use a subprocess.
	ValidateStore func(dir string) error
	// Log receives messages for operators. If it is nil, they are discarded.
	Log *slog.Logger
	// Tasks supervises the goroutines and the state machine. It is optional.
	Tasks *task.Supervisor
	Host  host.Host
	// Timeouts overrides the Raft timing defaults. It is optional.
	Timeouts Timeouts

	freeSpace     func(dir string) (uint64, error)    // returns free disk space in bytes; replaced in tests
	wrapStore     func(raftStore) raftStore           // lets tests wrap the Raft store; failStopStore then wraps the result
	codec         state.Codec                         // encodes Raft commands; tests add their own change types
	decodeCommand func([]byte) (state.Command, error) // decodes a Raft log entry; replaced in tests
	now           func() time.Time                    // clock for node health timeouts and the age of encryption keys
}

// StreamTransport provides mutually authenticated connections between nodes.
type StreamTransport interface {
	net.Listener
	// Dial connects to the node at an address from the node table.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Timeouts holds the Raft timing settings. A zero field selects its default.
type Timeouts struct {
	Heartbeat           time.Duration // heartbeat and election timeout; default 1 s, or 50 ms if standalone
	LeaderLease         time.Duration // leader lease timeout; default Heartbeat/2
	DiskOperation       time.Duration // timeout of one disk operation; default 5 s
	Write               time.Duration // timeout of a write, and of waiting for a leader; default 5 s
	MaintenanceInterval time.Duration // interval of periodic maintenance; default 1 s
	StoreReopenDelay    time.Duration // delay before a failed store is reopened; default 1 s, doubling to 30 s
}

func (t Timeouts) withDefaults(standalone bool) Timeouts {
	if standalone { // a standalone node has no competing candidate and no network delay, so a short timeout suffices
		t.Heartbeat = cmp.Or(t.Heartbeat, 50*time.Millisecond)
		t.LeaderLease = cmp.Or(t.LeaderLease, t.Heartbeat)
	}
	t.Heartbeat = cmp.Or(t.Heartbeat, time.Second)
	t.LeaderLease = cmp.Or(t.LeaderLease, t.Heartbeat/2)
	t.DiskOperation = cmp.Or(t.DiskOperation, storeTimeout)
	t.Write = cmp.Or(t.Write, 5*time.Second)
	t.MaintenanceInterval = cmp.Or(t.MaintenanceInterval, time.Second)
	t.StoreReopenDelay = cmp.Or(t.StoreReopenDelay, time.Second)
	return t
}

// maxStoreReopenDelay caps the backoff before a failed store is reopened.
const maxStoreReopenDelay = 30 * time.Second

// Consensus is this node's Raft participant. It is safe for concurrent use. A disk or network failure stops only Raft
// on this node: State keeps returning the last committed state.
type Consensus struct {
	opts         Options
	appliedState *appliedStateHolder

	saveMu         task.SlowMutex // serializes saveLastGood
	lastGood       *lastGoodWriter
	stateTooNewErr error           // set if the state saved on disk was written by a newer weir version
	ctx            context.Context // canceled by Close
	cancel         context.CancelFunc
	wg             sync.WaitGroup

	mu                    sync.Mutex
	activeEngine          commitEngine  // nil while Raft is not running
	raftStopErr           error         // why Raft is not running
	engineOrLeaderChanged eventNotifier // notified when Raft starts or stops on this node, or the leader changes
	lastStopReason        string        // the last logged reason why Raft stopped, or empty
	joinErr               error         // why the last join request was rejected

	admissionChecked     chan struct{} // closed once this node has asked the others whether the cluster accepts it
	markAdmissionChecked func()

	proposeMu               task.SlowRWMutex          // read-locked to propose a command; write-locked if the command has a precondition
	lastFollowed            atomic.Pointer[time.Time] // when this node last was caught up with the leader
	lastExcused             atomic.Pointer[time.Time] // when a later check last failed during congestion, or nil
	lastForwarded           atomic.Pointer[time.Time] // when a call last reached an unknown leader through another node, or nil
	leavingNodes            leavingNodes
	reportedAddrs           selfReportedAddrs
	warnedOtherClusterAddrs sync.Map                  // addresses of nodes that were logged as belonging to another cluster
	warnedClockSkewNodes    sync.Map                  // IDs of nodes whose clock skew was logged
	duplicateNodeAddr       atomic.Pointer[string]    // address of another node that uses a copy of this node's data directory, or nil
	checkedDataDir          bool                      // checkDataDir has run; accessed only by superviseRaft
	lowDiskSpace            lowDiskSpaceState         // accessed only by maintenanceLoop
	lostOnlyLogAt           atomic.Pointer[time.Time] // when a standalone node last quarantined its log, or nil
	lowOnDiskSpace          atomic.Bool               // result of the last check by maintenanceLoop
	logTimeInFutureSince    time.Time                 // when the Raft log's latest timestamp got ahead of the local clock; accessed only by maintenanceLoop
	maintenancePassDone     eventNotifier             // notified after each iteration of maintenanceLoop
	stoppedWithEmptyLog     bool                      // the last Raft instance had no entries; accessed only by superviseRaft
	fence                   epochFence
	bootstrap               bootstrapState
	forecast                sizeForecast
	leaderLogger            leaderLogger
	forceJoinRequest        atomic.Bool // send a join request even if this node is already registered since its last restart
}

// commitEngine orders and commits commands. It is either a memoryEngine or a raftInstance. Its methods return
// errOutcomeUnknown if the operation may have taken effect.
type commitEngine interface {
	// propose commits a command if this node is the leader. note, an optional encoded state.Note for the change
	// history, is stored alongside it.
	propose(ctx context.Context, entry, note []byte) (state.Result, error)
	// readIndex returns the log index to wait for in a linearizable read: it covers every write acknowledged before the
	// call. This node must be the leader.
	readIndex(ctx context.Context) (uint64, error)
	// leader returns the leader, or an empty ID if none is known.
	leader() (id state.NodeID, addr string)
	// servers returns the Raft configuration.
	servers() []raftServer
	// transferLeadership makes another voter the leader, if this node is the leader.
	transferLeadership() error
	close()
}

// raftServer is a member of the Raft configuration.
type raftServer struct {
	id    state.NodeID
	addr  string
	voter bool
}

// Open starts Raft on this node with the last known state. It does not wait for a leader. Later failures are reported
// by Status and in the log.
func Open(o Options) (*Consensus, error) {
	standalone := o.isStandalone()
	switch {
	case !o.ID.Valid():
		return nil, errors.New("consensus: Options.ID must be 32 hexadecimal digits")
	case !standalone && (o.Name == "" || o.Addr == "" || o.Cluster == ""):
		return nil, errors.New("consensus: a cluster node requires Options.Name, Addr and Cluster")
	case !standalone && (o.DiscoveryAddrs == nil || o.AliveNodeAppliedIndexes == nil || o.SendRPC == nil):
		return nil, errors.New("consensus: a cluster node requires Options.DiscoveryAddrs, AliveNodeAppliedIndexes and SendRPC")
	}
	o.Timeouts = o.Timeouts.withDefaults(standalone)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if standalone {
		o.setStandaloneCallbacks()
	}
	if o.NodesNotFollowing == nil {
		o.NodesNotFollowing = func() []state.NodeID { return nil }
	}
	if o.Departure == nil {
		o.Departure = func(state.NodeID) Departure { return Departure{} }
	}
	if o.Locality == nil {
		o.Locality = func(state.NodeID) string { return "" }
	}
	if o.NumNewCallers == nil {
		o.NumNewCallers = func() int { return 0 }
	}
	if o.IsShortOfCPU == nil {
		o.IsShortOfCPU = func() bool { return false }
	}
	if o.IsCongested == nil {
		o.IsCongested = func() bool { return false }
	}
	if o.IsWitness == nil {
		o.IsWitness = func(state.NodeID) bool { return false }
	}
	if o.CanLead == nil {
		o.CanLead = func(state.NodeID) bool { return true }
	}
	if o.ValidateStore == nil {
		o.ValidateStore = CheckStore
	}
	if o.freeSpace == nil {
		o.freeSpace = o.Host.FreeSpace
	}
	if o.codec == nil {
		o.codec = state.NewCodec()
	}
	if o.decodeCommand == nil {
		o.decodeCommand = o.codec.Decode
	}
	if o.now == nil {
		o.now = time.Now
	}
	c := &Consensus{opts: o, appliedState: newAppliedState(), raftStopErr: errStarting, admissionChecked: make(chan struct{})}
	c.lastGood = newLastGoodWriter(o.Host, o.Dir)
	c.markFollowing()
	c.markAdmissionChecked = sync.OnceFunc(func() { close(c.admissionChecked) })
	c.ctx, c.cancel = context.WithCancel(context.Background())
	if err := c.start(); err != nil {
		c.cancel()
		return nil, err
	}
	return c, nil
}

// start loads the initial state and starts the background goroutines.
func (c *Consensus) start() error {
	if c.opts.Dir != "" {
		if err := c.loadLastGood(); err != nil {
			return err
		}
	}
	if c.opts.InitialState != nil {
		c.appliedState.update(c.opts.InitialState)
	}
	c.startTask("applying the replicated state", c.publishLoop)
	if c.opts.Dir != "" {
		loaded := c.State()
		c.startTask("saving the last known good state", func() { c.saveLastGoodLoop(loaded) })
	}
	if c.opts.isStandalone() && c.opts.Dir == "" {
		c.setEngine(newMemoryEngine(c.opts.ID, c.appliedState), nil)
		c.markAdmissionChecked()
		return nil
	}
	var mux *streamMux
	if !c.opts.isStandalone() {
		c.loadEpoch()
		mux = newStreamMux(c)
		c.startTask("node registration", c.registerNodeLoop)
		c.startTask("greeting missing nodes", c.greetMissingNodesLoop)
		c.startTask("checking the leader", c.checkFollowingLoop)
	}
	c.startTask("Raft supervisor", func() { c.superviseRaft(mux) })
	return nil
}

// startTask runs loop in a goroutine that Close waits for, and restarts it after a panic.
func (c *Consensus) startTask(name string, loop func()) {
	c.wg.Go(func() { c.opts.Tasks.Loop(c.ctx.Done(), name, loop) })
}

// Close stops Raft. A leader first transfers leadership, and a voter has a non-voter promoted in its place if one is
// available. The node remains a cluster member. If the disk hangs, Close times out and returns an error.
func (c *Consensus) Close() error {
	c.requestVoterReplacement()
	c.cancel()
	if !c.opts.finishesWithin(2*(c.opts.Timeouts.DiskOperation+c.opts.Timeouts.Heartbeat), c.wg.Wait) {
		return errors.New("consensus: timed out closing the Raft log; the disk is not responding")
	}
	return nil
}

// State returns the latest state known to this node.
func (c *Consensus) State() *state.State { return c.appliedState.latest() }

// WaitIndex waits until a state with at least the given index has been passed to Options.OnStateChange. It returns ctx.Err()
// or errClosed on failure.
func (c *Consensus) WaitIndex(ctx context.Context, index uint64) error {
	return c.waitForState(ctx, func() bool { return c.appliedState.lastPublishedIndex() >= index })
}

// waitLeaderIndex is WaitIndex for an index that the leader has reported. A superseded state does not count, because its index is
// one of another log.
func (c *Consensus) waitLeaderIndex(ctx context.Context, index uint64) error {
	return c.waitForState(ctx, func() bool { return !c.HasSupersededState() && c.appliedState.lastPublishedIndex() >= index })
}

// waitForState waits until isReached holds, and checks that whenever a state is published.
func (c *Consensus) waitForState(ctx context.Context, isReached func() bool) error {
	for {
		changed := c.appliedState.statePublished.wait()
		if isReached() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-c.ctx.Done():
			return errClosed
		}
	}
}

// Leader returns the ID and address of the leader, or an empty ID if this node knows of none.
func (c *Consensus) Leader() (state.NodeID, string) {
	e, _ := c.engine()
	if e == nil {
		return "", ""
	}
	id, addr := e.leader()
	return id, c.resolveAddr(id, addr)
}

// Removed reports whether this node has been permanently removed from the cluster.
func (c *Consensus) Removed() bool {
	e, reason := c.engine()
	return e == nil && errors.Is(reason, errNodeRemoved)
}

// RejectionError returns an error if the cluster is known to reject this node until an operator intervenes. The error names
// the cause and the fix.
func (c *Consensus) RejectionError() error {
	if e, reason := c.engine(); e == nil && errors.Is(reason, errNodeRejected) {
		return fmt.Errorf("%w%s", reason, recoveryHint(reason))
	}
	return c.joinRejection()
}

// AdmissionChecked returns a channel that is closed once this node has asked the nodes found at startup whether the
// cluster accepts it, or cannot ask them. RejectionError is meaningful only after that.
func (c *Consensus) AdmissionChecked() <-chan struct{} { return c.admissionChecked }

// TransferLeadership makes another voter the leader. It can be called on any node. It returns the new leader: the same
// node if there is no other voter, or an empty ID if this node does not learn of a new leader in time.
func (c *Consensus) TransferLeadership(ctx context.Context) (state.NodeID, error) {
	before, _ := c.Leader()
	if _, err := c.callLeader(ctx, rpcRequest{Kind: rpcTransferLeadership, Node: before}, c.opts.Timeouts.Write); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*c.opts.Timeouts.Heartbeat)
	defer cancel()
	for {
		changed := c.engineOrLeaderChanged.wait()
		now, _ := c.Leader()
		switch {
		case now != "" && now != before, len(c.Status().Voters) < 2:
			return now, nil
		case !c.waitForLeaderChange(ctx, changed, minRetryDelay):
			return "", nil
		}
	}
}

// Reasons why Raft is not running.
var (
	errStarting = errors.New("this node is still starting Raft")
	errClosed   = errors.New("this node has shut down Raft")
)

// engine returns the running commitEngine, or nil and the reason why Raft is stopped.
func (c *Consensus) engine() (commitEngine, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.activeEngine, c.raftStopErr
}

// setEngine records e as the running commitEngine. If e is nil, reason is why Raft is stopped.
func (c *Consensus) setEngine(e commitEngine, reason error) {
	c.mu.Lock()
	c.activeEngine = e
	c.raftStopErr = reason
	c.mu.Unlock()
	c.engineOrLeaderChanged.notify()
}
