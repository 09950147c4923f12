package vip

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
)

const (
	leaseRenewInterval        = vipLeaseDuration / 4   // time between renewals of a virtual IP's lease
	acquireRetryInterval      = 100 * time.Millisecond // time between attempts to acquire a virtual IP that another host has
	warnIfVIPNotAcquiredAfter = 3 * time.Second        // how long acquiring a virtual IP may keep failing before a warning

	handoverPollInterval = 50 * time.Millisecond // time between checks of the virtual IPs during a binary upgrade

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
}

// Options configures an Agent.
type Options struct {
	VirtualIPs        []config.VirtualIP
	ClientFacingAddrs []netip.Addr // the node's own client-facing addresses, published in gossip along with its virtual IPs
	SelfID            string
	NodeName          string
	Holder            VIPHolder
	GetClusterView    func() ClusterView
	IsJoining         func() bool                            // if it returns true, the node does not offer to hold virtual IPs; may be nil
	GossipVIPClaims   func(claims string)                    // gossips which addresses this node holds or can hold; may block
	Log               func(level, format string, arg ...any) // writes to the error log
	Tasks             *task.Supervisor
	// DrainIPs closes the client connections to virtual IPs that this node is about to release. The agent calls the
	// returned function once it has released them. If lost is set, connections close immediately, with no grace period
	// for requests in flight.
	DrainIPs func(addrs []netip.Addr, lost bool) (released func())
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

	handedOver  atomic.Bool              // HandOver was called and will close opts.Holder, so Close must not
	vipProblems atomic.Pointer[[]string] // per virtual IP: why this node cannot hold it, or ""

	// The remaining fields are owned by the run goroutine.
	vipStates           []VIPState
	acquisitionOrder    []int // indexes of all virtual IPs; of those on this machine, the most recently acquired is last
	assignedVIPs        VIPIndexSet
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
}

// New returns an agent that has read the machine's current state. It changes nothing until Start is called.
func New(o Options) *Agent {
	a := &Agent{
		opts: o, wake: make(chan struct{}, 1), pendingClaims: make(chan string, 1), stop: make(chan struct{}),
		reconcileNow:        make(chan chan struct{}),
		acquirePendingSince: make([]time.Time, len(o.VirtualIPs)), loggedProblems: make([]string, len(o.VirtualIPs)), lastHolderByVIP: map[netip.Addr]Node{},
	}
	for i := range o.VirtualIPs {
		a.acquisitionOrder = append(a.acquisitionOrder, i)
	}
	a.syncHeldVIPs(0, InMajority)
	a.vipProblems.Store(new(make([]string, len(o.VirtualIPs))))
	a.publishedClaims = EncodeClaims(a.ownClaims())
	return a
}

// Start starts managing the virtual IPs. The caller must already have published the result of InitialClaims in gossip.
func (a *Agent) Start() {
	if a == nil {
		return
	}
	a.wg.Go(func() { a.opts.Tasks.Loop(a.stop, "virtual IP agent", a.run) })
	a.wg.Go(func() { a.opts.Tasks.Loop(a.stop, "virtual IP announcement", a.publishLoop) })
}

// InitialClaims returns the encoded list of addresses that this node holds or can hold, for its first gossip metadata.
func (a *Agent) InitialClaims() string { return a.publishedClaims }

// VIPProblem returns why this node cannot hold or acquire the virtual IP at index i, or "" if there is no problem.
func (a *Agent) VIPProblem(i int) string { return (*a.vipProblems.Load())[i] }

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

// Reconcile is like Wake, but waits until the agent has released the virtual IPs that this node must no longer hold. It also
// returns when the agent stops or cancel is closed.
func (a *Agent) Reconcile(cancel <-chan struct{}) {
	if a == nil {
		return
	}
	done := make(chan struct{})
	for request := a.reconcileNow; ; request = nil {
		select {
		case request <- done:
		case <-done:
			return
		case <-a.stop:
			return
		case <-cancel:
			return
		}
	}
}

// Close releases all virtual IPs immediately.
func (a *Agent) Close() error {
	if a == nil || a.handedOver.Load() {
		return nil
	}
	a.stopAndWait()
	defer a.drainIPs(true, func(int) bool { return true })()
	return a.opts.Holder.Close()
}

// HandOver stops the agent for a binary upgrade. It keeps renewing the virtual IPs in the background until the next
// process adopts them, limit has passed, or this process exits. The addresses then stay for the rest of their lease.
func (a *Agent) HandOver(limit time.Duration) error {
	if a == nil || a.handedOver.Swap(true) {
		return nil
	}
	a.stopAndWait()
	pending, err := a.opts.Holder.HandOver()
	go func() {
		defer a.opts.Tasks.Recover("virtual IP handover")
		// Errors are ignored: the address lease then expires and another node takes over the virtual IP.
		for end := time.Now().Add(limit); pending && time.Now().Before(end); {
			time.Sleep(handoverPollInterval)
			pending, _ = a.opts.Holder.HandOver()
		}
		_ = a.opts.Holder.Close()
	}()
	return err
}

func (a *Agent) stopAndWait() {
	a.stopOnce.Do(func() { close(a.stop) })
	a.wg.Wait()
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
	contested := false
	for i := range view.Nodes {
		if n := &view.Nodes[i]; n.ID == a.opts.SelfID {
			n.Claims = a.ownClaims()
		} else if view.Connectivity == Isolated && n.Ready {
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
	owners := AssignVIPs(view.Nodes)
	var want VIPIndexSet
	for i := range a.opts.VirtualIPs {
		if owners[a.opts.VirtualIPs[i].Addr()] == a.opts.SelfID {
			want |= vipSetOfIndex(i)
		}
	}
	// Poll faster if this node may be partitioned, so that it notices quickly when another node takes over its virtual
	// IPs.
	contested = contested || (view.Connectivity.maybePartitioned() && want != 0)
	if contested {
		a.nextVIPSyncTime = earliest(a.nextVIPSyncTime, a.lastVIPSyncTime.Add(acquireRetryInterval))
	}
	if now := time.Now(); want != a.assignedVIPs || view.Connectivity != a.connectivity || !now.Before(a.nextVIPSyncTime) {
		before := a.vipStates
		released := a.drainIPs(false, func(i int) bool { return !want.Has(i) })
		a.syncHeldVIPs(want, view.Connectivity)
		released()
		a.lastVIPSyncTime = now
		a.nextVIPSyncTime = now.Add(leaseRenewInterval)
		for i := range a.vipStates {
			if a.logVIPStateChange(i, before[i].Held, &view, owners) {
				a.nextVIPSyncTime = now.Add(acquireRetryInterval)
			}
			if before[i].Held != a.vipStates[i].Held {
				a.vipClaimsWithdrawn = before[i].Held && want.Has(i)
			}
		}
		a.vipClaimsWithdrawn = a.vipClaimsWithdrawn && view.Connectivity.maybePartitioned()
		a.vipProblems.Store(new(slices.Clone(a.loggedProblems)))
		a.publishClaims()
	}
	a.recordHolders(&view)
	if contested {
		return earliest(a.nextVIPSyncTime, a.lastVIPSyncTime.Add(acquireRetryInterval))
	}
	return a.nextVIPSyncTime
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
			a.acquisitionOrder = append(slices.DeleteFunc(a.acquisitionOrder, func(other int) bool { return other == i }), i)
		}
	}
	a.vipStates = states
}

// ownClaims returns what this node advertises in gossip about the addresses that it holds or can hold, in the order
// that AssignVIPs expects.
func (a *Agent) ownClaims() (list []VIPClaim) {
	isJoining := a.opts.IsJoining != nil && a.opts.IsJoining()
	for _, i := range a.acquisitionOrder {
		s := &a.vipStates[i]
		v := &a.opts.VirtualIPs[i]
		if s.Able && (!isJoining || s.isPresent()) {
			list = append(list, VIPClaim{Addr: v.Addr(), Held: s.isPresent(), NodeIsPreferred: v.Prefer == a.opts.NodeName})
		}
	}
	for _, c := range a.opts.ClientFacingAddrs {
		list = append(list, VIPClaim{Addr: c, IsNodeOwnAddr: true})
	}
	return list
}

// clearConflictingClaims ignores another node's claim to hold a virtual IP that this node holds: such a claim is
// usually stale, from a node that stalled. If both nodes do hold the IP, they detect the conflict by probing and one
// releases it.
func (a *Agent) clearConflictingClaims(claims []VIPClaim) []VIPClaim {
	claims = slices.Clone(claims)
	for i := range claims {
		c := &claims[i]
		c.Held = c.Held && !slices.ContainsFunc(a.ownClaims(), func(own VIPClaim) bool { return own.Addr == c.Addr && own.Held })
	}
	return claims
}

// publishClaims queues a gossip update if this node's claims (the addresses that it holds or can hold) have changed.
func (a *Agent) publishClaims() {
	claims := a.ownClaims()
	if a.vipClaimsWithdrawn {
		// Advertise no virtual IPs in gossip. A node that cannot receive packets may still send them, and each gossip
		// update makes the other nodes consider it alive again, so they would not take over its virtual IPs.
		claims = slices.DeleteFunc(claims, func(c VIPClaim) bool { return !c.IsNodeOwnAddr })
	}
	encoded := EncodeClaims(claims)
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

// logVIPStateChange logs state changes of virtual IP i, and reports whether this node wants it but has not acquired it
// yet.
func (a *Agent) logVIPStateChange(i int, held bool, view *ClusterView, owners map[netip.Addr]string) (pending bool) {
	s := &a.vipStates[i]
	addr := a.opts.VirtualIPs[i].Addr()
	switch {
	case s.Held && !held:
		a.opts.Log("notice", "virtual IP %s acquired: %s", addr, a.acquireReason(addr, view))
		if s.HookError != "" {
			a.opts.Log("warn", `virtual IP %s: the "run=" program was not run: %s`, addr, s.HookError)
		}
	case !s.Held && held:
		a.opts.Log("notice", "virtual IP %s released: %s", addr, a.releaseReason(i, view, owners))
	}
	if !s.Able {
		if s.Why != a.loggedProblems[i] && !held {
			a.opts.Log("warn", "virtual IP %s cannot be held by this node: %s", addr, s.Why)
		}
		a.acquirePendingSince[i] = time.Time{}
		a.loggedProblems[i] = s.Why
		return false
	}
	if s.Held || !a.assignedVIPs.Has(i) {
		a.acquirePendingSince[i] = time.Time{}
		a.loggedProblems[i] = ""
		return false
	}
	if a.acquirePendingSince[i].IsZero() {
		a.acquirePendingSince[i] = time.Now()
		a.loggedProblems[i] = ""
	}
	if time.Since(a.acquirePendingSince[i]) > warnIfVIPNotAcquiredAfter && s.Why != a.loggedProblems[i] {
		a.loggedProblems[i] = s.Why
		a.opts.Log("warn", "virtual IP %s is assigned to this node but cannot be acquired: %s", addr, s.Why)
	}
	return true
}

// acquireReason explains, for the log, why this node acquired an address.
func (a *Agent) acquireReason(addr netip.Addr, view *ClusterView) string {
	former, known := a.lastHolderByVIP[addr]
	if !known || former.ID == a.opts.SelfID {
		return "no other node holds the virtual IP"
	}
	i := slices.IndexFunc(view.Nodes, func(n Node) bool { return n.ID == former.ID })
	switch {
	case i < 0:
		return fmt.Sprintf("the virtual IP's previous holder, node %q, has left the cluster", former.Name)
	case !view.Nodes[i].Ready:
		return fmt.Sprintf("the virtual IP's previous holder, node %q, %s", former.Name, view.Nodes[i].NotReadyReason)
	}
	return fmt.Sprintf("node %q handed the virtual IP over to this node", former.Name)
}

// releaseReason explains, for the log, why this node released an address.
func (a *Agent) releaseReason(i int, view *ClusterView, owners map[netip.Addr]string) string {
	if reason := a.vipStates[i].Why; reason != "" {
		return reason
	}
	self := Node{NotReadyReason: "is not a cluster member"}
	next := Node{}
	for _, n := range view.Nodes {
		switch n.ID {
		case a.opts.SelfID:
			self = n
		case owners[a.opts.VirtualIPs[i].Addr()]:
			next = n
		}
	}
	if !self.Ready {
		return "this node " + self.NotReadyReason
	}
	return fmt.Sprintf("the virtual IP was reassigned to node %q", next.Name)
}

// recordHolders records which node holds each virtual IP.
func (a *Agent) recordHolders(view *ClusterView) {
	for _, n := range view.Nodes {
		for _, c := range n.Claims {
			if c.Held && n.Ready {
				a.lastHolderByVIP[c.Addr] = n
			}
		}
	}
}
