package steering

import (
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/configblocks"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/vip"
)

// updateInterval is the time between two probes of a path, and the longest that a change of the cluster goes unnoticed.
const updateInterval = 200 * time.Millisecond

// standingInterval is the same for a holder that passes nothing on.
const standingInterval = 500 * time.Millisecond

// Cluster is the part of cluster.Cluster that the feature uses.
type Cluster interface {
	Call(ctx context.Context, id, method string, body []byte) ([]byte, error)
	HandleMembersOnly(method string, h func(ctx context.Context, body []byte) ([]byte, error))
	Members() []gossip.Member
}

// failoverAPI is the part of failover.Service that the feature uses.
type failoverAPI interface {
	Nodes() (self placement.Node, others []placement.Node)
	Readiness() *readiness.Owner
}

// Balancer is the part of lb.Balancer that the feature uses.
type Balancer interface {
	Clients() iter.Seq[lb.Client]
	CloseClients(matches func(lb.Client) bool)
	CloseWebSockets(ctx context.Context, addrs []netip.Addr, period time.Duration)
	DrainIPs(addrs []netip.Addr, lost bool) (removed func())
	Handshakes(addr netip.Addr) []client.Handshake
	ProbeAcks(matches func(lb.Client) bool) []client.AckProbe
	RecordHandshakes(addrs []netip.Addr)
	SetLeftAddrs(addrs []netip.Addr)
	EachListenerOf(addr netip.Addr, do func(*os.File) error) error
	Listeners() []listen.AddressSpec
	QUICIDs() []uint32
	UDPSessions() []lb.Client
}

// Options configures a Service.
type Options struct {
	Config *config.Config // that the node has started with
	// OpenSteerer is called when the first address needs it, and again after the rollback of an upgrade.
	OpenSteerer     func() (netif.Steerer, error)
	MarkListener    func(*os.File) error // see steerer.MarkListener
	HasOldProcesses func() bool          // reports whether processes of earlier upgrades still have clients
	IsUpgrade       bool
}

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	opts     Options
	env      *admin.Env
	cluster  Cluster
	balancer Balancer
	failover failoverAPI
	kernel   netif.Kernel
	selfID   string

	wake       chan struct{}
	holding    atomic.Pointer[holding]
	assigned   atomic.Pointer[[]netip.Addr]
	origin     atomic.Uint64 // see nodeOffers
	config     atomic.Pointer[config.Config]
	snapshot   atomic.Pointer[snapshot]
	isPrepared atomic.Bool // see IsPrepared
	calls      sync.WaitGroup

	mu                       task.SlowMutex  // held during calls of the Steerer
	ctx                      context.Context // nil unless the loop is running
	beganAt                  time.Time       // of the loop
	updatedAt                time.Time
	steerer                  netif.Steerer // nil until it is needed
	addresses                []*address    // the list does not change
	peers                    map[string]*peer
	own                      nodeOffers
	limit                    keepLimit
	census                   census
	isStopping               bool
	sources                  sources
	leftAddrs, recordedAddrs []netip.Addr // what the balancer was told last
	promptedAt               time.Time    // when the present promptInterval began
	promptsLeft              int
}

// holding is what the agent of the virtual IPs has reported last.
type holding struct {
	vip.Holding
	number uint64 // of the report
}

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env, cluster Cluster, balancer Balancer, failover failoverAPI, o Options) *Service {
	s := &Service{
		opts:      o,
		env:       env,
		cluster:   cluster,
		balancer:  balancer,
		failover:  failover,
		kernel:    vip.KernelOf(env.Host),
		wake:      make(chan struct{}, 1),
		addresses: addressesOf(o.Config),
		peers:     map[string]*peer{},
		own:       nodeOffers{Process: rand.Uint64()},
	}
	s.origin.Store(s.own.Process)
	s.holding.Store(&holding{})
	s.assigned.Store(new([]netip.Addr))
	s.config.Store(o.Config)
	s.snapshot.Store(&snapshot{})
	s.isPrepared.Store(o.IsUpgrade || !slices.ContainsFunc(s.addresses, func(a *address) bool { return a.isRouted }))
	cluster.HandleMembersOnly(rpcOffers, s.handleOffers)
	cluster.HandleMembersOnly(rpcConnections, s.handleConnections)
	cluster.HandleMembersOnly(rpcLostConnections, s.handleLostConnections)
	cluster.HandleMembersOnly(rpcComparison, s.handleComparison)
	return s
}

// Controllers implements admin.Feature.
func (s *Service) Controllers() []admin.Controller {
	if len(s.addresses) == 0 {
		return nil
	}
	return []admin.Controller{
		{Name: "packet steering", Run: s.run, PrimaryOnly: true},
		{Name: "connection lists", Run: s.publishConnections, PrimaryOnly: true},
	}
}

// ConfigChanged implements admin.ConfigListener.
func (s *Service) ConfigChanged(cfg *config.Config) { s.config.Store(cfg) }

// SetHolding implements vip.ConnectionKeeper.
func (s *Service) SetHolding(h vip.Holding) {
	before := s.holding.Load()
	s.holding.Store(&holding{Holding: h, number: before.number + 1})
	if !reflect.DeepEqual(h, before.Holding) {
		s.wakeLoop()
	}
}

// SetAssigned implements vip.ConnectionKeeper.
func (s *Service) SetAssigned(addrs []netip.Addr) {
	if before := s.assigned.Swap(&addrs); !slices.Equal(addrs, *before) {
		s.wakeLoop()
	}
}

// CanKeep implements vip.ConnectionKeeper.
func (s *Service) CanKeep(addr netip.Addr) bool {
	return s.findAddress(addr) != nil && !s.snapshot.Load().cannotKeep[addr]
}

// IsPrepared reports whether the node knows where the connections of its BGP addresses are. Until then, a route would cause resets.
// s may be nil.
func (s *Service) IsPrepared() bool { return s == nil || s.isPrepared.Load() }

func (s *Service) wakeLoop() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *Service) run(ctx context.Context) {
	defer s.calls.Wait()
	defer s.locked(s.end)
	s.locked(func() { s.begin(ctx) })
	for {
		var due <-chan time.Time
		s.locked(func() {
			s.update()
			if pause := s.pause(); pause > 0 {
				due = time.After(pause)
			}
		})
		select {
		case <-due:
		case <-s.wake:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// begin takes over from an earlier process, and removes what that has left for addresses that need no plan.
func (s *Service) begin(ctx context.Context) {
	s.ctx = ctx
	s.beganAt = time.Now()
	self, _ := s.failover.Nodes()
	s.selfID = self.ID
	for _, a := range s.addresses {
		a.isInKernel = true
		a.linkAt = time.Time{}
		a.appliedAt = time.Time{}
		a.sessions = listedSessions{isStale: true}
		for _, way := range a.paths {
			way.awaited = nil
		}
	}
}

// end stops the updates. s.mu must be held.
func (s *Service) end() {
	s.ctx = nil
	for _, a := range s.addresses {
		a.acks.stop()
	}
}

// pause returns the time until the next update, or 0 if only an event can make one necessary.
func (s *Service) pause() (pause time.Duration) {
	for _, a := range s.addresses {
		switch {
		case len(a.prompts) > 0 || a.kept.isYoung():
			return promptInterval
		case a.isOffering() && s.hasJoiningPeer():
			return joinInterval
		case a.distributes || a.isInKernel || a.isActive() || len(a.paths) > 0 || len(a.lists) > 0:
			pause = updateInterval
		case time.Since(a.offeringAt) < 2*standingInterval && pause == 0:
			pause = standingInterval
		}
	}
	return pause
}

// update brings the kernel and the other nodes up to date. s.mu must be held.
func (s *Service) update() {
	if s.ctx == nil {
		return
	}
	members := s.cluster.Members()
	s.followMembers(members)
	facts := s.observe()
	s.updatedAt = time.Now()
	for _, a := range s.addresses {
		s.updateRole(a, &facts)
		s.updateKept(a, &facts)
		s.updateKernel(a, &facts)
		if hasLost := s.followAbsences(a, &facts); hasLost {
			s.updateKernel(a, &facts) // the prompts need a plan
		}
		s.sendPrompts(a)
		s.judgePath(a, &facts)
	}
	s.updateBalancer()
	s.updateOffers()
	s.callPeers(members)
	s.takeSnapshot()
}

// updateBalancer tells the balancer whose clients should connect again, and whose handshakes are compared.
func (s *Service) updateBalancer() {
	var left, recorded []netip.Addr
	for _, a := range s.addresses {
		if a.kept != nil && a.kept.IsUnplanned && a.kept.hasBeenReplaced {
			left = append(left, a.addr)
		}
		if a.plan.Addr.IsValid() {
			recorded = append(recorded, a.addr)
		}
	}
	if !slices.Equal(left, s.leftAddrs) {
		s.leftAddrs = left
		s.balancer.SetLeftAddrs(left)
	}
	if !slices.Equal(recorded, s.recordedAddrs) {
		s.recordedAddrs = recorded
		s.balancer.RecordHandshakes(recorded)
	}
}

// facts is what an update needs to know about this node.
type facts struct {
	holding   *holding
	assigned  []netip.Addr
	decision  readiness.Decision
	elapsed   time.Duration // since the last update, without stalls of this process
	self      func() placement.Node
	listeners func() []listen.AddressSpec
}

// maxElapsed is the most that the time between two updates counts.
const maxElapsed = time.Second

func (s *Service) observe() facts {
	return facts{
		holding:  s.holding.Load(),
		assigned: *s.assigned.Load(),
		decision: s.failover.Readiness().Decision(),
		elapsed:  min(time.Since(s.updatedAt), maxElapsed),
		self: sync.OnceValue(func() placement.Node {
			self, _ := s.failover.Nodes()
			return self
		}),
		listeners: sync.OnceValue(s.balancer.Listeners),
	}
}

// sources caches the addresses from which a configuration connects to upstream servers.
type sources struct {
	config        *config.Config
	addrs         map[netip.Addr]bool
	borrowedPorts map[uint16]bool // only the holder can serve them
}

func (s *Service) currentSources() *sources {
	if cfg := s.config.Load(); cfg != s.sources.config {
		s.sources = sources{config: cfg, addrs: configblocks.SourceAddrs(cfg), borrowedPorts: configblocks.PortsWithBorrowedSource(cfg)}
	}
	return &s.sources
}

// obstacle returns why this node cannot serve an address that another node holds, or "".
func (s *Service) obstacle(a *address) string {
	if s.currentSources().addrs[a.addr] {
		return `"proxy_bind" uses the address, and the responses of upstream servers would not reach this node`
	}
	return ""
}

func (s *Service) openSteerer() (err error) {
	if s.steerer != nil {
		return nil
	}
	s.steerer, err = s.opts.OpenSteerer()
	return err
}

func (s *Service) logf(level errorlog.Level, a *address, format string, args ...any) {
	s.env.Log.Logf(level, 0, "%s: "+format, append([]any{a}, args...)...)
}

// Withdraw stops the feature. It tells the other nodes, and closes the connections that they pass on. The cluster must still be open.
// s may be nil.
func (s *Service) Withdraw() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx == nil {
		return
	}
	s.withdrawOffers()
	s.end()
	for _, a := range s.addresses {
		if a.plan.OnLoopback {
			s.closeConnections(a)
		}
		if a.isRouted && time.Since(a.servedAt) >= lingerPeriod { // the routers send no more packets
			s.removePlan(a)
		}
	}
}

// Close removes the plans, after Withdraw and the release of the virtual IPs. s may be nil.
func (s *Service) Close() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end()
	steerer := s.steerer
	s.steerer = nil
	if steerer == nil {
		return nil
	}
	return steerer.Close()
}

// ErrUnsupported is the error of Options.OpenSteerer on a machine that has no Steerer.
var ErrUnsupported = errors.New("the machine cannot pass on packets")
