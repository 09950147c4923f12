package address

import (
	"errors"
	"fmt"
	"math/bits"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
)

const (
	// lease is how long the kernel keeps an address that is not renewed.
	lease = 2 * time.Second
	// Before acquiring an address, the machine sends probeCount probes over probeDuration. None may be answered.
	probeDuration = 150 * time.Millisecond
	probeCount    = 3
	// silenceTimeout is how long the gateway may be silent while this node may be partitioned.
	silenceTimeout = time.Second
	// A newly acquired address is announced every announceFastInterval for announceFastPeriod, then every
	// announceSlowInterval.
	announceFastInterval = 250 * time.Millisecond
	announceFastPeriod   = 5 * time.Second
	announceSlowInterval = 30 * time.Second
	// probeInterval is the minimum time between two probes for an address that this machine holds.
	probeInterval = 200 * time.Millisecond
	// failureBackoff is how long an address that the kernel rejected is left to the other nodes.
	failureBackoff = time.Minute
)

// Set is a bit set of indexes into the configured addresses.
type Set uint64

// SetOf returns the set of the given indexes.
func SetOf(indexes ...int) (s Set) {
	for _, i := range indexes {
		s |= 1 << i
	}
	return s
}

// Has reports whether index i is in the set.
func (s Set) Has(i int) bool { return s>>i&1 != 0 }

// Len returns the number of indexes in the set.
func (s Set) Len() int { return bits.OnesCount64(uint64(s)) }

// State is the state of one address on a machine.
type State struct {
	Able bool   // this machine can hold it: its interface is up
	Held bool   // weir holds it on this machine
	Left bool   // left by an earlier process; its lease has not expired yet
	Why  string // why a wanted address cannot be held
	Mute string // why the "run=" hook is not run
}

// lost reports whether the machine will release the address on the next call to Hold.
func (s State) lost() bool { return s.Held && s.Why != "" }

// Machine adds addresses to the kernel and removes them. It needs root privileges. It is safe for concurrent use.
type Machine struct {
	list  []config.VirtualIP
	sys   system
	hooks *hooks

	mu           sync.Mutex
	held         []heldAddr // parallel to list
	conns        map[connKey]*monitoredConn
	uplinks      map[uplinkKey]uplink
	connectivity Connectivity
	suspectSince time.Time // since when this node may be partitioned, or zero
	yielded      Set       // addresses that were lost to another machine and are still wanted
}

// heldAddr is the state of an address on this machine. The zero value means that it is not held.
type heldAddr struct {
	link        link
	acquired    time.Time
	renewed     time.Time
	announced   time.Time
	probed      time.Time
	conflict    time.Time // time of the last handled sighting of another holder
	lostReason  string    // why the next Hold releases it
	winner      string    // MAC address of the other holder, which keeps it
	adopted     bool      // inherited from the old process, with no majority seen since
	handingOver bool      // not held, but renewed until the next process adopts it
	failure     string    // why the kernel rejected it
	failed      time.Time
}

func (h *heldAddr) held() bool { return !h.acquired.IsZero() }

// NewMachine returns a Machine for the configured addresses. It changes nothing yet.
func NewMachine(list []config.VirtualIP) *Machine { return newMachine(list, kernel{}) }

func newMachine(list []config.VirtualIP, sys system) *Machine {
	return &Machine{
		list: list, sys: sys, hooks: newHooks(), held: make([]heldAddr, len(list)),
		conns: map[connKey]*monitoredConn{}, uplinks: map[uplinkKey]uplink{},
	}
}

// Hold makes the machine hold exactly the wanted addresses, and returns the state of each. Call it about twice a
// second: an address that is not renewed expires. A lost address is reported as Held with Why set, and is released by
// the next call, which must follow immediately. A Holder in another process also reports its own failures in the error.
func (m *Machine) Hold(want Set, connectivity Connectivity) ([]State, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.connectivity, m.yielded = connectivity, m.yielded&want
	switch {
	case !connectivity.maybePartitioned():
		m.suspectSince = time.Time{}
	case m.suspectSince.IsZero():
		m.suspectSince = time.Now()
	}
	present, err := m.sys.addresses()
	if err != nil {
		return nil, err
	}
	states := make([]State, len(m.list))
	var missing []int
	for i := range m.list {
		states[i] = m.renewOrRelease(i, want.Has(i), present[m.list[i].Addr()])
		if want.Has(i) && states[i].Able && !states[i].Held && states[i].Why == "" {
			missing = append(missing, i)
		}
	}
	m.acquire(missing, states)
	return states, nil
}

// renewOrRelease renews or releases address i if this machine holds it, and returns its state.
func (m *Machine) renewOrRelease(i int, wanted bool, found presence) State {
	v, h := &m.list[i], &m.held[i]
	l, reason := m.checkEligible(v, found)
	if reason == "" && !h.held() {
		reason = m.acquireProblem(i, l)
	}
	s := State{Able: reason == "", Why: reason}
	switch {
	case !h.held():
		h.link, s.Left = l, s.Able && (found == presenceLeased || found == presenceExpiring)
		if s.Left && wanted {
			return m.adopt(i)
		}
		return s
	case h.lostReason != "":
		s.Why = h.lostReason
	case !s.Able:
	case !wanted:
		m.release(i)
		return s
	case l.index != h.link.index:
		s.Why = "its interface is another one"
	default:
		if s.Why = m.releaseReason(i); s.Why == "" {
			s.Why = m.renew(i)
		}
	}
	switch {
	case s.Why == "":
		m.announce(i)
	case h.lostReason != "":
		m.release(i)
		return s
	}
	s.Held, h.lostReason = true, s.Why
	return s
}

// checkEligible returns the interface for an address, or the reason why this machine cannot hold the address at
// present.
func (m *Machine) checkEligible(v *config.VirtualIP, found presence) (l link, reason string) {
	l, err := m.sys.link(v)
	switch {
	case err != nil:
		return l, err.Error()
	case found == presenceForeign:
		return l, "this machine has it for good: remove it there, weir adds it itself"
	case !m.sys.hasCapabilities():
		return l, reasonNoPrivileges
	case !l.up:
		return l, fmt.Sprintf("interface %q is down", l.name)
	}
	return l, ""
}

// acquireProblem returns why this machine cannot acquire an address although its interface is up. Such a node must not
// offer to hold it, or the address would be assigned to it and exist nowhere.
func (m *Machine) acquireProblem(i int, l link) string {
	if h := &m.held[i]; time.Since(h.failed) < failureBackoff {
		return h.failure
	}
	if _, err := m.connFor(l, m.list[i].Addr().Is6()); err != nil {
		return err.Error()
	}
	return ""
}

// releaseReason returns why a held address must be released, or "".
func (m *Machine) releaseReason(i int) string {
	v, h := &m.list[i], &m.held[i]
	w, err := m.connFor(h.link, v.Addr().Is6())
	if err != nil {
		return "" // the address is configured regardless
	}
	self := m.self(v, h.link)
	if reason := h.resolveConflict(self, w.lastHolder(v.Addr()), w.lastProber(v.Addr())); reason != "" {
		m.yielded |= SetOf(i)
		return reason
	}
	if time.Since(h.probed) >= probeInterval { // a second holder answers, as after a network partition
		h.probed = time.Now()
		m.probe(w, v, h.link)
	}
	h.adopted = h.adopted && m.connectivity != InMajority
	if !m.connectivity.maybePartitioned() {
		return ""
	}
	switch gateway := m.uplink(v, h.link).gateway; {
	case !gateway.IsValid() && m.connectivity == InMinority && !h.adopted:
		return reasonNoGateway
	case gateway.IsValid() && time.Since(w.lastHolder(gateway).at) > silenceTimeout && time.Since(m.suspectSince) > silenceTimeout:
		return reasonPartitioned(gateway)
	}
	return ""
}

// resolveConflict returns why an address must go to another machine, given the last other holder and the last prober,
// or "".
func (h *heldAddr) resolveConflict(self contender, holder, rival sighting) string {
	if time.Since(rival.at) > silenceTimeout {
		rival = sighting{}
	}
	if holder.at.After(h.conflict) {
		h.conflict = holder.at
		if rival.mac == holder.mac {
			holder.rank = rival.rank
		}
		if holder.beats(self) {
			h.winner = holder.mac
			return holder.mac + " has it, too"
		}
		h.announced = time.Time{} // the other holder and its clients must learn of this one
	}
	// A process that has just adopted the address may not have found the other nodes yet.
	if rival.rank > self.rank && time.Since(h.acquired) > lease {
		return "this node cannot reach the cluster, and " + rival.mac + ", which is better connected, takes it over"
	}
	return ""
}

const reasonNoPrivileges = "weir has no right to change addresses: start it as root, or give it CAP_NET_ADMIN and CAP_NET_RAW"

const reasonNoGateway = `this node sees half of its cluster or less, and knows no gateway that could tell whether it is cut off: name one by "gateway="`

func reasonPartitioned(gateway netip.Addr) string {
	return fmt.Sprintf("this node seems to be cut off: it reaches half of its cluster or less, and the gateway %s does not answer", gateway)
}

// renew extends the lease of an address. If this process stalled for longer than the lease, another node may hold the
// address, so renew returns a reason to release it instead.
func (m *Machine) renew(i int) string {
	h := &m.held[i]
	before, now := h.renewed, time.Now()
	if now.Sub(before) < lease {
		if err := m.sys.addOrRenew(h.link, m.list[i].Addr(), lease); err != nil {
			return err.Error()
		}
		if time.Since(before) < lease {
			h.renewed = now
			return ""
		}
	}
	return fmt.Sprintf("this process was held up for %v", time.Since(before).Round(10*time.Millisecond))
}

// release removes an address from the kernel.
func (m *Machine) release(i int) {
	h := &m.held[i]
	a := m.list[i].Addr()
	_ = m.sys.remove(h.link, a) // on error it is already gone, or its lease will expire
	// Clients may have cached this machine's hardware address, and the winner may not have noticed the conflict.
	if mac, err := net.ParseMAC(h.winner); err == nil {
		if w, err := m.connFor(h.link, a.Is6()); err == nil {
			_ = w.announce(a, mac) // otherwise the winner's next announcement corrects them
		}
	}
	m.hooks.run(&m.list[i], "release", h.link.name)
	*h = heldAddr{}
}

// acquire probes for the missing addresses and adds those for which no host answers.
func (m *Machine) acquire(missing []int, states []State) {
	if len(missing) == 0 {
		return
	}
	probeStart := time.Now()
	for range probeCount {
		for _, i := range missing {
			m.probeCandidate(i)
		}
		time.Sleep(probeDuration / probeCount)
	}
	for _, i := range missing {
		v := &m.list[i]
		if states[i].Why = m.finishAcquire(i, probeStart); states[i].Why != "" {
			continue
		}
		m.hooks.run(v, "take", m.held[i].link.name)
		states[i].Held, states[i].Mute = true, checkHook(v.Run)
	}
}

// adopt holds an address that the previous process left on this machine. No probe is needed, because the kernel has
// answered for it all along, and the previous process has run the hook.
func (m *Machine) adopt(i int) State {
	if reason := m.add(i); reason != "" {
		return State{Why: reason}
	}
	m.held[i].adopted = true
	return State{Able: true, Held: true, Mute: checkHook(m.list[i].Run)}
}

// probeCandidate probes for an address that this machine is about to acquire.
func (m *Machine) probeCandidate(i int) {
	v, l := &m.list[i], m.held[i].link
	if m.connectivity.maybePartitioned() && !m.uplink(v, l).gateway.IsValid() {
		return // this node will not acquire it, and its probes would block other nodes
	}
	if w, err := m.connFor(l, v.Addr().Is6()); err == nil { // finishAcquire reports the error
		m.probe(w, v, l)
	}
}

// probe sends a probe for an address, and one for the gateway if this node may be partitioned. A lost probe counts as
// unanswered.
func (m *Machine) probe(w *monitoredConn, v *config.VirtualIP, l link) {
	r := m.self(v, l).rank
	_ = w.probe(v.Addr(), r)
	if !m.connectivity.maybePartitioned() {
		return
	}
	if gateway := m.uplink(v, l).gateway; gateway.IsValid() {
		_ = w.probe(gateway, r)
	}
}

// finishAcquire adds an address if no host answered the probes. Otherwise it returns why the address cannot be
// acquired.
func (m *Machine) finishAcquire(i int, probeStart time.Time) string {
	v, l := &m.list[i], m.held[i].link
	w, err := m.connFor(l, v.Addr().Is6())
	if err != nil {
		return err.Error()
	}
	if w.opened.After(probeStart) {
		return "its interface has just changed"
	}
	if holder := w.lastHolder(v.Addr()); holder.at.After(probeStart) {
		return holder.mac + " answers for it"
	}
	// The machine that won the address may not receive our probes. Its own probes show that it still holds the address.
	rival := w.lastProber(v.Addr())
	if (rival.at.After(probeStart) || m.yielded.Has(i) && time.Since(rival.at) < silenceTimeout) && rival.beats(m.self(v, l)) {
		return rival.mac + " is about to take it"
	}
	if m.connectivity.maybePartitioned() {
		gateway := m.uplink(v, l).gateway
		if !gateway.IsValid() {
			return reasonNoGateway
		}
		if !w.lastHolder(gateway).at.After(probeStart) {
			return reasonPartitioned(gateway)
		}
	}
	return m.add(i)
}

// add adds an address to the kernel and announces it, or returns why the kernel rejected it.
func (m *Machine) add(i int) string {
	h := &m.held[i]
	if err := m.sys.addOrRenew(h.link, m.list[i].Addr(), lease); err != nil {
		h.failure, h.failed = err.Error(), time.Now()
		return h.failure
	}
	now := time.Now()
	*h = heldAddr{link: h.link, acquired: now, renewed: now, conflict: now}
	m.yielded &^= SetOf(i)
	m.announce(i)
	return ""
}

// announce sends a gratuitous ARP or neighbor advertisement for an address if one is due.
func (m *Machine) announce(i int) {
	h, pause := &m.held[i], announceSlowInterval
	if time.Since(h.acquired) < announceFastPeriod {
		pause = announceFastInterval
	}
	if time.Since(h.announced) < pause-announceFastInterval/10 {
		return
	}
	a := m.list[i].Addr()
	if w, err := m.connFor(h.link, a.Is6()); err == nil && w.announce(a, nil) == nil {
		h.announced = time.Now()
	}
}

// HandOver stops holding addresses but keeps them on the interface for the next process. Call it every handoverInterval
// until it returns false. The lease is not lengthened, so the addresses fail over if both processes die.
func (m *Machine) HandOver() (pending bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	present, err := m.sys.addresses()
	if err != nil {
		return true, err
	}
	for i := range m.held {
		h, a := &m.held[i], m.list[i].Addr()
		switch found, age := present[a], now.Sub(h.renewed); {
		case age >= lease || found != presenceLeased && found != presenceExpiring: // not held, or the next process has released it
			*h = heldAddr{}
		case h.held() || found == presenceExpiring:
			err = errors.Join(err, m.sys.addOrRenew(h.link, a, lease))
			*h = heldAddr{link: h.link, renewed: time.Now(), handingOver: true}
		case age > lease/2+handoverInterval: // it would be expiring, had the next process not renewed it
			*h = heldAddr{}
		}
		pending = pending || h.handingOver
	}
	m.closeConns()
	return pending, err
}

// Close releases all addresses.
func (m *Machine) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.held {
		if m.held[i].held() {
			m.release(i)
		}
	}
	m.closeConns()
	m.hooks.close()
	return nil
}

func (m *Machine) closeConns() {
	for _, w := range m.conns {
		w.close()
	}
	clear(m.conns)
}

// Check returns one line for each currently detectable problem that would keep this machine from holding an address.
func Check(list []config.VirtualIP) []string { return check(list, kernel{}) }

func check(list []config.VirtualIP, sys system) (problems []string) {
	present, err := sys.addresses()
	m := newMachine(list, sys)
	defer m.closeConns()
	for i := range list {
		v := &list[i]
		l, reason := m.checkEligible(v, present[v.Addr()])
		if reason == "" {
			reason = m.acquireProblem(i, l)
		}
		switch network := v.Prefix.Masked(); {
		case reason != "":
		case err != nil:
			reason = err.Error()
		case !v.Prefix.IsSingleIP() && !slices.ContainsFunc(sys.networks(l), func(p netip.Prefix) bool { return p.Masked() == network }):
			reason = fmt.Sprintf("interface %q has no address of its own in %s", l.name, network)
		default:
			reason = checkHook(v.Run)
		}
		if reason != "" {
			problems = append(problems, fmt.Sprintf("virtual address %s: %s in %s", v.Addr(), reason, v.Pos))
		}
	}
	return problems
}
