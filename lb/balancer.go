package lb

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/filecache"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/htpasswd"
	"github.com/weir-lb/weir/lb/httpserver"
	"github.com/weir-lb/weir/lb/internal/hostsfile"
	"github.com/weir-lb/weir/lb/internal/websocket"
	"github.com/weir-lb/weir/lb/internal/worklist"
	"github.com/weir-lb/weir/lb/jwt"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/oidc"
	"github.com/weir-lb/weir/lb/otel"
	"github.com/weir-lb/weir/lb/quicserver"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/yield"
)

// Balancer is the data plane. It serves one configuration at a time and switches to the next with zero downtime. Its
// methods are safe for concurrent use, except that only one Prepare and Start sequence may run at a time.
type Balancer struct {
	options            Options
	sockets            *listen.SocketSet
	httpServer         *httpserver.Front
	quicServer         *quicserver.Server
	streamServer       *stream.Streams
	webSockets         websocket.Set
	ticketKeys         *tlsconfig.TicketKeys
	rsaSigningCPUSlots *yield.CPUSlots
	managedCerts       *tlsconfig.ManagedStore
	stopCertWatcher    atomic.Pointer[context.CancelFunc]
	ocsp               *tlsconfig.OCSPClient
	stickyKeys         *stickyKeys
	clusterPublisher   *clusterPublisher
	upstreamTable      upstream.Table
	idleConnSweeper    connpool.Sweeper
	retryBudgetsInUse  worklist.List[*connpool.RetryBudget]
	caches             cache.ZoneSet
	deferredPurges     func() []Purge // may be nil
	healthChecker      *health.Checker
	onDemandUpstreams  onDemandUpstreamCache
	passwordFiles      *htpasswd.FileCache
	jwtKeyFiles        *filecache.Cache[*jwt.KeySet]
	oidc               *oidc.Service
	keyvals            keyval.StoreSet
	upgradeReplica     upgradeReplicaState
	canaryReleases     canaryReleaseSet
	stats              *stats.Collector
	systemResolver     *hostsfile.Resolver // for the names in a configuration
	spanExporters      *otel.ExporterGroup
	recorder           site.Recorder // may be nil
	isSandbox          bool

	currentGen       atomic.Pointer[generation]
	lastGenerationID atomic.Uint64                    // number of the most recently compiled configuration
	readiness        atomic.Int32                     // holds a Readiness value
	readinessSource  atomic.Pointer[func() Readiness] // see FollowReadiness
	traces           traceBuffer
	adminRequests    atomic.Int64 // requests to api, metrics and dashboard locations

	quicBudget                                         atomic.Int64 // in bytes; see updateMemoryBudgets
	lowFDsWarning, lowMemoryWarning, quicBudgetWarning shedWarning

	acceptPaused atomic.Bool // set by PauseAccept during a binary upgrade, so that only the new process accepts connections
	closed       atomic.Bool
	stop         chan struct{}
}

// saveUpstreamStateFiles rewrites the upstream state files that are out of date. It does nothing in a replica, the process that
// does not own the shared state during a binary upgrade.
func (b *Balancer) saveUpstreamStateFiles(g *generation) (err error) {
	if b.upgradeReplica.isReplica.Load() {
		return nil
	}
	for _, z := range g.upstreams {
		if z.stateFile != nil {
			err = errors.Join(err, z.stateFile.save(z.upstream.ServersWithAdminStates()))
		}
	}
	return err
}

// upgradeReplicaState is used during a binary upgrade while this balancer is a replica, that is, while the other weir process
// owns the shared state.
type upgradeReplicaState struct {
	isReplica atomic.Bool

	mu                    sync.Mutex
	peerHealthFromPrimary map[upstream.PeerID]upstream.HealthStatus // health check results from the other process of a binary upgrade
	healthChecksStopped   bool
}
