// Package statesync moves state between the balancer and the cluster. No other package knows both sides.
//
//	state                     carried by        file
//	upstream edits, keyvals   Raft              apply.go
//	sticky and ticket keys    Raft              keys.go
//	discovered servers        Raft              discoverywatch.go, discoverycoordinator.go, discoveryproposal.go, endpoints.go
//	servers of drain_removed  Raft              removedservers.go
//	search domains of names   Raft              foundnames.go
//	use of stored answers     RPC               discoveryuse.go, discoverycleanup.go
//	endpoints of Ingresses    nothing           localdiscovery.go
//	failed lookups            gossip            discoveryfailure.go
//	reachable upstreams       gossip            service.go and package reach
//	health reports            gossip            health.go
//	sessions, limit counts    gossip and RPC    sessions.go, newsessions.go, rebalance.go
//	configuration hashes      gossip and RPC    drift.go, fingerprint.go
//
// A clustered node fetches sessions and keys before it opens its client ports; see startup.go. A standalone node uses
// only the Raft state and resolves all names by itself.
package statesync

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/failover/reach"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/statesync/overlay"
	"github.com/weir-lb/weir/node/transport"
)

// Syncer connects a balancer to service discovery and to the cluster. It implements lb.ClusterSync and cluster.Observer.
type Syncer struct {
	Balancer           *lb.Balancer       // must be set before Attach
	SharedConfigWaiter SharedConfigWaiter // may be nil; must be set before the cluster is opened
	ServiceRegistries  discovery.Registries
	// LocalProvider, if set, answers the queries for the discovery block LocalProviderName. Each node uses its own answers, which
	// are neither stored nor shared.
	LocalProvider     discovery.Provider
	LocalProviderName string

	// oldProcessHashesByAddress is set by LoadHashOrigin.
	oldProcessHashesByAddress bool

	resolver             *discovery.Resolver
	log                  *errorlog.Logger
	cluster              *cluster.Cluster
	discoveryCoordinator *discoveryCoordinator // nil on a standalone node
	endpoints            *endpointStore        // nil until Attach

	*sessionSync // nil on a standalone node

	overlayWriter overlayWriter

	// overlayBuilder and the fields after it record which cluster state has been applied to the balancer. One goroutine
	// at a time uses them.
	overlayBuilder         overlay.Builder
	stickyRing, ticketRing state.KeyRing
	bootstrapStickyKey     []byte       // sticky key derived from the cluster secret
	lastAppliedKeyvalState *state.State // the state whose keyval entries were last applied to the balancer

	service serviceMonitor

	applyingState bool // used only by OnState

	sharesHealthChecks atomic.Bool // this node is one of several that check the peers
	reportGate         reportGate
	peerIndex          peerIndex // used only by gossip's callbacks

	cancelStateFileImport context.CancelFunc // stops importing the upstreams' state files into Raft
	startupSyncProgress   chan struct{}      // signals that the startup sync is progressing
	clientPortsOpen       atomic.Bool        // the client ports are open

	driftMu     task.SlowMutex
	configDrift configDrift

	watchMu task.SlowMutex // serializes starting and stopping DNS and service discovery watches
	applyMu task.SlowMutex // held in applyRecords, so that older records cannot overwrite newer ones

	foundNamesRevision atomic.Uint64 // see loadFoundNames

	localWatches map[state.DNSQuery]func() // the stop functions; guarded by watchMu

	removalStates           map[state.DNSQuery]*removalState            // guarded by applyMu
	inheritedRemovedServers map[state.DNSQuery][]upstream.RemovedServer // from the old process of an upgrade; guarded by applyMu
	removedServersChanged   chan struct{}                               // wakes saveRemovedServers

	mu               sync.Mutex
	discoveryWatches map[state.DNSQuery]*discoveryWatch
	lookupErrors     map[state.DNSQuery]string          // last lookup error logged for each DNS name
	inheritedRecords map[state.DNSQuery][]config.Record // see discoveryhandover.go
	keyUse           keyUse
}

// New returns a Syncer. Until Attach connects it to a cluster, it only resolves DNS names.
func New(resolver *discovery.Resolver, log *errorlog.Logger) *Syncer {
	return &Syncer{
		ServiceRegistries: discovery.Registries{ReadFile: config.ReadFile, Resolver: resolver},
		resolver:          resolver, log: log, lookupErrors: map[state.DNSQuery]string{},
		lastAppliedKeyvalState: &state.State{}, cancelStateFileImport: func() {}, startupSyncProgress: make(chan struct{}, 1),
		removalStates:         map[state.DNSQuery]*removalState{},
		removedServersChanged: make(chan struct{}, 1),
		inheritedRecords:      map[state.DNSQuery][]config.Record{},
		keyUse:                keyUse{releasedAt: map[string]time.Time{}},
		configDrift: configDrift{
			publishedByNode:        map[string]publishedHash{},
			diffsByNode:            map[string]string{},
			fingerprintFetchFailed: map[string]bool{},
		},
	}
}

// Attach connects f to the cluster that it observes, which must not be open yet.
func (f *Syncer) Attach(c *cluster.Cluster) {
	f.cluster = c
	c.SetSiteComparison(f.hasOtherSites)
	f.service = serviceMonitor{tracker: reach.NewTracker(f.Balancer, c), wakeup: make(chan struct{}, 1)}
	f.Balancer.FollowReadiness(func() lb.Readiness { return readinessOf(c.Readiness().Decision().State) })
	f.endpoints = &endpointStore{documents: c.Store(), log: f.log, wakeup: make(chan struct{}, 1), byKey: map[string]*storedEndpoints{}}
	if c.Config() == nil {
		return
	}
	self := string(c.SelfID())
	f.sessionSync = &sessionSync{
		tasks:                    c.Tasks(),
		selfID:                   self,
		balancer:                 f.Balancer,
		liveNodes:                newLiveNodes(),
		callNode:                 c.Call,
		otherNodeIDs:             c.OtherServingNodes,
		localities:               c.Localities,
		nodeIDsNotInGossip:       c.ServingNodesNotInGossip,
		committedState:           c.State,
		localOCSPResponse:        f.Balancer.OCSPResponse,
		deriveBootstrapStickyKey: c.DeriveBootstrapStickyKey,
		callAddr: func(ctx context.Context, addr, method string, body []byte) ([]byte, error) {
			return c.Link().Call(ctx, addr, method, body)
		},
		sendSessions: func(to []string, zone string, list []gossip.StickySession) error {
			return c.Gossip().SendSessions(to, zone, list)
		},
		sendRateLimitCounts: func(to []string, zone string, list []gossip.RateLimitCount) {
			c.Gossip().SendRateLimitCounts(to, zone, list)
		},
	}
	f.discoveryCoordinator = &discoveryCoordinator{
		selfID: self, committedState: c.State, endpoints: f.endpoints, log: f.log, gossipRecords: f, hasLeader: f.hasLeader,
		nodeName:       c.NodeName,
		aliveNodeIDs:   f.aliveNodeIDs,
		currentNodeIDs: func() []string { return c.NodesWith(capability.Current) },
		propose: func(ctx context.Context, cmd state.Command) (state.Result, error) {
			return c.Raft().Propose(ctx, cmd)
		},
		requestLookupResult: func(ctx context.Context, node string, body []byte) ([]byte, error) {
			return c.Call(ctx, node, rpcLookupResult, body)
		},
		wakeup: make(chan struct{}, 1), disagreements: map[state.DNSQuery]string{}, leaderlessTimeout: leaderlessTimeout, handoverTimeout: handoverTimeout,
	}
	c.HandleMembersOnly(rpcLookupResult, f.handleLookupResult)
	c.HandleMembersOnly(rpcDiscoveryUse, f.handleDiscoveryUse)
	c.Handle(rpcFindSession, func(ctx context.Context, from transport.RemoteNode, body []byte) ([]byte, error) {
		// Also serve a node that is still joining: it already has clients and receives sticky sessions by gossip.
		if !c.IsMember(from) && !c.IsJoining(from.ID) {
			return nil, cluster.ErrNotMember
		}
		return f.handleFindSession(ctx, body)
	})
	c.HandleMembersOnly(rpcFindStickyKey, f.handleFindStickyKey)
	c.HandleMembersOnly(rpcDirectiveHashes, f.handleDirectiveHashes)
	c.Handle(rpcOCSPStaple, f.handleStaple)
	c.Handle(cluster.RPCHashMapping, f.handleHashMapping)
	c.Handle(rpcStartupSync, f.handleStartupSync)
	c.Handle(rpcPushSessions, f.handlePushSessions)
	f.Balancer.DelayListen()
	f.applyStickyKeys(c.State()) // the Raft state is still empty, so this applies only the sticky cookie key derived from the cluster secret
}

// isClustered reports whether the configuration has a cluster block. f may be nil.
func (f *Syncer) isClustered() bool { return f != nil && f.sessionSync != nil }

func (f *Syncer) hasLeader() bool { return f.leaderID() != "" }

func (f *Syncer) leaderID() string {
	raft := f.cluster.Raft()
	if raft == nil {
		return ""
	}
	leader, _ := raft.Leader()
	return string(leader)
}

// aliveNodeIDs includes this node and the leader, but no other witness. A starting node can reach the leader before gossip lists any
// other node, and must not take itself for the only one that looks up names.
func (f *Syncer) aliveNodeIDs() []string {
	ids := append(f.cluster.OtherServingNodes(), f.selfID)
	if leader := f.leaderID(); leader != "" && !slices.Contains(ids, leader) && !f.cluster.IsWitnessNode(leader) {
		ids = append(ids, leader)
	}
	return ids
}

// Subscribe implements cluster.Observer.
func (f *Syncer) Subscribe(o *gossip.Options) {
	o.OnHealthReports = f.onHealthReports
	o.OnRecordsInSync = f.refreshHealthReports
	o.OnRecords = f.onGossipRecords
	o.OnStickySessions = f.onSessions
	o.OnRateLimitCounts = f.onRateLimitCounts
}

// Run implements cluster.Observer.
func (f *Syncer) Run(ctx context.Context) {
	f.cluster.Go("discovery coordinator", func() { f.runDiscoveryCoordinator(ctx) })
	f.cluster.Go("sticky session rebalancing", func() { f.runSessionRebalancer(ctx) })
	f.cluster.Tasks().Loop(ctx.Done(), "state synchronization", func() { f.runPeriodicTasks(ctx) })
	f.flushRecentSessions()
}

func (f *Syncer) runPeriodicTasks(ctx context.Context) {
	for tick.Await(ctx, time.Second) {
		f.thinHealthChecks()
		f.openReportGateIfDue()
		f.cluster.Gossip().SetClientConns(uint16(min(f.Balancer.OpenClientConns(), math.MaxUint16)))
		f.retryConfigComparisons()
	}
}

// LastFaultAt implements lb.Options.LastFaultAt.
func (f *Syncer) LastFaultAt() time.Time { return f.cluster.LastFaultAt() }

// AnnounceDrain reports that the node is shutting down. f may be nil.
func (f *Syncer) AnnounceDrain() {
	if f != nil {
		f.cluster.Readiness().Update(func(facts *readiness.Facts) { facts.Stopping = true })
		f.cluster.AwaitReadinessBroadcast()
	}
}

// Rejoin reopens the cluster after a failed upgrade. The caller must then call ApplyConfig.
func (f *Syncer) Rejoin() error {
	if err := f.cluster.Reopen(); err != nil {
		return err
	}
	f.cluster.AwaitReadinessBroadcast()
	return nil
}

// ApplyConfig publishes the hash of a newly activated configuration to the other nodes, and starts importing its
// upstream state files into Raft.
func (f *Syncer) ApplyConfig(cfg *config.Config) {
	f.updateFingerprint(cfg)
	f.startServiceMonitor()
	f.cancelStateFileImport()
	ctx, cancel := context.WithCancel(f.cluster.Context())
	f.cancelStateFileImport = cancel
	f.cluster.Go("state file import", func() { f.importStateFiles(ctx, cfg) })
	f.startDiscoveryCleanup(cfg.Shared != nil)
	f.cluster.Go("found name storage", func() { f.saveFoundNames(ctx) })
	upstreams := cfg.Upstreams()
	drainsRemoved := slices.ContainsFunc(upstreams, func(u *config.Upstream) bool { return u.DrainRemoved > 0 })
	if drainsRemoved {
		f.cluster.Go("removed server storage", func() { f.saveRemovedServers(ctx) })
	}
	keepsNotFound := slices.ContainsFunc(upstreams, func(u *config.Upstream) bool { return u.Resolver != nil && u.Resolver.KeepNotFound })
	storesAnswers := len(cfg.Providers) > 0 || keepsNotFound || drainsRemoved
	if !f.isClustered() && storesAnswers {
		f.cluster.Go("endpoint storage", func() { f.saveEndpoints(ctx) })
	}
}
