// Package monitor observes the node and the cluster: status, health summary, history, traffic and traces. It is an admin.Feature,
// and merges the problems and events of all the others.
//
//	routes.go       the operations; the files model_*.go have their documents
//	status.go       the status of this node and its cluster
//	health.go       the health summary: merges the problems of all nodes
//	overview.go     what the metrics show of the cluster, which the nodes of a large one share
//	healthrules.go  the problems of traffic, the node and the cluster; kinds.go lists them
//	metrics.go      the Prometheus metrics of health and of the cluster
//	failover.go     the virtual IPs and BGP sessions in the status
//	observer.go     observes this node once a second; tracker.go derives start times and events
//	problemlog.go   logs the start and end of problems; builds.go reports a mix of builds, and discovery.go records discovery events
//	upstreamwatch.go  failing and slow servers, and full upstreams; serverwindow.go has the test, and servererrors.go the history
//	timeline.go     merges the recorded series and events of all nodes; gaps.go finds the periods that are unknown
//	archiver.go     keeps totals and events on disk; copier.go copies them to other nodes, and upgrade.go to a new process
//	traffic.go      statistics of routes, top clients and paths; traces.go has recent failed requests
//	rates.go        derives rates from two snapshots of the counters, for "weir top"
//	stream.go       server-sent events; livestats.go has those about traffic
package monitor

import (
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/internal/memo"
)

// Options holds the dependencies of a Service.
type Options struct {
	Env      *admin.Env
	Cluster  clusterAPI
	Syncer   syncerAPI
	Pools    poolsAPI
	Balancer balancerAPI
	Servers  *servers.Service
	Members  *members.Service
	Certs    *certs.Service
	Failover *failover.Service
	// FirstStart means that the node has never run before, so no earlier traffic of it can be missing.
	FirstStart bool
}

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	cluster  clusterAPI
	syncer   syncerAPI
	pools    poolsAPI
	balancer balancerAPI
	opts     Options
	observer observer
	hub      updateHub
	history  history.History // this node's statistics and events of the last 24 hours
	archive  history.Archive
	archiver archiver
	overview memo.Value[Overview]

	isProblemLogStopped atomic.Bool

	upstreams         upstreamWatch
	stalls            stallWatch
	serverErrors      history.History // apart from history, so that servers and routes do not displace each other
	attemptsQuery     *admin.Query[[]serverRef, []comparisons]
	serverErrorsQuery *admin.Query[history.Query, []history.Series]

	healthQuery   *admin.Query[admin.None, healthReport]
	overviewQuery *admin.Query[admin.None, Overview]
	seriesQuery   *admin.Query[history.Query, []history.Series]
	totalsQuery   *admin.Query[history.Query, archivedTotals]
	eventsQuery   *admin.Query[EventQuery, []history.Event]
	samplesQuery  *admin.Query[sampleRequest, []stats.Sample]
	topQuery      *admin.Query[admin.None, []stats.TopRow]
	activityQuery *admin.Query[sampleRequest, NodeActivity]
	tracesQuery   *admin.Query[TraceQuery, []TracedRequest]
	statsQuery    *admin.Query[admin.None, LiveStats]
}

// New returns the Service of a node whose cluster is not open yet.
func New(o Options) *Service {
	env := o.Env
	svc := &Service{env: env, cluster: o.Cluster, syncer: o.Syncer, pools: o.Pools, balancer: o.Balancer, opts: o}
	svc.observer.svc = svc
	svc.observer.logged = problemLog{}
	svc.upstreams = upstreamWatch{take: svc.balancer.TakeUpstreamActivity, statesOf: svc.peerStates}
	svc.stalls = stallWatch{
		visitWaits:    svc.balancer.VisitServerWaits,
		hangingProbes: func(key string) map[string]bool { return svc.balancer.HangingProbes(config.UpstreamKey(key)) },
		topRows:       svc.balancer.TopClientsAndPaths,
		lastAnswers:   svc.upstreams.lastAnswers,
	}
	svc.attemptsQuery = admin.NewQuery(env, "server-attempts", func(list []serverRef) []comparisons { return svc.upstreams.compare(time.Now(), list) })
	svc.serverErrorsQuery = admin.NewQuery(env, "history-server-errors", svc.localServerErrors)
	svc.archiver = archiver{env: env, cluster: svc.cluster, history: &svc.history, archive: &svc.archive, firstStart: o.FirstStart}
	svc.handleCopies()
	svc.healthQuery = admin.NewQuery(env, "health-report", svc.observer.localHealthReport)
	svc.healthQuery.Timeout = healthTimeout
	svc.overviewQuery = admin.NewQuery(env, "health-overview", func(admin.None) Overview {
		return svc.overview.Get(overviewMaxAge, svc.collectOverview)
	})
	svc.seriesQuery = admin.NewQuery(env, "history-series", svc.localHistory)
	svc.totalsQuery = admin.NewQuery(env, "history-totals", svc.localTotals)
	svc.eventsQuery = admin.NewQuery(env, "history-events", svc.localEvents)
	svc.samplesQuery = admin.NewQuery(env, "routes", svc.localSeries)
	svc.topQuery = admin.NewQuery(env, "top", svc.localTopRows)
	svc.activityQuery = admin.NewQuery(env, "activity", svc.localActivity)
	svc.tracesQuery = admin.NewQuery(env, "traces", svc.localTraces)
	admin.NewQuery(env, "trace-samples", svc.localTraces) // COMPAT(0.3.0): It asks for samples under this name.
	svc.statsQuery = admin.NewQuery(env, "live-stats", svc.localLiveStats)
	svc.statsQuery.AddPath(env, "figures")
	return svc
}

// Controllers implements admin.Feature.
func (svc *Service) Controllers() []admin.Controller {
	return []admin.Controller{
		{Name: "health monitor", Run: svc.observer.run},
		{Name: "health comparison", Run: svc.compareNodes, PrimaryOnly: true},
		{Name: "statistics archive", Run: svc.archiver.run, PrimaryOnly: true},
		{Name: "statistics copies", Run: svc.runCopier, PrimaryOnly: true},
	}
}
