package address

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
)

const (
	renewInterval    = lease / 4              // between lease renewals
	retryInterval    = 100 * time.Millisecond // between attempts while another host has the address
	acquireWarnDelay = 3 * time.Second        // how long attempts may fail before a warning

	handoverInterval = 50 * time.Millisecond // between checks of addresses being handed over

	// HoldTimeout is how long a Holder in another process may take to respond. It expires shortly before the lease,
	// while client connections can still be reset.
	HoldTimeout = lease - renewInterval - 250*time.Millisecond
)

// Holder is the part of Machine that an Agent uses. It may be implemented by another process.
type Holder interface {
	Hold(want Set, connectivity Connectivity) ([]State, error)
	HandOver() (pending bool, err error)
	Close() error
}

// View is the cluster as this node sees it.
type View struct {
	Nodes        []Node // all known nodes, alive or not, including this one
	Connectivity Connectivity
}

// Options configures an Agent.
type Options struct {
	Addresses   []config.VirtualIP
	ClientAddrs []netip.Addr // the node's own client-facing addresses, also published in its claims
	Self        string       // this node's ID
	Name        string       // this node's name
	Machine     Holder
	View        func() View
	Publish     func(claims string)                    // sends the claims to all members; may block
	Log         func(level, format string, arg ...any) // writes to the error log
	// DrainIPs closes the client connections of addresses that this node is about to release. The agent calls released
	// afterwards. If lost is set, connections close immediately, with no grace period for requests in flight.
	DrainIPs func(addrs []netip.Addr, lost bool) (released func())
}

// Agent holds the addresses that Assign gives to this node. It is safe for concurrent use.
type Agent struct {
	o        Options
	wake     chan struct{}
	claims   chan string // the latest claims that are not yet published
	stop     chan struct{}
	stopped  sync.WaitGroup
	stopOnce sync.Once

	handedOver atomic.Bool              // HandOver closes the machine, not Close
	problems   atomic.Pointer[[]string] // see Problem

	// The remaining fields are owned by the run goroutine.
	states         []State
	want           Set
	connectivity   Connectivity
	lastSync       time.Time           // time of the last syncMachine
	nextSync       time.Time           // when the next one is due
	missingSince   []time.Time         // per address: since when it is wanted but not held
	loggedProblems []string            // per address: the last problem logged
	lastHolder     map[netip.Addr]Node // last known holder of each address
	// withdrawn is set when this node loses an address while it may be partitioned, until it acquires one or
	// reconnects.
	withdrawn bool
	published string
}

// New returns an agent that has read the machine's current state. It changes nothing until Start is called.
func New(o Options) *Agent {
	a := &Agent{
		o: o, wake: make(chan struct{}, 1), claims: make(chan string, 1), stop: make(chan struct{}),
		missingSince: make([]time.Time, len(o.Addresses)), loggedProblems: make([]string, len(o.Addresses)), lastHolder: map[netip.Addr]Node{},
	}
	a.syncMachine(0, InMajority)
	a.problems.Store(new(make([]string, len(o.Addresses))))
	a.published = EncodeClaims(a.ownClaims())
	return a
}

// Start starts the agent. The caller must already have published the result of Claims.
func (a *Agent) Start() {
	if a == nil {
		return
	}
	a.stopped.Go(a.run)
	a.stopped.Go(a.publishLoop)
}

// Claims returns the node's initial claims, encoded.
func (a *Agent) Claims() string { return a.published }

// Problem returns why this node cannot hold or acquire the address at index i, or "" if there is no problem.
func (a *Agent) Problem(i int) string { return (*a.problems.Load())[i] }

// Wake makes the agent reevaluate the cluster immediately.
func (a *Agent) Wake() {
	if a == nil {
		return
	}
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Close releases all addresses immediately.
func (a *Agent) Close() error {
	if a == nil || a.handedOver.Load() {
		return nil
	}
	a.stopAndWait()
	defer a.drainIPs(true, func(int) bool { return true })()
	return a.o.Machine.Close()
}

// HandOver stops the agent and keeps renewing its addresses in the background until the next process adopts them, limit
// has passed, or this process exits. The addresses then stay for the rest of their lease.
func (a *Agent) HandOver(limit time.Duration) error {
	if a == nil || a.handedOver.Swap(true) {
		return nil
	}
	a.stopAndWait()
	pending, err := a.o.Machine.HandOver()
	go func() {
		// After an error the lease expires and another node takes over.
		for end := time.Now().Add(limit); pending && time.Now().Before(end); {
			time.Sleep(handoverInterval)
			pending, _ = a.o.Machine.HandOver()
		}
		_ = a.o.Machine.Close()
	}()
	return err
}

func (a *Agent) stopAndWait() {
	a.stopOnce.Do(func() { close(a.stop) })
	a.stopped.Wait()
}

func (a *Agent) run() {
	for {
		timer := time.NewTimer(time.Until(a.reconcile()))
		select {
		case <-a.stop:
			timer.Stop()
			return
		case <-a.wake:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// reconcile acquires and releases addresses to match the current assignment, and returns when to run next.
func (a *Agent) reconcile() time.Time {
	view, contested := a.o.View(), false
	for i := range view.Nodes {
		if n := &view.Nodes[i]; n.ID == a.o.Self {
			n.Claims = a.ownClaims()
		} else if view.Connectivity == Isolated && n.Ready {
			// Without a third node to confirm it, gossip takes 7 s to declare a node dead. Probes protect what it holds.
			n.Ready, n.NotReadyReason = false, "is unreachable"
		} else if claims := a.clearConflictingClaims(n.Claims); !slices.Equal(claims, n.Claims) {
			n.Claims, contested = claims, contested || n.Ready
		}
	}
	owners := Assign(view.Nodes)
	var want Set
	for i := range a.o.Addresses {
		if owners[a.o.Addresses[i].Addr()] == a.o.Self {
			want |= SetOf(i)
		}
	}
	// A node that may be partitioned must notice quickly that another one takes over.
	contested = contested || view.Connectivity.maybePartitioned() && want != 0
	if contested {
		a.nextSync = earliest(a.nextSync, a.lastSync.Add(retryInterval))
	}
	if now := time.Now(); want != a.want || view.Connectivity != a.connectivity || !now.Before(a.nextSync) {
		before, released := a.states, a.drainIPs(false, func(i int) bool { return !want.Has(i) })
		a.syncMachine(want, view.Connectivity)
		released()
		a.lastSync, a.nextSync = now, now.Add(renewInterval)
		for i := range a.states {
			if a.logTransition(i, before[i].Held, &view, owners) {
				a.nextSync = now.Add(retryInterval)
			}
			if before[i].Held != a.states[i].Held {
				a.withdrawn = before[i].Held && want.Has(i)
			}
		}
		a.withdrawn = a.withdrawn && view.Connectivity.maybePartitioned()
		a.problems.Store(new(slices.Clone(a.loggedProblems)))
		a.publish()
	}
	a.recordHolders(&view)
	if contested {
		return earliest(a.nextSync, a.lastSync.Add(retryInterval))
	}
	return a.nextSync
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// drainIPs drains the client connections of the held addresses that isReleased selects.
func (a *Agent) drainIPs(lost bool, isReleased func(i int) bool) (released func()) {
	var addrs []netip.Addr
	for i := range a.states {
		if a.states[i].Held && isReleased(i) {
			addrs = append(addrs, a.o.Addresses[i].Addr())
		}
	}
	if addrs == nil {
		return func() {}
	}
	return a.o.DrainIPs(addrs, lost)
}

// syncMachine makes the machine hold the wanted addresses. It resets the clients of a lost address while the machine
// can still send from it.
func (a *Agent) syncMachine(want Set, connectivity Connectivity) {
	a.want, a.connectivity = want, connectivity
	a.hold()
	for slices.ContainsFunc(a.states, State.lost) {
		released := a.drainIPs(true, func(i int) bool { return a.states[i].lost() })
		a.hold()
		released()
	}
}

func (a *Agent) hold() {
	states, err := a.o.Machine.Hold(a.want, a.connectivity)
	if err != nil || len(states) != len(a.o.Addresses) {
		a.drainIPs(true, func(int) bool { return true })() // the leases are about to expire
		states = make([]State, len(a.o.Addresses))
		for i := range states {
			states[i].Why = fmt.Sprintf("cannot manage addresses: %v", err)
		}
	}
	a.states = states
}

// ownClaims returns this node's claims.
func (a *Agent) ownClaims() (list []Claim) {
	for i := range a.o.Addresses {
		if s, v := &a.states[i], &a.o.Addresses[i]; s.Able {
			list = append(list, Claim{Addr: v.Addr(), Holds: s.Held || s.Left, Preferred: v.Prefer == a.o.Name})
		}
	}
	for _, c := range a.o.ClientAddrs {
		list = append(list, Claim{Addr: c, Client: true})
	}
	return list
}

// clearConflictingClaims ignores another node's claim to hold an address that this node holds: such a claim is usually
// stale, from a node that stalled. If it is true, the machines detect the conflict by probing and one releases the
// address.
func (a *Agent) clearConflictingClaims(claims []Claim) []Claim {
	claims = slices.Clone(claims)
	for i := range claims {
		c := &claims[i]
		c.Holds = c.Holds && !slices.ContainsFunc(a.ownClaims(), func(own Claim) bool { return own.Addr == c.Addr && own.Holds })
	}
	return claims
}

// publish queues this node's claims for publishing if they have changed.
func (a *Agent) publish() {
	claims := a.ownClaims()
	if a.withdrawn {
		// A node that cannot receive may still be able to send, and each update makes gossip consider it alive again.
		// If it offered to hold addresses then, the other nodes would leave them to it.
		claims = slices.DeleteFunc(claims, func(c Claim) bool { return !c.Client })
	}
	encoded := EncodeClaims(claims)
	if encoded == a.published {
		return
	}
	a.published = encoded
	select {
	case <-a.claims:
	default:
	}
	a.claims <- encoded
}

func (a *Agent) publishLoop() {
	for {
		select {
		case encoded := <-a.claims:
			a.o.Publish(encoded)
		case <-a.stop:
			return
		}
	}
}

// logTransition logs state changes of address i, and reports whether it is wanted but not yet acquired.
func (a *Agent) logTransition(i int, held bool, view *View, owners map[netip.Addr]string) (pending bool) {
	s, addr := &a.states[i], a.o.Addresses[i].Addr()
	switch {
	case s.Held && !held:
		a.o.Log("notice", "virtual address %s is on this node now: %s", addr, a.acquireReason(addr, view))
		if s.Mute != "" {
			a.o.Log("warn", "nobody is told of virtual address %s: %s", addr, s.Mute)
		}
	case !s.Held && held:
		a.o.Log("notice", "virtual address %s is given up: %s", addr, a.releaseReason(i, view, owners))
	}
	if !s.Able {
		if s.Why != a.loggedProblems[i] && !held {
			a.o.Log("warn", "virtual address %s cannot be on this node: %s", addr, s.Why)
		}
		a.missingSince[i], a.loggedProblems[i] = time.Time{}, s.Why
		return false
	}
	if s.Held || !a.want.Has(i) {
		a.missingSince[i], a.loggedProblems[i] = time.Time{}, ""
		return false
	}
	if a.missingSince[i].IsZero() {
		a.missingSince[i], a.loggedProblems[i] = time.Now(), ""
	}
	if time.Since(a.missingSince[i]) > acquireWarnDelay && s.Why != a.loggedProblems[i] {
		a.loggedProblems[i] = s.Why
		a.o.Log("warn", "virtual address %s is not on this node, though it is its turn: %s", addr, s.Why)
	}
	return true
}

// acquireReason explains, for the log, why this node acquired an address.
func (a *Agent) acquireReason(addr netip.Addr, view *View) string {
	former, known := a.lastHolder[addr]
	if !known || former.ID == a.o.Self {
		return "no other node has it"
	}
	i := slices.IndexFunc(view.Nodes, func(n Node) bool { return n.ID == former.ID })
	switch {
	case i < 0:
		return fmt.Sprintf("node %q, which had it, is gone", former.Name)
	case !view.Nodes[i].Ready:
		return fmt.Sprintf("node %q, which had it, %s", former.Name, view.Nodes[i].NotReadyReason)
	}
	return fmt.Sprintf("node %q has handed it over", former.Name)
}

// releaseReason explains, for the log, why this node released an address.
func (a *Agent) releaseReason(i int, view *View, owners map[netip.Addr]string) string {
	if reason := a.states[i].Why; reason != "" {
		return reason
	}
	self, next := Node{NotReadyReason: "is not there"}, Node{}
	for _, n := range view.Nodes {
		switch n.ID {
		case a.o.Self:
			self = n
		case owners[a.o.Addresses[i].Addr()]:
			next = n
		}
	}
	if !self.Ready {
		return "this node " + self.NotReadyReason
	}
	return fmt.Sprintf("node %q is to have it", next.Name)
}

// recordHolders records which node holds each address.
func (a *Agent) recordHolders(view *View) {
	for _, n := range view.Nodes {
		for _, c := range n.Claims {
			if c.Holds && n.Ready {
				a.lastHolder[c.Addr] = n
			}
		}
	}
}
