package failover

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/zone"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/bgp"
	"github.com/weir-lb/weir/node/failover/reach"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/steering"
	"github.com/weir-lb/weir/node/failover/vip"
)

// Options holds the dependencies of a Service.
type Options struct {
	Cluster  clusterAPI
	Balancer balancerAPI
	Steering steering.Options

	Speaker       *bgp.Speaker  // nil without a bgp block
	Loopback      *vip.Loopback // nil unless the configuration has addresses for it
	InheritedVIPs vip.Handover  // from the old process of an upgrade, or nil

	OpenVIPHolder func([]config.VirtualIP) (vip.VIPHolder, error) // its result adds and removes virtual IPs
	BindDNSSocket func(*listen.AddressSpec) (*os.File, error)
	HasOtherSites func() bool // see vip.Options
}

// Replica describes a node that gets its routes from Kubernetes, and therefore serves whether or not the cluster admits it.
type Replica interface {
	// HasRoutes reports whether the node has loaded its first routes. Until then it can take nobody's traffic.
	HasRoutes() bool
	// OutdatedCause returns why the node has the fault capability.Outdated, or "".
	OutdatedCause() string
}

// Service is the failover of one node. It implements cluster.Failover and admin.Feature, and is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env       *admin.Env
	opts      Options
	cluster   clusterAPI
	balancer  balancerAPI
	replica   Replica        // nil unless the node is an Ingress controller
	txtSource zone.TXTSource // may be nil
	bgpQuery  *admin.Query[admin.None, []bgp.SessionStatus]

	readiness    *readiness.Owner
	factsMu      task.SlowMutex // keeps older facts from replacing newer ones
	factsChanged chan struct{}  // wakes followCluster
	partedAt     time.Time      // when the partner was last alive only through the witness; guarded by factsMu

	dismissalMu sync.Mutex
	dismisses   bool // see dismissIdleClients

	reach        *reach.Tracker
	reachChanged chan struct{} // wakes monitorService: this node has entered service, or another has changed its state or its probe results
	fullAt       time.Time     // used only by checkService

	steering *steering.Service
	agent    atomic.Pointer[vip.Agent] // nil without virtual IPs

	// Only the goroutine that starts, upgrades and stops the node uses these.
	hasStarted  bool
	probingDone <-chan struct{}                // ends the running monitorService
	dnsServer   *zone.Server                   // nil unless it runs
	vipHandover vip.Handover                   // for the next agent
	flapFile    *durable.File[vip.FlapHistory] // nil without virtual IPs
}

// New returns the Service of a node whose cluster is not open yet. The balancer's readiness follows it from now on.
func New(env *admin.Env, o Options) *Service {
	s := &Service{
		env:          env,
		opts:         o,
		cluster:      o.Cluster,
		balancer:     o.Balancer,
		factsChanged: make(chan struct{}, 1),
		reachChanged: make(chan struct{}, 1),
		vipHandover:  o.InheritedVIPs,
	}
	s.readiness = readiness.NewOwner(s.onDecision, s.logf)
	s.reach = reach.NewTracker(o.Balancer, o.Cluster, s)
	s.steering = steering.New(env, o.Cluster, o.Balancer, s, o.Steering)
	s.bgpQuery = admin.NewQuery(env, "bgp-sessions", func(admin.None) []bgp.SessionStatus { return o.Speaker.Status() })
	o.Balancer.FollowReadiness(func() lb.Readiness { return readinessOf(s.readiness.Decision().State) })
	return s
}

// SetReplica makes this node a Replica. It must be called before the cluster opens.
func (s *Service) SetReplica(r Replica) { s.replica = r }

// Steering returns the feature that keeps connections alive while an address moves. It is nil if s is.
func (s *Service) Steering() *steering.Service {
	if s == nil {
		return nil
	}
	return s.steering
}

// Start implements cluster.Failover. After a failed upgrade, the node rejoins even if the DNS server cannot start.
func (s *Service) Start() error {
	isRestart := s.hasStarted
	s.hasStarted = true
	ctx := s.cluster.Context()
	s.cluster.Go("readiness", func() { s.followCluster(ctx) })
	s.agent.Load().Start()
	err := s.startDNSServer()
	if err != nil && isRestart {
		s.env.Log.Logf(errorlog.Alert, 0, "cluster: cannot restart the DNS server after the failed upgrade: %v", err)
		return nil
	}
	return err
}

// Stop implements cluster.Failover.
func (s *Service) Stop(announceStop func()) error {
	var failed []error
	if s.dnsServer != nil {
		if err := s.dnsServer.Close(); err != nil {
			failed = append(failed, fmt.Errorf("stop DNS server: %w", err))
		}
		s.dnsServer = nil
	}
	if agent := s.agent.Load(); agent != nil {
		if err := agent.Close(announceStop); err != nil {
			failed = append(failed, fmt.Errorf("release virtual IPs: %w", err))
		}
	}
	return errors.Join(failed...)
}

// OnMembers implements cluster.Failover.
func (s *Service) OnMembers() {
	notify(s.reachChanged) // a node that has become impaired waits only briefly for the probe results of its successors
	s.agent.Load().Wake()
	s.wakeComparison()
}

// OnViewChange implements cluster.Failover.
func (s *Service) OnViewChange() { s.agent.Load().Wake() }

// OnRecords implements cluster.Failover.
func (s *Service) OnRecords(list []gossip.Record) {
	if slices.ContainsFunc(list, func(r gossip.Record) bool { return r.Kind == reach.RecordKind }) {
		notify(s.reachChanged)
	}
}

func (s *Service) logf(level, format string, args ...any) {
	l, err := errorlog.ParseLevel(level)
	if err != nil {
		l = errorlog.Error
	}
	s.env.Log.Logf(l, 0, format, args...)
}

func notify(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
