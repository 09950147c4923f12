package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/address"
	"github.com/weir-lb/weir/node/link"
)

// cluster owns a node's Raft instance, its gossip, and the link that carries both. A standalone node runs single-node
// Raft without link or gossip, and opens no cluster port.
type cluster struct {
	resources *clusterResources
	log       *errorlog.Logger
	syncer    *clusterSync
	link      atomic.Pointer[link.Link]           // nil on a standalone node
	consensus atomic.Pointer[consensus.Consensus] // nil until opened
	gossip    atomic.Pointer[gossip.Gossip]       // nil until opened
	joinAddrs atomic.Pointer[[]netip.AddrPort]
	meta      atomic.Pointer[gossip.Meta]   // this node's gossip metadata
	metaMu    sync.Mutex                    // serializes updates of meta
	admin     atomic.Pointer[adminService]  // serves admin RPCs from other nodes; nil until set
	vipAgent  atomic.Pointer[address.Agent] // nil without virtual IPs
	stops     []stopHook

	replicated   atomic.Pointer[consensus.State] // from the primary, while this process is a replica; else nil
	syncReplicas func()                          // see clusterOptions

	ctx        atomic.Pointer[context.Context] // canceled by close; see lifetime
	background sync.WaitGroup                  // goroutines that run until close

	joinResolved chan struct{}          // closed once the `join` targets are resolved
	syncProgress chan struct{}          // signals that the startup sync is progressing
	closedReason atomic.Pointer[string] // why the client ports stay closed, or nil
	portsOpen    atomic.Bool            // the client ports are open

	gossipStopped  atomic.Bool // the node was removed, or detached
	recheckPending atomic.Bool // see recheckSoon

	cancelSeed context.CancelFunc // for the active configuration; nil before the first
	seeding    sync.WaitGroup

	keysMu        sync.Mutex
	secrets       []*link.Secret // the first one signs
	gossipKeyring [][]byte       // the first one encrypts
}

// clusterOptions holds the dependencies of a cluster.
type clusterOptions struct {
	resources    *clusterResources
	syncer       *clusterSync
	log          *errorlog.Logger
	initialState *consensus.State       // committed state from the other process of an upgrade, or nil
	check        func(dir string) error // checks the Raft store in a subprocess; nil checks in-process
	resolver     joinResolver
	privsep      *privsepClient

	syncReplicas func() // waits until old processes have the active state; may be nil
}

// Node-to-node RPC methods; statesync_sessions.go has more.
const (
	rpcConsensus = "agree"  // a message of package consensus
	rpcDNSResult = "name"   // the callee's DNS result for a name
	rpcConfig    = "config" // the callee's configuration fingerprint
)

// openCluster starts the cluster components. Each one registers a stop function, which close runs in reverse order. It
// does not wait for other nodes: the node serves its last known state.
func openCluster(o clusterOptions) (*cluster, error) {
	c := &cluster{resources: o.resources, syncer: o.syncer, log: o.log, syncProgress: make(chan struct{}, 1), syncReplicas: o.syncReplicas}
	if c.resources.conf != nil {
		c.syncer.balancer.DelayListen()
		c.syncer.attach(c)
		c.syncer.applyKeys(c.state()) // the state is still empty
	}
	err := c.open(o)
	if err == nil {
		err = c.serveZone(o.privsep)
	}
	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

// lifetime returns a context that close cancels.
func (c *cluster) lifetime() context.Context { return *c.ctx.Load() }

// detach makes the node do the work that it shared with other nodes by itself. It is called after close.
func (c *cluster) detach() {
	if c != nil && c.resources.conf != nil {
		c.gossipStopped.Store(true)
		c.syncer.onMembers(nil)
	}
}

// reopen rejoins the cluster after close, on a node that has kept serving.
func (c *cluster) reopen(o clusterOptions, cfg *config.Config) error {
	c.gossipStopped.Store(false)
	o.initialState = c.state()
	if err := c.open(o); err != nil {
		return errors.Join(err, c.close())
	}
	c.replicated.Store(nil)
	if err := c.serveZone(o.privsep); err != nil { // not worth leaving the cluster for
		c.log.Logf(errorlog.Alert, 0, "the name server of the cluster does not answer any more: %v", err)
	}
	c.applyConfig(cfg)
	if c.resources.conf != nil {
		c.setDraining(c.syncer.balancer.Readiness() == lb.Draining)
	}
	return nil
}

func (c *cluster) open(o clusterOptions) (err error) {
	ctx, cancel := context.WithCancel(context.Background())
	c.ctx.Store(&ctx)
	c.joinResolved = make(chan struct{})
	if c.resources.conf == nil {
		defer cancel()
		return c.openStandalone(ctx, o)
	}
	if err := c.openLink(); err != nil {
		cancel()
		return err
	}
	c.onStop("closing the link between nodes", c.link.Load().Close)

	if err := c.openConsensus(o); err != nil {
		cancel()
		return err
	}
	if err := c.openGossip(o); err != nil {
		cancel()
		return err
	}
	c.onStop("leaving gossip", c.leaveGossip)

	c.background.Go(func() { c.discoverNodes(ctx, o.resolver) })
	c.background.Go(func() { c.syncer.runDNSCoordinator(ctx) })
	c.background.Go(func() { c.syncer.sessionSync.runRebalancer(ctx) })
	c.background.Go(func() { c.runPeriodicTasks(ctx) })
	c.onStop("ending the search for nodes", func() error {
		cancel()
		c.background.Wait()
		return nil
	})
	c.onStop("sending recent sessions", func() error { c.flushSessions(); return nil })
	c.vipAgent.Load().Start()
	c.onStop("giving up virtual addresses", c.releaseVIPs)
	return nil
}

// standaloneLogTimeout bounds how long a standalone node waits for its Raft log at startup.
const standaloneLogTimeout = 2 * time.Second

// openStandalone starts single-node Raft and waits until the log is applied. If the disk fails or hangs, the node
// serves the state it has.
func (c *cluster) openStandalone(ctx context.Context, o clusterOptions) error {
	if err := c.openConsensus(o); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, standaloneLogTimeout)
	defer cancel()
	if _, err := c.consensus.Load().Read(ctx); err != nil {
		c.log.Logf(errorlog.Warn, 0, "changes that were made while weir ran are not in force yet: %v", err)
	}
	return nil
}

func (c *cluster) onStop(name string, run func() error) {
	c.stops = append(c.stops, stopHook{name, run})
}

// close stops all components. The node remains a cluster member.
func (c *cluster) close() error {
	if c == nil {
		return nil
	}
	var failed []error
	if c.cancelSeed != nil {
		c.cancelSeed()
		c.seeding.Wait()
	}
	for i := len(c.stops) - 1; i >= 0; i-- {
		if err := c.stops[i].run(); err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", c.stops[i].name, err))
		}
	}
	c.stops = nil
	return errors.Join(failed...)
}

// state returns the latest committed state known to this node.
func (c *cluster) state() *consensus.State {
	if s := c.replicated.Load(); s != nil {
		return s
	}
	if raft := c.consensus.Load(); raft != nil {
		return raft.State()
	}
	return &consensus.State{}
}

func (c *cluster) selfID() consensus.NodeID { return consensus.NodeID(c.resources.identity.ID) }

func (c *cluster) openLink() error {
	res := c.resources
	l, err := link.Open(link.Options{
		Listener: res.listener, Identity: res.identity, Cluster: res.conf.Name, Secrets: []*link.Secret{res.secret},
		Allow: res.allowFunc(), Admit: c.admit, AdmitCaller: c.admitCaller,
		Handlers: c.handlers(),
		Log:      func(text string) { c.log.Logf(errorlog.Warn, 0, "cluster: %s", text) },
	})
	c.secrets = []*link.Secret{res.secret}
	c.link.Store(l)
	return err
}

// admit checks a connecting node against the replicated node table.
func (c *cluster) admit(p link.Node) error {
	return checkAdmission(c.state(), consensus.NodeID(p.ID), p.Key)
}

// checkAdmission rejects removed nodes and nodes with the wrong key. An unknown node may connect: it may be joining, or
// this node's table may be stale.
func checkAdmission(s *consensus.State, id consensus.NodeID, key []byte) error {
	n, known := s.Node(id)
	switch {
	case !known:
		return nil
	case n.Removed:
		return fmt.Errorf("node %q was removed from the cluster", n.Name)
	case !s.Admits(id, key):
		return fmt.Errorf("node %q joined with another key", n.Name)
	}
	return nil
}

// admitCaller is admit for RPCs. It also accepts removed nodes, so that one that was offline learns of its removal. No
// handler gives them anything else.
func (c *cluster) admitCaller(p link.Node) error {
	err := c.admit(p)
	if n, _ := c.state().Node(consensus.NodeID(p.ID)); n.Removed && bytes.Equal(n.PublicKey, p.Key) {
		return nil
	}
	return err
}

func (c *cluster) handlers() map[string]link.Handler {
	return map[string]link.Handler{
		rpcConsensus: func(ctx context.Context, from link.Node, body []byte) ([]byte, error) {
			raft := c.consensus.Load()
			if raft == nil {
				return nil, errors.New("the node has just been started")
			}
			return raft.HandleRPC(ctx, consensus.NodeID(from.ID), body)
		},
		rpcDNSResult:    c.membersOnly(func(body []byte) ([]byte, error) { return c.syncer.handleDNSResult(body) }),
		rpcFindSession:  c.membersOnly(func(body []byte) ([]byte, error) { return c.syncer.handleFindSession(body) }),
		rpcFindKey:      c.membersOnly(func(body []byte) ([]byte, error) { return c.syncer.handleFindKey(body) }),
		rpcStaple:       c.syncer.handleStaple,
		rpcConfig:       c.membersOnly(func([]byte) ([]byte, error) { return c.syncer.handleConfig() }),
		rpcRaftStatus:   c.membersOnly(func([]byte) ([]byte, error) { return c.handleRaftStatus() }),
		rpcNodeInfo:     c.adminHandler(func(_ context.Context, o *adminService, _ string) (any, error) { return o.nodeInfo(), nil }),
		rpcPeerView:     c.adminHandler(func(_ context.Context, o *adminService, _ string) (any, error) { return o.peerView(), nil }),
		rpcAPIGet:       c.adminHandler(func(ctx context.Context, o *adminService, path string) (any, error) { return o.localAPIGet(ctx, path) }),
		rpcHistory:      c.adminHandler(func(_ context.Context, o *adminService, _ string) (any, error) { return o.raft().History(), nil }),
		rpcProcess:      c.adminHandler(func(_ context.Context, o *adminService, body string) (any, error) { return o.handleProcess(body) }),
		rpcStartupSync:  c.handleStartupSync,
		rpcPushSessions: c.handlePushSessions,
	}
}

// membersOnly wraps a handler to reject nodes that have the secret but have not joined.
func (c *cluster) membersOnly(answer func(body []byte) ([]byte, error)) link.Handler {
	return func(_ context.Context, from link.Node, body []byte) ([]byte, error) {
		if !c.state().Admits(consensus.NodeID(from.ID), from.Key) {
			return nil, errors.New("the node has not joined")
		}
		return answer(body)
	}
}

func (c *cluster) openConsensus(o clusterOptions) error {
	res := c.resources
	options := consensus.Options{
		Dir: res.dir, ID: c.selfID(), PublicKey: res.identity.PublicKey(), Boot: res.identity.Boot, Run: res.identity.Run,
		InitialState: o.initialState, OnState: c.applyState, Check: c.storeCheck(o.check), Log: slog.New(errorlog.NewHandler(c.log)),
	}
	if res.conf != nil {
		options.Name, options.Addr = res.conf.Node, config.PeerAddr(res.conf.Listen).String()
		options.Stream = c.link.Load().Raft()
		options.OnSnapshotInstall = func() { go c.syncHistory() } // ends with c.lifetime()
		options.Cluster, options.Expect = res.conf.Name, res.conf.Expect
		first := res.secret.StickyKey()
		options.InitialStickyKey = consensus.Key{ID: bootstrapKeyID(first), Secret: first}
		options.Targets, options.AliveNodes, options.Call = c.linkAddrs, c.appliedIndexes, c.callConsensus
		options.RemoteID = func(conn net.Conn) consensus.NodeID { return consensus.NodeID(conn.(*link.Conn).Node().ID) }
	}
	raft, err := consensus.Open(options)
	if err != nil {
		return err
	}
	c.consensus.Store(raft)
	c.onStop("stopping Raft", raft.Close)
	return nil
}

// storeCheck returns the check that runs each time before the Raft log is opened.
func (c *cluster) storeCheck(check func(dir string) error) func(dir string) error {
	if check == nil {
		check = consensus.CheckStore
	}
	return func(dir string) error {
		if err := c.resources.identity.PersistBoot(); err != nil {
			return err
		}
		return check(dir)
	}
}

// callConsensus sends a consensus message to another node and returns the response.
func (c *cluster) callConsensus(ctx context.Context, addr string, body []byte) ([]byte, error) {
	answer, err := c.link.Load().Call(ctx, addr, rpcConsensus, body)
	if failed, ok := errors.AsType[*link.CallError](err); ok && failed.NotExecuted {
		return nil, &consensus.NotDeliveredError{Err: err}
	}
	return answer, err
}

// applyConfig records a newly activated configuration and starts importing its state files.
func (c *cluster) applyConfig(cfg *config.Config) {
	if c == nil {
		return
	}
	c.syncer.updateFingerprint(cfg)
	c.logOverrides(cfg)
	if c.cancelSeed != nil {
		c.cancelSeed()
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.cancelSeed = cancel
	c.seeding.Go(func() { c.importStateFiles(ctx, cfg) })
}
