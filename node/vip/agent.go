package vip

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/internal/task"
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

// ClusterView is the cluster as this node sees it.
type ClusterView struct {
	Nodes        []Node // all known nodes, alive or not, including this one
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

	GaveUpTraffic func() bool                // reports whether the node is not ready because of a fault; may be nil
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

	clientLinkProblem atomic.Value // a string

	// The remaining fields are owned by the run goroutine.
	vipStates           []VIPState
	hooks               []hookStatus     // per virtual IP
	cloudIPs            map[int]*cloudIP // by index, for the virtual IPs with "mode=cloud"
	majority            majorityTracker
	returnedAt          map[string]time.Time // by node ID, zero while it is unreachable; see doubtStaleClaims
	acquisitionOrder    []int                // indexes of all virtual IPs; of those on this machine, the most recently acquired is last
	assignedVIPs        VIPIndexSet          // the argument of the last VIPHolder.Hold
	connectivity        Connectivity
	lastVIPSyncTime     time.Time           // time of the last syncHeldVIPs
	nextVIPSyncTime     time.Time           // when the next syncHeldVIPs is due
	acquirePendingSince []time.Time         // per virtual IP: since when this node has been trying to acquire it
	loggedProblems      []string            // per virtual IP: the last problem logged
	lastHolderByVIP     map[netip.Addr]Node // last known holder of each virtual IP
	// vipClaimsWithdrawn means that this node has stopped advertising in gossip which virtual IPs it holds or can hold.
	// It is set when the node loses a virtual IP while it may be partitioned, and cleared when it acquires one or
	// reconnects.
	vipClaimsWithdrawn bool
	publishedClaims    string

	links       []clientLink // per virtual IP
	flaps       flapDamper
	provenVIPs  VIPIndexSet           // those that this process has been able to hold
	failedVIPs  VIPIndexSet           // those of provenVIPs that it cannot serve now
	waitingVIPs VIPIndexSet           // those that must not move to this node yet
	unheld      []sustained.Condition // per virtual IP: no live node holds it
}

// New returns an agent that has read the machine's current state. It changes nothing until Start is called.
func New(o Options) *Agent {
	a := &Agent{
		opts:                o,
		wake:                make(chan struct{}, 1),
		reconcileNow:        make(chan chan struct{}),
		pendingClaims:       make(chan string, 1),
		stop:                make(chan struct{}),
		hooks:               make([]hookStatus, len(o.VirtualIPs)),
		cloudIPs:            map[int]*cloudIP{},
		acquirePendingSince: make([]time.Time, len(o.VirtualIPs)),
		loggedProblems:      make([]string, len(o.VirtualIPs)),
		lastHolderByVIP:     map[netip.Addr]Node{},
		links:               make([]clientLink, len(o.VirtualIPs)),
		flaps:               flapDamper{file: o.FlapFile},
		unheld:              make([]sustained.Condition, len(o.VirtualIPs)),
	}
	a.flaps.load(o.Inherited != nil)
	for i, v := range o.VirtualIPs {
		inherited := o.Inherited[v.Addr()]
		a.acquisitionOrder = append(a.acquisitionOrder, i)
		a.links[i].gatewayKnown = inherited.GatewayKnown || slices.Contains(a.flaps.knownGateways, v.Addr())
		if v.Run != "" {
			a.hooks[i] = inherited.Hook
		}
		if v.Cloud {
			a.cloudIPs[i] = newCloudIP(inherited)
		}
	}
	a.syncHeldVIPs(0, InMajority)
	a.publishStatuses()
	a.publishedClaims = EncodeClaims(a.ownClaims())
	return a
}

// Start starts managing the virtual IPs. The caller must already have published the result of InitialClaims in gossip.
func (a *Agent) Start() {
	if a == nil {
		return
	}
	a.flaps.save(true)
	a.releaseAfterRepeatedCrash()
	a.wg.Go(func() { a.opts.Tasks.Loop(a.stop, "virtual IP agent", a.run) })
	a.wg.Go(func() { a.opts.Tasks.Loop(a.stop, "virtual IP announcement", a.publishLoop) })
}

// InitialClaims returns the encoded list of addresses that this node holds or can hold, for its first gossip metadata.
func (a *Agent) InitialClaims() string { return a.publishedClaims }

// Status is what is wrong with a virtual IP on this node.
type Status struct {
	Problem      string // why this node cannot hold or acquire the address, or ""
	HookProblem  string // how the "run=" program has failed, or ""
	HookFailures uint64 // the number of its failed runs
}

// Status returns the status of the virtual IP at index i.
func (a *Agent) Status(i int) Status { return (*a.statuses.Load())[i] }

func (a *Agent) publishStatuses() {
	list := make([]Status, len(a.hooks))
	for i := range list {
		hook := &a.hooks[i]
		problem := cmp.Or(a.loggedProblems[i], a.links[i].problem)
		if !a.holds(i) {
			hook.expire()
			problem = cmp.Or(problem, a.flaps.crashLoopProblem())
		}
		list[i] = Status{Problem: problem, HookProblem: hook.Problem, HookFailures: hook.Failures}
	}
	a.statuses.Store(&list)
}

// holds reports whether this node holds virtual IP i.
func (a *Agent) holds(i int) bool {
	if c := a.cloudIPs[i]; c != nil {
		return c.held
	}
	return a.vipStates[i].Held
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

// reconcile acquires and releases virtual IPs to match the current assignment, and returns when to run next.
func (a *Agent) reconcile() time.Time {
	view := a.opts.GetClusterView()
	next := a.compareLinks(&view)
	a.dampFlaps(&view)
	contested := false
	isIsolated := view.IsIsolated || view.Connectivity == Isolated
	for i := range view.Nodes {
		if n := &view.Nodes[i]; n.ID == a.opts.SelfID {
			n.Claims = a.ownClaims()
		} else if isIsolated && n.Ready {
			// This node is isolated, so treat node n as unreachable now: without a third node to confirm it, gossip
			// takes 7 s to declare n dead. ARP or NDP probes still keep this node from taking a virtual IP that n
			// holds.
			n.Ready = false
			n.NotReadyReason = "is unreachable"
		} else if claims := a.clearConflictingClaims(n.Claims); !slices.Equal(claims, n.Claims) {
			n.Claims = claims
			contested = contested || n.Ready
		}
	}
	a.doubtStaleClaims(&view)
	owners := AssignVIPs(view.Nodes)
	var want VIPIndexSet
	for i := range a.opts.VirtualIPs {
		if a.cloudIPs[i] == nil && owners[a.opts.VirtualIPs[i].Addr()] == a.opts.SelfID {
			want |= vipSetOfIndex(i)
		}
	}
	want |= a.planCloudIPs(&view, owners)
	// Poll faster if this node may be partitioned, so that it notices quickly when another node takes over its virtual
	// IPs.
	contested = contested || (view.Connectivity.maybePartitioned() && want != 0)
	if contested {
		a.nextVIPSyncTime = earliest(a.nextVIPSyncTime, a.lastVIPSyncTime.Add(acquireRetryInterval))
	}
	if now := time.Now(); want != a.assignedVIPs || view.Connectivity != a.connectivity || !now.Before(a.nextVIPSyncTime) {
		before := a.vipStates
		// Requests in flight cannot finish on a link that has failed.
		closed := a.drainIPs(true, func(i int) bool { return !want.Has(i) && a.links[i].isWorse })
		released := a.drainIPs(false, func(i int) bool { return !want.Has(i) && !a.links[i].isWorse })
		a.syncHeldVIPs(want, view.Connectivity)
		released()
		closed()
		a.lastVIPSyncTime = now
		a.nextVIPSyncTime = now.Add(leaseRenewInterval)
		for i := range a.vipStates {
			if before[i].Link != a.vipStates[i].Link {
				next = now
			}
			if a.cloudIPs[i] != nil {
				if a.followCloudHook(i, &view) {
					a.nextVIPSyncTime = now.Add(acquireRetryInterval)
				}
				continue
			}
			if a.logVIPStateChange(i, before[i].Held, &view, owners) {
				a.nextVIPSyncTime = now.Add(acquireRetryInterval)
			}
			if before[i].Held != a.vipStates[i].Held {
				a.vipClaimsWithdrawn = before[i].Held && want.Has(i)
			}
		}
		a.vipClaimsWithdrawn = a.vipClaimsWithdrawn && view.Connectivity.maybePartitioned()
	}
	a.publishStatuses()
	a.publishClaims()
	a.recordHolders(&view)
	if contested {
		next = earliest(next, a.lastVIPSyncTime.Add(acquireRetryInterval))
	}
	return earliest(next, a.nextVIPSyncTime)
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// drainIPs drains the client connections to each held virtual IP for whose index isReleased returns true.
func (a *Agent) drainIPs(lost bool, isReleased func(i int) bool) (released func()) {
	var addrs []netip.Addr
	for i := range a.vipStates {
		if a.vipStates[i].Held && isReleased(i) {
			addrs = append(addrs, a.opts.VirtualIPs[i].Addr())
		}
	}
	if addrs == nil {
		return func() {}
	}
	return a.opts.DrainIPs(addrs, lost)
}

// syncHeldVIPs makes the machine hold the virtual IPs in want. Before removing an IP that was lost, it resets that IP's
// client connections, while the machine can still send from it.
func (a *Agent) syncHeldVIPs(want VIPIndexSet, connectivity Connectivity) {
	a.assignedVIPs = want
	a.connectivity = connectivity
	a.holdAssignedVIPs()
	for slices.ContainsFunc(a.vipStates, VIPState.isLost) {
		released := a.drainIPs(true, func(i int) bool { return a.vipStates[i].isLost() })
		a.holdAssignedVIPs()
		released()
	}
}

func (a *Agent) holdAssignedVIPs() {
	states, err := a.opts.Holder.Hold(a.assignedVIPs, a.connectivity)
	if err != nil || len(states) != len(a.opts.VirtualIPs) {
		a.drainIPs(true, func(int) bool { return true })() // the virtual IPs could not be renewed and will expire; close their client connections
		states = make([]VIPState, len(a.opts.VirtualIPs))
		for i := range states {
			states[i].Why = fmt.Sprintf("cannot add or remove virtual IPs: %v", err)
		}
	}
	for i := range a.vipStates {
		if states[i].isPresent() && !a.vipStates[i].isPresent() {
			a.markAcquiredLast(i)
		}
	}
	a.vipStates = states
	a.recordHookResults(states)
}

func (a *Agent) markAcquiredLast(i int) {
	a.acquisitionOrder = append(slices.DeleteFunc(a.acquisitionOrder, func(other int) bool { return other == i }), i)
}

// ownClaims returns what this node advertises in gossip about the addresses that it holds or can hold, in the order
// that AssignVIPs expects.
func (a *Agent) ownClaims() (list []VIPClaim) {
	isJoining := a.opts.IsJoining != nil && a.opts.IsJoining()
	for _, i := range a.acquisitionOrder {
		s := &a.vipStates[i]
		v := &a.opts.VirtualIPs[i]
		claim := VIPClaim{Addr: v.Addr(), Held: s.isPresent(), NodeIsPreferred: v.Prefer == a.opts.NodeName}
		able := s.Able
		if v.Cloud {
			able = a.completeCloudClaim(i, &claim)
		}
		a.setClaimPriority(i, &claim)
		if able && (!isJoining || claim.Held) {
			list = append(list, claim)
		}
	}
	for _, c := range a.opts.ClientFacingAddrs {
		list = append(list, VIPClaim{Addr: c, IsNodeOwnAddr: true})
	}
	return list
}

// clearConflictingClaims ignores another node's claim to hold a virtual IP that this node holds: such a claim is
// usually stale, from a node that stalled. If both nodes do hold the IP, they detect the conflict by probing and one
// releases it. That does not apply to "mode=cloud".
func (a *Agent) clearConflictingClaims(claims []VIPClaim) []VIPClaim {
	claims = slices.Clone(claims)
	for i := range claims {
		c := &claims[i]
		own := slices.IndexFunc(a.opts.VirtualIPs, func(v config.VirtualIP) bool { return v.Addr() == c.Addr })
		if own >= 0 && a.vipStates[own].Able && a.vipStates[own].isPresent() {
			c.Held = false
		}
	}
	return claims
}

// encodeClaims returns the claims that this node publishes.
func (a *Agent) encodeClaims() string {
	claims := a.ownClaims()
	if a.vipClaimsWithdrawn {
		// Advertise no virtual IPs in gossip. A node that cannot receive packets may still send them, and each gossip
		// update makes the other nodes consider it alive again, so they would not take over its virtual IPs.
		claims = slices.DeleteFunc(claims, func(c VIPClaim) bool { return !c.IsNodeOwnAddr })
	}
	return EncodeClaims(claims)
}

// publishClaims queues a gossip update if this node's claims (the addresses that it holds or can hold) have changed.
func (a *Agent) publishClaims() {
	encoded := a.encodeClaims()
	if encoded == a.publishedClaims {
		return
	}
	a.publishedClaims = encoded
	select {
	case <-a.pendingClaims:
	default:
	}
	a.pendingClaims <- encoded
}

func (a *Agent) publishLoop() {
	for {
		select {
		case encoded := <-a.pendingClaims:
			a.opts.GossipVIPClaims(encoded)
		case <-a.stop:
			return
		}
	}
}
