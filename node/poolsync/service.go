package poolsync

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/capability"
)

// Options holds the dependencies of a Service that exist before the cluster does.
type Options struct {
	Balancer balancerAPI // may be nil if only PreResolve is called
	Resolver *discovery.Resolver
	Log      *errorlog.Logger

	// These are for the connections to Consul and Kubernetes; see discovery.Registries.
	Host     host.Host
	Tasks    *task.Supervisor
	ReadFile func(name string) ([]byte, error) // config.ReadFile if nil
}

// Service owns the state of discovery on one node. Once it is attached, it is safe for concurrent use, except that calls of ApplyConfig
// must not overlap.
type Service struct {
	balancer   balancerAPI
	resolver   *discovery.Resolver
	registries discovery.Registries
	log        *errorlog.Logger

	localProvider     discovery.Provider // nil without SetLocalProvider
	localProviderName string

	// Attach sets these.
	cluster     clusterAPI
	syncer      syncerAPI
	endpoints   *endpointStore
	coordinator *coordinator // nil on a standalone node

	foundNamesRevision    atomic.Uint64 // see loadFoundNames
	removedServersChanged chan struct{} // wakes saveRemovedServers
	rechecks              recheckInbox
	partialAnswers        partialAnswers
	cancelStorage         context.CancelFunc // ends the tasks of the last ApplyConfig; used only there

	// The three locks are acquired in the order of their declaration. Each guards the fields below it.

	watchMu      task.SlowMutex            // serializes starting and stopping watches
	localWatches map[state.DNSQuery]func() // the stop functions

	applyMu                 task.SlowMutex // held in applyRecords, so that older records cannot overwrite newer ones
	removalStates           map[state.DNSQuery]*removalState
	inheritedRemovedServers map[state.DNSQuery][]upstream.RemovedServer // from the old process of an upgrade

	mu               sync.Mutex
	watches          map[state.DNSQuery]*queryWatch     // replaced under watchMu too, so either lock suffices to read the map
	lookupErrors     map[state.DNSQuery]string          // last lookup error logged for each DNS name
	inheritedRecords map[state.DNSQuery][]config.Record // see handover.go
	keyUse           keyUse
}

// New returns a Service. Until Attach connects it to a cluster, it only looks up names and services.
func New(o Options) *Service {
	if o.ReadFile == nil {
		o.ReadFile = config.ReadFile
	}
	return &Service{
		balancer:              o.Balancer,
		resolver:              o.Resolver,
		registries:            discovery.Registries{ReadFile: o.ReadFile, Resolver: o.Resolver, Tasks: o.Tasks, Host: o.Host},
		log:                   o.Log,
		removedServersChanged: make(chan struct{}, 1),
		rechecks:              recheckInbox{wakeup: make(chan struct{}, 1)},
		partialAnswers:        partialAnswers{all: partialAnswerSet{}},
		cancelStorage:         func() {},
		removalStates:         map[state.DNSQuery]*removalState{},
		lookupErrors:          map[state.DNSQuery]string{},
		inheritedRecords:      map[state.DNSQuery][]config.Record{},
		keyUse:                keyUse{releasedAt: map[string]time.Time{}},
	}
}

// Attach connects s to a cluster, which must not be open yet.
func (s *Service) Attach(c clusterAPI, syncer syncerAPI) {
	s.cluster = c
	s.syncer = syncer
	s.balancer.OnUnreachable(s.reportUnreachable)
	s.endpoints = &endpointStore{documents: c.Store(), log: s.log, wakeup: make(chan struct{}, 1), byKey: map[string]*storedEndpoints{}}
	if c.Config() == nil {
		return
	}
	s.coordinator = &coordinator{
		selfID:         string(c.SelfID()),
		aliveNodeIDs:   s.aliveNodeIDs,
		currentNodeIDs: func() []string { return c.NodesWith(capability.Current) },
		nodeName:       c.NodeName,
		committedState: c.State,
		endpoints:      s.endpoints,
		hasLeader:      s.hasLeader,
		propose: func(ctx context.Context, cmd state.Command) (state.Result, error) {
			return c.Raft().Propose(ctx, cmd)
		},
		requestLookupResult: func(ctx context.Context, node string, body []byte) ([]byte, error) {
			return c.Call(ctx, node, rpcLookupResult, body)
		},
		log:               s.log,
		gossipRecords:     s,
		handoverTimeout:   handoverTimeout,
		wakeup:            make(chan struct{}, 1),
		leaderlessTimeout: leaderlessTimeout,
		disagreements:     map[state.DNSQuery]string{},
	}
	c.HandleMembersOnly(rpcLookupResult, s.handleLookupResult)
	c.HandleMembersOnly(rpcRecheck, s.handleRecheck)
	c.HandleMembersOnly(rpcDiscoveryUse, s.handleDiscoveryUse)
}

// isClustered reports whether the configuration has a cluster block.
func (s *Service) isClustered() bool { return s.coordinator != nil }

// ApplyConfig starts the background tasks that a newly activated configuration needs, and ends those of the previous one. It must be
// called again after the cluster has been reopened.
func (s *Service) ApplyConfig(cfg *config.Config) {
	s.cancelStorage()
	ctx, cancel := context.WithCancel(s.cluster.Context())
	s.cancelStorage = cancel
	s.startTasks(cfg.Shared != nil)
	s.cluster.Go("found name storage", func() { s.saveFoundNames(ctx) })
	upstreams := cfg.Upstreams()
	drainsRemoved := slices.ContainsFunc(upstreams, func(u *config.Upstream) bool { return u.DrainRemoved > 0 })
	mayKeepOmitted := slices.ContainsFunc(upstreams, func(u *config.Upstream) bool {
		return u.Resolver != nil && u.Sticky.Kind != config.NotSticky
	})
	if drainsRemoved || (mayKeepOmitted && s.isClustered()) {
		s.cluster.Go("removed server storage", func() { s.saveRemovedServers(ctx) })
	}
	keepsNotFound := slices.ContainsFunc(upstreams, func(u *config.Upstream) bool { return u.Resolver != nil && u.Resolver.KeepNotFound })
	storesAnswers := len(cfg.Providers) > 0 || keepsNotFound || drainsRemoved
	if !s.isClustered() && storesAnswers {
		s.cluster.Go("endpoint storage", func() { s.saveEndpoints(ctx) })
	}
}

// LoadDocuments reads what other nodes have found out about names. It must be called for each committed state, before the lookups that
// follow from that state begin.
func (s *Service) LoadDocuments() {
	s.loadFoundNames()
	s.partialAnswers.load(s.endpoints.documents)
}

// Close stops all watches and lookups.
func (s *Service) Close() {
	s.SetDNSWatches(nil)
	s.resolver.Close()
}

// notify signals a channel with a buffer of one, without blocking.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
