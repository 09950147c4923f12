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
	// probing is how long nobody may answer for an address before this machine takes it, in so many questions.
	probing   = 150 * time.Millisecond
	questions = 3
	// silence is for how long a gateway may say nothing to a node that may be cut off.
	silence = time.Second
	// An address is announced every announceSoon for announceFirst after it was taken, and every announceLater from then on.
	announceSoon  = 250 * time.Millisecond
	announceFirst = 5 * time.Second
	announceLater = 30 * time.Second
	// probeInterval is the shortest time between two probes for an address that this machine holds.
	probeInterval = 200 * time.Millisecond
	// failurePause is how long an address that the kernel refused is left to the other nodes.
	failurePause = time.Minute
)

// Set is some of the addresses of a configuration, by their places.
type Set uint64

// Of makes a set of places.
func Of(places ...int) (s Set) {
	for _, i := range places {
		s |= 1 << i
	}
	return s
}

// Has reports whether a place is in the set.
func (s Set) Has(i int) bool { return s>>i&1 != 0 }

// Len is how many there are.
func (s Set) Len() int { return bits.OnesCount64(uint64(s)) }

// State is what a machine says of one address.
type State struct {
	Able bool   // its interface is up
	Held bool   // this machine has it, by weir
	Left bool   // it is there, from an earlier process, for a moment longer
	Why  string // what keeps it from being held, if it was to be
	Mute string // why the program of "run=" is not told
}

// lost tells whether the machine gives up an address by itself, when it is asked again.
func (s State) lost() bool { return s.Held && s.Why != "" }

// Machine gives addresses to the kernel and takes them back. It takes the rights of root. Its methods may be called by
// many goroutines.
type Machine struct {
	list  []config.VirtualAddress
	sys   system
	hooks *hooks

	mu       sync.Mutex
	held     []holding // as list
	wires    map[wireKey]*openWire
	uplinks  map[uplinkKey]uplink
	standing Standing
	suspect  time.Time // since when this node may be cut off; zero: it is not
	yielded  Set       // addresses that were lost to another machine and are still wanted
}

// holding is an address as this machine has it; the zero value: it does not.
type holding struct {
	link      link
	taken     time.Time
	renewed   time.Time
	announced time.Time
	probed    time.Time
	conflict  time.Time // of the last sighting of another holder that was handled
	lost      string    // why it is given up with the next call
	winner    string    // the hardware address of the other holder that keeps it
	adopted   bool      // from the previous process, and this one has not been in a majority since
	entrusted bool      // not held, but renewed until the next process adopts it
	failure   string    // why the kernel refused it
	failed    time.Time
}

func (h *holding) held() bool { return !h.taken.IsZero() }

// NewMachine returns the side of the machine for the addresses of a configuration. It changes nothing yet.
func NewMachine(list []config.VirtualAddress) *Machine { return newMachine(list, kernel{}) }

func newMachine(list []config.VirtualAddress, sys system) *Machine {
	return &Machine{
		list: list, sys: sys, hooks: newHooks(), held: make([]holding, len(list)),
		wires: map[wireKey]*openWire{}, uplinks: map[uplinkKey]uplink{},
	}
}

// Hold has the machine hold those addresses that are wanted and no others, and tells what came of it. It is to be called
// about twice a second: what is not renewed vanishes. One that is lost is Held with a Why, and given up by the next call, which
// is to follow at once. The error is that of another process that does it.
func (m *Machine) Hold(want Set, standing Standing) ([]State, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.standing, m.yielded = standing, m.yielded&want
	switch {
	case !standing.suspect():
		m.suspect = time.Time{}
	case m.suspect.IsZero():
		m.suspect = time.Now()
	}
	present, err := m.sys.present()
	if err != nil {
		return nil, err
	}
	states := make([]State, len(m.list))
	var missing []int
	for i := range m.list {
		states[i] = m.keep(i, want.Has(i), present[m.list[i].Addr()])
		if want.Has(i) && states[i].Able && !states[i].Held && states[i].Why == "" {
			missing = append(missing, i)
		}
	}
	m.take(missing, states)
	return states, nil
}

// keep renews an address that this machine has, or gives it up.
func (m *Machine) keep(i int, wanted bool, found presence) State {
	v, h := &m.list[i], &m.held[i]
	l, why := m.able(v, found)
	if why == "" && !h.held() {
		why = m.obstacle(i, l)
	}
	s := State{Able: why == "", Why: why}
	switch {
	case !h.held():
		h.link, s.Left = l, s.Able && (found == lent || found == expiring)
		if s.Left && wanted {
			return m.adopt(i)
		}
		return s
	case h.lost != "":
		s.Why = h.lost
	case !s.Able:
	case !wanted:
		m.drop(i)
		return s
	case l.index != h.link.index:
		s.Why = "its interface is another one"
	default:
		if s.Why = m.trouble(i); s.Why == "" {
			s.Why = m.renew(i)
		}
	}
	switch {
	case s.Why == "":
		m.announce(i)
	case h.lost != "":
		m.drop(i)
		return s
	}
	s.Held, h.lost = true, s.Why
	return s
}

// able tells why this machine can never hold an address as things are, or gives its interface.
func (m *Machine) able(v *config.VirtualAddress, found presence) (l link, why string) {
	l, err := m.sys.link(v)
	switch {
	case err != nil:
		return l, err.Error()
	case found == own:
		return l, "this machine has it for good: remove it there, weir adds it itself"
	case !m.sys.permitted():
		return l, noRights
	case !l.up:
		return l, fmt.Sprintf("interface %q is down", l.name)
	}
	return l, ""
}

// obstacle returns why this machine cannot take an address although its interface is up. A node that cannot must not
// offer to, or the address would be assigned to it and exist nowhere.
func (m *Machine) obstacle(i int, l link) string {
	if h := &m.held[i]; time.Since(h.failed) < failurePause {
		return h.failure
	}
	if _, err := m.wire(l, m.list[i].Addr().Is6()); err != nil {
		return err.Error()
	}
	return ""
}

// trouble tells why an address that this machine has is to be given up.
func (m *Machine) trouble(i int) string {
	v, h := &m.list[i], &m.held[i]
	w, err := m.wire(h.link, v.Addr().Is6())
	if err != nil {
		return "" // it is there nevertheless
	}
	self := m.self(v, h.link)
	if why := h.contest(self, w.heard(v.Addr()), w.rival(v.Addr())); why != "" {
		m.yielded |= Of(i)
		return why
	}
	if time.Since(h.probed) >= probeInterval { // a second holder answers, as after a network partition
		h.probed = time.Now()
		m.probe(w, v, h.link)
	}
	h.adopted = h.adopted && m.standing != InMajority
	if !m.standing.suspect() {
		return ""
	}
	switch gateway := m.uplink(v, h.link).gateway; {
	case !gateway.IsValid() && m.standing == InMinority && !h.adopted:
		return noGateway
	case gateway.IsValid() && time.Since(w.heard(gateway).at) > silence && time.Since(m.suspect) > silence:
		return cutOff(gateway)
	}
	return ""
}

// contest returns why an address must go to another machine, given the last other holder and the last prober.
func (h *holding) contest(self contender, holder, rival sighting) string {
	if time.Since(rival.at) > silence {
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
	if rival.rank > self.rank && time.Since(h.taken) > lease {
		return "this node cannot reach the cluster, and " + rival.mac + ", which is better connected, takes it over"
	}
	return ""
}

const noRights = "weir has no right to change addresses: start it as root, or give it CAP_NET_ADMIN and CAP_NET_RAW"

const noGateway = `this node sees half of its cluster or less, and knows no gateway that could tell whether it is cut off: name one by "gateway="`

func cutOff(gateway netip.Addr) string {
	return fmt.Sprintf("this node seems to be cut off: it reaches half of its cluster or less, and the gateway %s does not answer", gateway)
}

// renew has the kernel keep an address for another while. After a time in which this process was held up another node may
// have it: then it is not renewed, and the reason is returned.
func (m *Machine) renew(i int) string {
	h := &m.held[i]
	before, now := h.renewed, time.Now()
	if now.Sub(before) < lease {
		if err := m.sys.put(h.link, m.list[i].Addr(), lease); err != nil {
			return err.Error()
		}
		if time.Since(before) < lease {
			h.renewed = now
			return ""
		}
	}
	return fmt.Sprintf("this process was held up for %v", time.Since(before).Round(10*time.Millisecond))
}

// drop takes an address from the kernel.
func (m *Machine) drop(i int) {
	h := &m.held[i]
	a := m.list[i].Addr()
	_ = m.sys.remove(h.link, a) // it is gone, or will be when its time is over
	// Clients may have cached this machine's hardware address, and the winner may not have noticed the conflict.
	if mac, err := net.ParseMAC(h.winner); err == nil {
		if w, err := m.wire(h.link, a.Is6()); err == nil {
			_ = w.tell(a, mac) // otherwise the winner's next announcement corrects them
		}
	}
	m.hooks.run(&m.list[i], "release", h.link.name)
	*h = holding{}
}

// take gives the kernel all missing addresses for which nobody answers.
func (m *Machine) take(missing []int, states []State) {
	if len(missing) == 0 {
		return
	}
	asked := time.Now()
	for range questions {
		for _, i := range missing {
			m.question(i)
		}
		time.Sleep(probing / questions)
	}
	for _, i := range missing {
		v := &m.list[i]
		if states[i].Why = m.taken(i, asked); states[i].Why != "" {
			continue
		}
		m.hooks.run(v, "take", m.held[i].link.name)
		states[i].Held, states[i].Mute = true, checkHook(v.Run)
	}
}

// adopt holds an address that the previous process left on this machine. No probe is needed, because the kernel has
// answered for it all along, and the previous process has run the hook.
func (m *Machine) adopt(i int) State {
	if why := m.add(i); why != "" {
		return State{Why: why}
	}
	m.held[i].adopted = true
	return State{Able: true, Held: true, Mute: checkHook(m.list[i].Run)}
}

// question probes for an address that this machine is about to take.
func (m *Machine) question(i int) {
	v, l := &m.list[i], m.held[i].link
	if m.standing.suspect() && !m.uplink(v, l).gateway.IsValid() {
		return // this node will not take it, and its probes would keep others from doing so
	}
	if w, err := m.wire(l, v.Addr().Is6()); err == nil { // taken reports the error
		m.probe(w, v, l)
	}
}

// probe asks who has an address, and asks for the gateway if this node may be cut off. A lost probe counts as unanswered.
func (m *Machine) probe(w *openWire, v *config.VirtualAddress, l link) {
	r := m.self(v, l).rank
	_ = w.ask(v.Addr(), r)
	if !m.standing.suspect() {
		return
	}
	if gateway := m.uplink(v, l).gateway; gateway.IsValid() {
		_ = w.ask(gateway, r)
	}
}

// taken gives the kernel an address for which nobody has answered, or tells what forbids it.
func (m *Machine) taken(i int, asked time.Time) string {
	v, l := &m.list[i], m.held[i].link
	w, err := m.wire(l, v.Addr().Is6())
	if err != nil {
		return err.Error()
	}
	if w.opened.After(asked) {
		return "its interface has just changed"
	}
	if holder := w.heard(v.Addr()); holder.at.After(asked) {
		return holder.mac + " answers for it"
	}
	// The machine to which the address was lost may not receive our probes. Its own show that it still holds it.
	rival := w.rival(v.Addr())
	if (rival.at.After(asked) || m.yielded.Has(i) && time.Since(rival.at) < silence) && rival.beats(m.self(v, l)) {
		return rival.mac + " is about to take it"
	}
	if m.standing.suspect() {
		gateway := m.uplink(v, l).gateway
		if !gateway.IsValid() {
			return noGateway
		}
		if !w.heard(gateway).at.After(asked) {
			return cutOff(gateway)
		}
	}
	return m.add(i)
}

// add gives the kernel an address and announces it, or returns why the kernel refuses.
func (m *Machine) add(i int) string {
	h := &m.held[i]
	if err := m.sys.put(h.link, m.list[i].Addr(), lease); err != nil {
		h.failure, h.failed = err.Error(), time.Now()
		return h.failure
	}
	now := time.Now()
	*h = holding{link: h.link, taken: now, renewed: now, conflict: now}
	m.yielded &^= Of(i)
	m.announce(i)
	return ""
}

// announce tells the network where an address is, when it is time for that.
func (m *Machine) announce(i int) {
	h, pause := &m.held[i], announceLater
	if time.Since(h.taken) < announceFirst {
		pause = announceSoon
	}
	if time.Since(h.announced) < pause-announceSoon/10 {
		return
	}
	a := m.list[i].Addr()
	if w, err := m.wire(h.link, a.Is6()); err == nil && w.tell(a, nil) == nil {
		h.announced = time.Now()
	}
}

// Entrust stops holding addresses and keeps them on the interface for the next process. Call it every entrustInterval
// until it returns false. The lease stays as short as ever, so the addresses fail over if both processes die.
func (m *Machine) Entrust() (pending bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	present, err := m.sys.present()
	if err != nil {
		return true, err
	}
	for i := range m.held {
		h, a := &m.held[i], m.list[i].Addr()
		switch found, age := present[a], now.Sub(h.renewed); {
		case age >= lease || found != lent && found != expiring: // not held, or the next process has released it
			*h = holding{}
		case h.held() || found == expiring:
			err = errors.Join(err, m.sys.put(h.link, a, lease))
			*h = holding{link: h.link, renewed: time.Now(), entrusted: true}
		case age > lease/2+entrustInterval: // it would be expiring, had the next process not renewed it
			*h = holding{}
		}
		pending = pending || h.entrusted
	}
	m.closeWires()
	return pending, err
}

// Close gives up everything.
func (m *Machine) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range m.held {
		if m.held[i].held() {
			m.drop(i)
		}
	}
	m.closeWires()
	m.hooks.close()
	return nil
}

func (m *Machine) closeWires() {
	for _, w := range m.wires {
		w.close()
	}
	clear(m.wires)
}

// Check tells what will keep this machine from holding addresses, one line for each trouble, as far as can be said now.
func Check(list []config.VirtualAddress) []string { return check(list, kernel{}) }

func check(list []config.VirtualAddress, sys system) (troubles []string) {
	present, err := sys.present()
	m := newMachine(list, sys)
	defer m.closeWires()
	for i := range list {
		v := &list[i]
		l, why := m.able(v, present[v.Addr()])
		if why == "" {
			why = m.obstacle(i, l)
		}
		switch network := v.Prefix.Masked(); {
		case why != "":
		case err != nil:
			why = err.Error()
		case !v.Prefix.IsSingleIP() && !slices.ContainsFunc(sys.networks(l), func(p netip.Prefix) bool { return p.Masked() == network }):
			why = fmt.Sprintf("interface %q has no address of its own in %s", l.name, network)
		default:
			why = checkHook(v.Run)
		}
		if why != "" {
			troubles = append(troubles, fmt.Sprintf("virtual address %s: %s in %s", v.Addr(), why, v.Pos))
		}
	}
	return troubles
}
