package vip

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
)

const (
	leaseRenewInterval   = vipLeaseDuration / 4   // time between renewals of a virtual IP's lease
	acquireRetryInterval = 100 * time.Millisecond // time between attempts to acquire a virtual IP that another host has

	handoverPollInterval = 50 * time.Millisecond // time between checks of the virtual IPs during a binary upgrade or a shutdown

	// VIPHolderCallTimeout is how long the privileged process may take to renew the virtual IPs. The timeout ends
	// shortly before the kernel would remove the addresses, so that client connections can still be reset.
	VIPHolderCallTimeout = vipLeaseDuration - leaseRenewInterval - 250*time.Millisecond
)

// VIPHolder adds and removes virtual IPs for an Agent. It is a VIPManager, or forwards to one in the privileged
// process.
type VIPHolder interface {
	Hold(want VIPIndexSet, connectivity Connectivity) ([]VIPState, error)
	HandOver() (pending bool, err error)
	Close() error
}

// ConnectionKeeper keeps the connections of a virtual IP alive while it moves. Only Keep may block.
type ConnectionKeeper interface {
	// Keep prepares the release of addresses, each to the node with an ID. It returns within 5 seconds, or soon after ctx ends, with those
	// whose connections stay open. The agent renews the addresses meanwhile, and then releases all of them.
	Keep(ctx context.Context, successors map[netip.Addr]string) (kept []netip.Addr)
	// CanKeep reports whether the connections of an address may go on if this node loses it without preparation.
	CanKeep(addr netip.Addr) bool
	// SetAssigned reports the addresses that this node holds or is about to acquire, before each renewal.
	SetAssigned(addrs []netip.Addr)
	// SetHolding reports the result of each renewal.
	SetHolding(h Holding)
}

// Holding is the state of the virtual IPs on a machine.
type Holding struct {
	Held   []netip.Addr // they are on their interfaces
	Kept   []netip.Addr // their connections were left open at their last release
	CutOff []netip.Addr // this node may be the one that their network does not reach
}

// ClusterView is the cluster as this node sees it.
type ClusterView struct {
	Nodes        []placement.Node // all known nodes, alive or not, including this one
	Connectivity Connectivity
	Unformed     bool // this node knows no cluster yet, so Connectivity means nothing
	IsIsolated   bool // no node answers, although some count as alive; Connectivity may be InMinority
	IsOnlyVoter  bool // this node is a majority by itself, whatever its Connectivity
}

// Options configures an Agent.
type Options struct {
	VirtualIPs        []config.VirtualIP
	ClientFacingAddrs []netip.Addr // the node's own client-facing addresses, published in gossip along with its virtual IPs
	SelfID            string
	NodeName          string
	Holder            VIPHolder
	Loopback          *Loopback // has the virtual IPs with "mode=cloud"; may be nil if there are none
	Inherited         Handover  // from the agent of the other process of an upgrade; may be nil
	GetClusterView    func() ClusterView
	IsJoining         func() bool                            // if it returns true, the node does not offer to hold virtual IPs; may be nil
	GossipVIPClaims   func(claims string)                    // gossips which addresses this node holds or can hold; may block
	Log               func(level, format string, arg ...any) // writes to the error log
	Tasks             *task.Supervisor
	// DrainIPs closes the client connections to virtual IPs that this node is about to release. The agent calls the
	// returned function once it has released them. If lost is set, connections close immediately, with no grace period
	// for requests in flight.
	DrainIPs func(addrs []netip.Addr, lost bool) (released func())

	ConnectionKeeper ConnectionKeeper // may be nil

	Readiness     *readiness.Owner           // gets the agent's facts; if nil, the agent has an owner of its own
	GaveUpTraffic func() bool                // reports a fault of the node that Readiness does not know; may be nil
	HasOtherSites func() bool                // reports that the node serves other sites than the cluster, see othersites.go; may be nil
	FlapFile      *durable.File[FlapHistory] // keeps the node's recent failures across restarts; may be nil
}

// Agent holds the virtual IPs that AssignVIPs gives to this node. It is safe for concurrent use.
type Agent struct {
	opts          Options
	wake          chan struct{}
	reconcileNow  chan chan struct{} // requests of Reconcile; the channel is closed when one is done
	pendingClaims chan string        // the latest encoded address claims, waiting to be published in gossip
	stop          chan struct{}
	wg            sync.WaitGroup
	stopOnce      sync.Once

	handedOver      atomic.Bool              // HandOver was called and will close opts.Holder, so Close must not
	statuses        atomic.Pointer[[]Status] // per virtual IP
	awaitsSuccessor atomic.Bool              // another node is about to take a virtual IP with "mode=cloud" from this one

	// The remaining fields are owned by the run goroutine.
	addresses        []*address
	acquisitionOrder []*address  // of those on this machine, the most recently acquired is last
	assignedVIPs     VIPIndexSet // the argument of the last VIPHolder.Hold
	connectivity     Connectivity
	lastVIPSyncTime  time.Time // time of the last syncHeldVIPs
	nextVIPSyncTime  time.Time // when the next syncHeldVIPs is due
	majority         majorityTracker
	returnedAt       map[string]time.Time // by node ID, zero while it is unreachable; see doubtStaleClaims
	reported         readiness.AddressFacts
	cutOff           cutOff
	crashedAt        time.Time // when the agent found that the previous process had crashed, or zero
	// vipClaimsWithdrawn means that this node has stopped advertising in gossip which virtual IPs it holds or can hold.
	// It is set when the node loses a virtual IP while it may be partitioned, and cleared when it acquires one or
	// reconnects.
	vipClaimsWithdrawn bool
	publishedClaims    string
}

// New returns an agent that has read the machine's current state. It changes nothing until Start is called.
func New(o Options) *Agent {
	a := &Agent{
		opts:          o,
		wake:          make(chan struct{}, 1),
		reconcileNow:  make(chan chan struct{}),
		pendingClaims: make(chan string, 1),
		stop:          make(chan struct{}),
	}
	if o.Readiness == nil {
		a.opts.Readiness = readiness.NewOwner(a.Wake, o.Log)
	}
	for i := range o.VirtualIPs {
		ip := &address{VirtualIP: &o.VirtualIPs[i], index: i}
		inherited := o.Inherited[ip.Addr()]
		ip.link.gatewayKnown = inherited.GatewayKnown
		ip.acquireReason = inherited.AcquireReason
		ip.acquiredAt = inherited.AcquiredAt
		if ip.Run != "" {
			ip.hook = inherited.Hook
		}
		if ip.Cloud {
			ip.cloud = newCloudIP(inherited)
		}
		a.addresses = append(a.addresses, ip)
	}
	a.acquisitionOrder = slices.Clone(a.addresses)
	a.loadHistory()
	a.syncHeldVIPs(0, InMajority)
	a.publishStatuses()
	a.publishedClaims = placement.EncodeClaims(a.ownClaims())
	return a
}

// Start starts managing the virtual IPs. The caller must already have published the result of InitialClaims in gossip.
func (a *Agent) Start() {
	if a == nil {
		return
	}
	a.saveHistory(true)
	a.releaseAfterRepeatedCrash()
	a.wg.Go(func() { a.opts.Tasks.Loop(a.stop, "virtual IP agent", a.run) })
	a.wg.Go(func() { a.opts.Tasks.Loop(a.stop, "virtual IP announcement", a.publishLoop) })
}

// InitialClaims returns the encoded list of addresses that this node holds or can hold, for its first gossip metadata.
func (a *Agent) InitialClaims() string { return a.publishedClaims }

// Status describes a virtual IP on this node.
type Status struct {
	Problem      string // why this node cannot hold or acquire the address, or ""
	HookProblem  string // how the "run=" program has failed, or ""
	HookFailures uint64 // the number of its failed runs

	GatewayWarning string // set if the gateway has never answered
	AcquireReason  string // why this node has taken the address; empty if it does not hold it
	HoldsSince     time.Time
}

// Status returns the status of the virtual IP at index i.
func (a *Agent) Status(i int) Status { return (*a.statuses.Load())[i] }

func (a *Agent) publishStatuses() {
	list := make([]Status, len(a.addresses))
	crashLoopProblem := a.crashLoopProblem()
	for i, ip := range a.addresses {
		if !ip.isHeld() {
			ip.hook.expire()
		}
		list[i] = ip.status(crashLoopProblem)
	}
	a.statuses.Store(&list)
}

// selectVIPs returns the set of the addresses that match.
func (a *Agent) selectVIPs(matches func(*address) bool) (set VIPIndexSet) {
	for _, ip := range a.addresses {
		if matches(ip) {
			set |= vipSetOfIndex(ip.index)
		}
	}
	return set
}

// selectAddrs is like selectVIPs, but returns a list.
func (a *Agent) selectAddrs(matches func(*address) bool) (list []netip.Addr) {
	for _, ip := range a.addresses {
		if matches(ip) {
			list = append(list, ip.Addr())
		}
	}
	return list
}

// Wake makes the agent recompute the virtual IP assignment immediately.
func (a *Agent) Wake() {
	if a == nil {
		return
	}
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Reconcile is like Wake, but waits until the agent has released the virtual IPs that this node must no longer hold. With
// "mode=cloud", that takes until another node's hook has succeeded, but at most hookTimeout. Reconcile also returns when the
// agent stops or cancel is closed.
func (a *Agent) Reconcile(cancel <-chan struct{}) {
	if a == nil {
		return
	}
	deadline := time.Now().Add(hookTimeout)
	request := a.reconcileNow
	done := make(chan struct{})
	var poll <-chan time.Time
	for {
		select {
		case request <- done:
			request = nil
			continue
		case <-done:
			done = nil
		case <-poll:
		case <-a.stop:
			return
		case <-cancel:
			return
		}
		if !a.awaitsSuccessor.Load() || time.Now().After(deadline) {
			return
		}
		poll = time.After(handoverPollInterval)
	}
}

func (a *Agent) run() {
	for {
		select {
		case <-time.After(time.Until(a.reconcile())):
		case <-a.wake:
		case done := <-a.reconcileNow:
			func() {
				defer close(done)
				a.reconcile()
			}()
		case <-a.stop:
			return
		}
	}
}
