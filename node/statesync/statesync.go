// Package statesync moves state between the balancer and the cluster. Package poolsync does the same for discovered servers.
//
//	state                     carried by        file
//	upstream edits, keyvals   Raft              apply.go
//	sticky and ticket keys    Raft              keys.go
//	health reports            gossip            health.go
//	sessions, limit counts    gossip and RPC    sessions.go, newsessions.go, rebalance.go
//	configuration hashes      gossip and RPC    drift.go, fingerprint.go
//
// A clustered node fetches sessions and keys before it opens its client ports; see startup.go. A standalone node uses
// only the Raft state.
package statesync

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/statesync/overlay"
	"github.com/weir-lb/weir/node/transport"
)

// Syncer connects a balancer to the cluster. It implements lb.ClusterSync and cluster.Observer.
type Syncer struct {
	Balancer           *lb.Balancer       // must be set before Attach
	Pools              poolsAPI           // must be set before the cluster is opened
	SharedConfigWaiter SharedConfigWaiter // may be nil; must be set before the cluster is opened
	// ReportPortsListen is called when the startup sync has opened the client ports. It must be set before the cluster is opened.
	ReportPortsListen func()

	// oldProcessHashesByAddress is set by LoadHashOrigin.
	oldProcessHashesByAddress bool
	isTakingOver              bool // set by SyncBeforeTakeover

	log     *errorlog.Logger
	cluster *cluster.Cluster

	*sessionSync // nil on a standalone node

	overlayWriter overlayWriter

	// overlayBuilder and the fields after it record which cluster state has been applied to the balancer. One goroutine
	// at a time uses them.
	overlayBuilder         overlay.Builder
	stickyRing, ticketRing state.KeyRing
	bootstrapStickyKey     []byte       // sticky key derived from the cluster secret
	lastAppliedKeyvalState *state.State // the state whose keyval entries were last applied to the balancer

	applyingState bool // used only by OnState

	sharesHealthChecks atomic.Bool // this node is one of several that check the peers
	reportGate         reportGate
	peerIndex          peerIndex // used only by gossip's callbacks

	cancelStateFileImport context.CancelFunc // stops importing the upstreams' state files into Raft
	startupSyncProgress   chan struct{}      // signals that the startup sync is progressing
	clientPortsOpen       atomic.Bool        // the client ports are open

	driftMu     task.SlowMutex
	configDrift configDrift
}

// poolsAPI is the part of poolsync.Service that follows the cluster's events. A Syncer passes them on, because their order among its own
// steps matters.
type poolsAPI interface {
	LoadDocuments()
	OnMembersChanged()
	ReassignLookupRoles()
	RunCoordinator(ctx context.Context)
	SetDNSWatches(queries []lb.DNSQuery)
}

// New returns a Syncer, which does nothing until Attach connects it to a cluster.
func New(log *errorlog.Logger) *Syncer {
	return &Syncer{
		log:                    log,
		lastAppliedKeyvalState: &state.State{},
		cancelStateFileImport:  func() {},
		startupSyncProgress:    make(chan struct{}, 1),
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
	if c.Config() == nil {
		return
	}
	f.sessionSync = &sessionSync{
		tasks:                    c.Tasks(),
		selfID:                   string(c.SelfID()),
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

func (f *Syncer) hasLeader() bool {
	raft := f.cluster.Raft()
	if raft == nil {
		return false
	}
	leader, _ := raft.Leader()
	return leader != ""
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
	f.cluster.Go("discovery coordinator", func() { f.Pools.RunCoordinator(ctx) })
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

// ApplyConfig publishes the hash of a newly activated configuration to the other nodes, and starts importing its
// upstream state files into Raft.
func (f *Syncer) ApplyConfig(cfg *config.Config) {
	f.updateFingerprint(cfg)
	f.cancelStateFileImport()
	ctx, cancel := context.WithCancel(f.cluster.Context())
	f.cancelStateFileImport = cancel
	f.cluster.Go("state file import", func() { f.importStateFiles(ctx, cfg) })
}
