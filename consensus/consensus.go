package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Options configures a Consensus. ID, Name, PublicKey, Addr, Boot and Run are as in [JoinNode].
type Options struct {
	// Dir is the node's data directory, which holds the subdirectories raft, state and quarantine. If it is empty,
	// everything is kept in memory.
	Dir string
	// InitialState, if not nil, is the state to start with unless Dir has a newer one. It comes from the other process
	// during an upgrade.
	InitialState *State
	ID           NodeID
	// Name is the node name that operators use.
	Name      string
	PublicKey []byte
	Addr      string
	Boot      uint64
	Run       uint64

	// Stream carries Raft traffic to other nodes. If it is nil, the node is standalone and the following fields up to
	// RemoteID are ignored.
	Stream Stream
	// Cluster is the configured cluster name. Expect is the number of nodes needed to bootstrap it.
	Cluster string
	Expect  int
	// InitialStickyKey is the first sticky key of a new cluster; nodes already encrypt with it before bootstrap. If it
	// is unset, a random key is used.
	InitialStickyKey Key
	// Targets returns the addresses where cluster nodes may be found: those configured and those seen by gossip.
	Targets func() []string
	// AliveNodes returns the applied index of each node that gossip considers alive and the cluster has not rejected,
	// including this node. It is called about once a second.
	AliveNodes func() map[NodeID]uint64
	// Call sends body to the HandleRPC method of the node at addr. If the request certainly was not and will not be
	// handled, the error is a *NotDeliveredError.
	Call func(ctx context.Context, addr string, body []byte) ([]byte, error)
	// RemoteID returns the ID of the node at the other end of a Stream connection. If it is nil, the identity is not
	// verified.
	RemoteID func(net.Conn) NodeID

	// OnState is called with successively newer states; some are skipped when changes come quickly. It is called from
	// one goroutine, and a write completes only after it has returned.
	OnState func(*State)
	// OnSnapshotInstall, if not nil, is called when a snapshot replaces entries that this node never applied. Their
	// history can be fetched from other nodes and passed to MergeHistory. It must not block.
	OnSnapshotInstall func()
	// Check validates the store in a directory before it is opened. It defaults to CheckStore. A corrupt store can
	// crash the process that reads it, so Check should use a subprocess.
	Check func(dir string) error
	// Log receives messages for operators. If it is nil, they are discarded.
	Log *slog.Logger
	// Timeouts may be left zero.
	Timeouts Timeouts

	freeSpace     func(dir string) (uint64, error) // returns free disk space in bytes; replaced in tests
	checkWritable func(dir string) error           // checks that the disk is writable; replaced in tests
	wrapStore     func(store) store                // wraps the store beneath failStop; for tests
	kinds         kindTable                        // the supported kinds of change; extended in tests
	decode        func([]byte) (Command, error)    // replaced in tests
	now           func() time.Time                 // clock for node health timeouts and key ages
}

// Stream provides mutually authenticated connections between nodes.
type Stream interface {
	net.Listener
	// Dial connects to the node at an address from the node table.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Timeouts holds the Raft timing settings. A zero field selects its default.
type Timeouts struct {
	Heartbeat time.Duration // heartbeat and election timeout; 1 s, or 50 ms if standalone
	Lease     time.Duration // leader lease timeout; half of Heartbeat
	Store     time.Duration // limit for one disk operation; 5 s
	Write     time.Duration // limit for a write, and for waiting for a leader; 5 s
	Tick      time.Duration // interval of the periodic duties; 1 s
	Retry     time.Duration // delay before a failed store is reopened; 1 s, doubling to 30 s
}

func (t Timeouts) withDefaults(standalone bool) Timeouts {
	set := func(d *time.Duration, to time.Duration) {
		if *d == 0 {
			*d = to
		}
	}
	if standalone { // there is no other candidate and no network delay
		set(&t.Heartbeat, 50*time.Millisecond)
		set(&t.Lease, t.Heartbeat)
	}
	set(&t.Heartbeat, time.Second)
	set(&t.Lease, t.Heartbeat/2)
	set(&t.Store, storeTimeout)
	set(&t.Write, 5*time.Second)
	set(&t.Tick, time.Second)
	set(&t.Retry, time.Second)
	return t
}

// maxReopenDelay caps the backoff before a failed store is reopened.
const maxReopenDelay = 30 * time.Second

// Consensus is this node's Raft participant. It is safe for concurrent use. A disk or network failure stops only Raft
// on this node: State keeps returning the last committed state.
type Consensus struct {
	o       Options
	applied *appliedState

	versionErr error           // set if a newer version wrote the last known good state
	ctx        context.Context // canceled by Close
	cancel     context.CancelFunc
	wg         sync.WaitGroup

	mu          sync.Mutex
	current     engine    // nil while Raft is not running
	stopErr     error     // why current is nil
	changed     broadcast // notified when current or the leader changes
	lastProblem string    // the last logged cause of an interruption, or empty
	// joinErr is why the last join request was rejected.
	joinErr error

	startupChecked     chan struct{} // closed by markStartupChecked
	markStartupChecked func()

	proposeMu     sync.RWMutex // held during proposals; exclusively by conditional ones
	leaving       leavingNodes
	addrs         addrBook
	duplicateAddr atomic.Pointer[string] // address of another node running on a copy of this data, or nil
	lowSpace      lowSpaceState          // owned by runDuties
	logAheadSince time.Time              // when log time got ahead of the local clock; owned by runDuties
	dutiesDone    broadcast              // notified after each pass of runDuties
	bootstrap     bootstrapState
	leaderLogger  leaderLogger
	mustRejoin    atomic.Bool // forces a join request although the node table is current
}

// engine orders commands. It is either a sequencer or a Raft instance. Its methods return errOutcomeUnknown if the
// operation may have taken effect.
type engine interface {
	// propose commits a command if this node is the leader. The optional note is stored alongside it.
	propose(ctx context.Context, entry, note []byte) (Result, error)
	// readIndex returns an index that covers every write acknowledged before the call, if this node is the leader.
	readIndex(ctx context.Context) (uint64, error)
	// leader returns the leader, or an empty ID if none is known.
	leader() (id NodeID, addr string)
	// servers returns the Raft configuration.
	servers() []server
	// transferLeadership makes another voter the leader, if this node is the leader.
	transferLeadership() error
	close()
}

// server is a member of the Raft configuration.
type server struct {
	id    NodeID
	addr  string
	voter bool
}

// Open starts Raft on this node with the last known state. It does not wait for a leader. Later failures are reported
// by Status and in the log.
func Open(o Options) (*Consensus, error) {
	standalone := o.Stream == nil
	switch {
	case !isID(string(o.ID)):
		return nil, errors.New("consensus: the node has no id of 32 hexadecimal digits")
	case !standalone && (o.Name == "" || o.Addr == "" || o.Cluster == "" || o.Targets == nil || o.AliveNodes == nil || o.Call == nil):
		return nil, errors.New("consensus: no Name, Addr, Cluster, Targets, Presence or Call")
	}
	o.Timeouts = o.Timeouts.withDefaults(standalone)
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Check == nil {
		o.Check = CheckStore
	}
	if o.freeSpace == nil {
		o.freeSpace = freeSpace
	}
	if o.checkWritable == nil {
		o.checkWritable = checkWritable
	}
	if o.kinds == nil {
		o.kinds = kinds()
	}
	if o.decode == nil {
		o.decode = o.kinds.decode
	}
	if o.now == nil {
		o.now = time.Now
	}
	c := &Consensus{o: o, applied: newAppliedState(), stopErr: errStarting, startupChecked: make(chan struct{})}
	c.markStartupChecked = sync.OnceFunc(func() { close(c.startupChecked) })
	c.ctx, c.cancel = context.WithCancel(context.Background())
	if err := c.start(); err != nil {
		c.cancel()
		return nil, err
	}
	return c, nil
}

// start loads the initial state and starts the background goroutines.
func (c *Consensus) start() error {
	if c.o.Dir != "" {
		if err := c.loadLastGood(); err != nil {
			return err
		}
	}
	if c.o.InitialState != nil {
		c.applied.update(c.o.InitialState)
	}
	c.wg.Go(c.publishLoop)
	if c.o.Dir != "" {
		c.wg.Go(c.saveLastGoodLoop)
	}
	if c.o.Stream == nil && c.o.Dir == "" {
		c.setEngine(newSequencer(c.o.ID, c.applied), nil)
		c.markStartupChecked()
		return nil
	}
	var mux *streamMux
	if c.o.Stream != nil {
		mux = newStreamMux(c)
	}
	c.wg.Go(func() { c.supervise(mux) })
	if c.o.Stream != nil {
		c.wg.Go(c.announceLoop)
	}
	return nil
}

// Close stops Raft. A leader first transfers leadership, and a voter hands its vote to a non-voter if one is available.
// The node remains a cluster member. If the disk hangs, Close times out and returns an error.
func (c *Consensus) Close() error {
	c.handOffVote()
	c.cancel()
	done := make(chan struct{})
	go func() {
		c.wg.Wait()
		close(done)
	}()
	limit := time.NewTimer(2 * (c.o.Timeouts.Store + c.o.Timeouts.Heartbeat))
	defer limit.Stop()
	select {
	case <-done:
		return nil
	case <-limit.C:
		return errors.New("consensus: the disk hangs, the log is left as it is")
	}
}

// State returns the latest state known to this node.
func (c *Consensus) State() *State { return c.applied.latest() }

// WaitIndex waits until a state with at least the given index has been passed to Options.OnState. It returns ctx.Err()
// or errClosed on failure.
func (c *Consensus) WaitIndex(ctx context.Context, index uint64) error {
	for {
		changed := c.applied.changed.wait()
		if c.applied.published() >= index {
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
func (c *Consensus) Leader() (NodeID, string) {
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
	return e == nil && errors.Is(reason, errRemoved)
}

// Refusal returns an error if the cluster is known to reject this node until an operator intervenes. The error names
// the cause and the fix.
func (c *Consensus) Refusal() error {
	if e, reason := c.engine(); e == nil && errors.Is(reason, errRefused) {
		return fmt.Errorf("%w%s", reason, recoveryHint(reason))
	}
	return c.joinRejection()
}

// StartupChecked returns a channel that is closed once all nodes found at startup have been queried about this node, or
// none can be. After that, Refusal is meaningful.
func (c *Consensus) StartupChecked() <-chan struct{} { return c.startupChecked }

// TransferLeadership makes another voter the leader. It can be called on any node. It returns the new leader: the same
// node if there is no other voter, or an empty ID if this node does not learn of a new leader in time.
func (c *Consensus) TransferLeadership(ctx context.Context) (NodeID, error) {
	before, _ := c.Leader()
	if _, err := c.callLeader(ctx, rpcRequest{Kind: rpcTransfer, Node: before}, c.o.Timeouts.Write); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*c.o.Timeouts.Heartbeat)
	defer cancel()
	for {
		changed := c.changed.wait()
		now, _ := c.Leader()
		switch {
		case now != "" && now != before, len(c.Status().Voters) < 2:
			return now, nil
		case !c.waitForChange(ctx, changed, minRetryDelay):
			return "", nil
		}
	}
}

// Reasons why Raft is not running.
var (
	errStarting = errors.New("this node has not started Raft yet")
	errClosed   = errors.New("this node has stopped Raft")
)

// engine returns the current engine, or nil and the reason why there is none.
func (c *Consensus) engine() (engine, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current, c.stopErr
}

// setEngine installs e as the current engine. If e is nil, reason says why.
func (c *Consensus) setEngine(e engine, reason error) {
	c.mu.Lock()
	c.current, c.stopErr = e, reason
	c.mu.Unlock()
	c.changed.notify()
}
