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
	renewing = lease / 4              // how often addresses are renewed
	retrying = 100 * time.Millisecond // how often one that somebody else still has is tried
	patient  = 3 * time.Second        // how long that is no trouble

	entrustInterval = 50 * time.Millisecond // how often entrusted addresses are checked

	// HoldTimeout is how long a Holder in another process may take to answer. It ends shortly before the lease, while
	// the clients' connections can still be reset.
	HoldTimeout = lease - renewing - 250*time.Millisecond
)

// Holder is what an Agent needs of a Machine, which may be in another process.
type Holder interface {
	Hold(want Set, standing Standing) ([]State, error)
	Entrust() (pending bool, err error)
	Close() error
}

// View is the cluster as this node sees it.
type View struct {
	Nodes    []Node // all that are known, alive or not, this one among them
	Standing Standing
}

// Options tell an Agent for whom it works.
type Options struct {
	Addresses []config.VirtualAddress
	Clients   []netip.Addr // the node's own addresses, of which its claims tell, too
	Self      string       // id of this node
	Name      string       // its name
	Machine   Holder
	View      func() View
	Tell      func(claims string)                    // has all members hear of them; it may take its time
	Log       func(level, format string, arg ...any) // a line of the error log
	// Depart has clients go who came to addresses that this node is about to give up, and gone is called when it has. Those of
	// lost ones go at once, without a moment for what is in work.
	Depart func(addrs []netip.Addr, lost bool) (gone func())
}

// Agent holds on this node what Assign says. Its methods may be called by many goroutines.
type Agent struct {
	o       Options
	news    chan struct{}
	claims  chan string // on their way to the others, the newest only
	stop    chan struct{}
	stopped sync.WaitGroup
	end     sync.Once

	entrusted atomic.Bool              // Entrust closes the machine, not Close
	problems  atomic.Pointer[[]string] // see Problem

	// What follows belongs to the goroutine that runs.
	states   []State
	want     Set
	standing Standing
	asked    time.Time           // when the machine was asked last
	due      time.Time           // when it is to be asked again
	missing  []time.Time         // since when an address is wanted in vain
	told     []string            // the last trouble of each that was logged
	former   map[netip.Addr]Node // who had an address last
	// withdrawn is set from the loss of an address while this node may be cut off until it takes one or is connected.
	withdrawn bool
	said      string
}

// New returns an agent that has asked its machine what is there, and changes nothing before Start.
func New(o Options) *Agent {
	a := &Agent{
		o: o, news: make(chan struct{}, 1), claims: make(chan string, 1), stop: make(chan struct{}),
		missing: make([]time.Time, len(o.Addresses)), told: make([]string, len(o.Addresses)), former: map[netip.Addr]Node{},
	}
	a.ask(0, InMajority)
	a.problems.Store(new(make([]string, len(o.Addresses))))
	a.said = EncodeClaims(a.own())
	return a
}

// Start begins to work. The others have been told what Claims says.
func (a *Agent) Start() {
	if a == nil {
		return
	}
	a.stopped.Go(a.run)
	a.stopped.Go(a.tell)
}

// Claims is what the node says of itself at the beginning.
func (a *Agent) Claims() string { return a.said }

// Problem returns why this node cannot hold the address at index i, or fails to take it, and otherwise "".
func (a *Agent) Problem(i int) string { return (*a.problems.Load())[i] }

// Wake has the agent look at the cluster at once.
func (a *Agent) Wake() {
	if a == nil {
		return
	}
	select {
	case a.news <- struct{}{}:
	default:
	}
}

// Close gives up all addresses, at once.
func (a *Agent) Close() error {
	if a == nil || a.entrusted.Load() {
		return nil
	}
	a.finish()
	defer a.depart(true, func(int) bool { return true })()
	return a.o.Machine.Close()
}

// Entrust stops the agent and keeps renewing its addresses in the background until the next process adopts them, limit
// has passed, or this process ends. The addresses then stay for the rest of their lease.
func (a *Agent) Entrust(limit time.Duration) error {
	if a == nil || a.entrusted.Swap(true) {
		return nil
	}
	a.finish()
	pending, err := a.o.Machine.Entrust()
	go func() {
		// After an error the lease expires and another node takes over.
		for end := time.Now().Add(limit); pending && time.Now().Before(end); {
			time.Sleep(entrustInterval)
			pending, _ = a.o.Machine.Entrust()
		}
		_ = a.o.Machine.Close()
	}()
	return err
}

func (a *Agent) finish() {
	a.end.Do(func() { close(a.stop) })
	a.stopped.Wait()
}

func (a *Agent) run() {
	for {
		timer := time.NewTimer(time.Until(a.turn()))
		select {
		case <-a.stop:
			timer.Stop()
			return
		case <-a.news:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// turn brings about what falls to this node now, and tells when to come again.
func (a *Agent) turn() time.Time {
	view, contested := a.o.View(), false
	for i := range view.Nodes {
		if n := &view.Nodes[i]; n.ID == a.o.Self {
			n.Claims = a.own()
		} else if view.Standing == Isolated && n.Ready {
			// Without a third node to confirm it, gossip takes 7 s to declare a node dead. Probes protect what it holds.
			n.Ready, n.Fate = false, "is unreachable"
		} else if claims := a.doubt(n.Claims); !slices.Equal(claims, n.Claims) {
			n.Claims, contested = claims, contested || n.Ready
		}
	}
	owners := Assign(view.Nodes)
	var want Set
	for i := range a.o.Addresses {
		if owners[a.o.Addresses[i].Addr()] == a.o.Self {
			want |= Of(i)
		}
	}
	// A node that may be cut off must notice quickly that another one takes over.
	contested = contested || view.Standing.suspect() && want != 0
	if contested {
		a.due = earliest(a.due, a.asked.Add(retrying))
	}
	if now := time.Now(); want != a.want || view.Standing != a.standing || !now.Before(a.due) {
		before, gone := a.states, a.depart(false, func(i int) bool { return !want.Has(i) })
		a.ask(want, view.Standing)
		gone()
		a.asked, a.due = now, now.Add(renewing)
		for i := range a.states {
			if a.note(i, before[i].Held, &view, owners) {
				a.due = now.Add(retrying)
			}
			if before[i].Held != a.states[i].Held {
				a.withdrawn = before[i].Held && want.Has(i)
			}
		}
		a.withdrawn = a.withdrawn && view.Standing.suspect()
		a.problems.Store(new(slices.Clone(a.told)))
		a.publish()
	}
	a.remember(&view)
	if contested {
		return earliest(a.due, a.asked.Add(retrying))
	}
	return a.due
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// depart has clients go who came to those addresses on this node that leave it.
func (a *Agent) depart(lost bool, leaves func(i int) bool) (gone func()) {
	var addrs []netip.Addr
	for i := range a.states {
		if a.states[i].Held && leaves(i) {
			addrs = append(addrs, a.o.Addresses[i].Addr())
		}
	}
	if addrs == nil {
		return func() {}
	}
	return a.o.Depart(addrs, lost)
}

// ask has the machine do what is wanted. Clients of an address that is lost hear of it while the machine can still tell them.
func (a *Agent) ask(want Set, standing Standing) {
	a.want, a.standing = want, standing
	a.hold()
	for slices.ContainsFunc(a.states, State.lost) {
		gone := a.depart(true, func(i int) bool { return a.states[i].lost() })
		a.hold()
		gone()
	}
}

func (a *Agent) hold() {
	states, err := a.o.Machine.Hold(a.want, a.standing)
	if err != nil || len(states) != len(a.o.Addresses) {
		a.depart(true, func(int) bool { return true })() // the leases are about to expire
		states = make([]State, len(a.o.Addresses))
		for i := range states {
			states[i].Why = fmt.Sprintf("cannot manage addresses: %v", err)
		}
	}
	a.states = states
}

// own is what this node says of itself.
func (a *Agent) own() (list []Claim) {
	for i := range a.o.Addresses {
		if s, v := &a.states[i], &a.o.Addresses[i]; s.Able {
			list = append(list, Claim{Addr: v.Addr(), Holds: s.Held || s.Left, Preferred: v.Prefer == a.o.Name})
		}
	}
	for _, c := range a.o.Clients {
		list = append(list, Claim{Addr: c, Client: true})
	}
	return list
}

// doubt takes the word from others that they have what this node has: they have been held up, and say so from before. If it
// is true, the machines hear of it from each other, and one gives it up.
func (a *Agent) doubt(claims []Claim) []Claim {
	claims = slices.Clone(claims)
	for i := range claims {
		c := &claims[i]
		c.Holds = c.Holds && !slices.ContainsFunc(a.own(), func(own Claim) bool { return own.Addr == c.Addr && own.Holds })
	}
	return claims
}

// publish has the others hear what is new.
func (a *Agent) publish() {
	claims := a.own()
	if a.withdrawn {
		// A node that receives nothing may still be heard, and each update makes gossip consider it alive again. If it
		// offered to hold addresses then, the others would leave them to it.
		claims = slices.DeleteFunc(claims, func(c Claim) bool { return !c.Client })
	}
	said := EncodeClaims(claims)
	if said == a.said {
		return
	}
	a.said = said
	select {
	case <-a.claims:
	default:
	}
	a.claims <- said
}

func (a *Agent) tell() {
	for {
		select {
		case said := <-a.claims:
			a.o.Tell(said)
		case <-a.stop:
			return
		}
	}
}

// note logs what has become of an address, and reports whether it is wanted in vain.
func (a *Agent) note(i int, held bool, view *View, owners map[netip.Addr]string) (inVain bool) {
	s, addr := &a.states[i], a.o.Addresses[i].Addr()
	switch {
	case s.Held && !held:
		a.o.Log("notice", "virtual address %s is on this node now: %s", addr, a.taking(addr, view))
		if s.Mute != "" {
			a.o.Log("warn", "nobody is told of virtual address %s: %s", addr, s.Mute)
		}
	case !s.Held && held:
		a.o.Log("notice", "virtual address %s is given up: %s", addr, a.giving(i, view, owners))
	}
	if !s.Able {
		if s.Why != a.told[i] && !held {
			a.o.Log("warn", "virtual address %s cannot be on this node: %s", addr, s.Why)
		}
		a.missing[i], a.told[i] = time.Time{}, s.Why
		return false
	}
	if s.Held || !a.want.Has(i) {
		a.missing[i], a.told[i] = time.Time{}, ""
		return false
	}
	if a.missing[i].IsZero() {
		a.missing[i], a.told[i] = time.Now(), ""
	}
	if time.Since(a.missing[i]) > patient && s.Why != a.told[i] {
		a.told[i] = s.Why
		a.o.Log("warn", "virtual address %s is not on this node, though it is its turn: %s", addr, s.Why)
	}
	return true
}

// taking tells why this node has got an address.
func (a *Agent) taking(addr netip.Addr, view *View) string {
	former, known := a.former[addr]
	if !known || former.ID == a.o.Self {
		return "no other node has it"
	}
	i := slices.IndexFunc(view.Nodes, func(n Node) bool { return n.ID == former.ID })
	switch {
	case i < 0:
		return fmt.Sprintf("node %q, which had it, is gone", former.Name)
	case !view.Nodes[i].Ready:
		return fmt.Sprintf("node %q, which had it, %s", former.Name, view.Nodes[i].Fate)
	}
	return fmt.Sprintf("node %q has handed it over", former.Name)
}

// giving tells why this node has an address no more.
func (a *Agent) giving(i int, view *View, owners map[netip.Addr]string) string {
	if why := a.states[i].Why; why != "" {
		return why
	}
	self, next := Node{Fate: "is not there"}, Node{}
	for _, n := range view.Nodes {
		switch n.ID {
		case a.o.Self:
			self = n
		case owners[a.o.Addresses[i].Addr()]:
			next = n
		}
	}
	if !self.Ready {
		return "this node " + self.Fate
	}
	return fmt.Sprintf("node %q is to have it", next.Name)
}

// remember notes who has which address.
func (a *Agent) remember(view *View) {
	for _, n := range view.Nodes {
		for _, c := range n.Claims {
			if c.Holds && n.Ready {
				a.former[c.Addr] = n
			}
		}
	}
}
