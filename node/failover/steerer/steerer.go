package steerer

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/failover/arptable"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/nft"
)

// Steerer implements netif.Steerer.
type Steerer struct {
	kernel netif.Kernel
	limits Limits

	lacksModules, allowsShortcut atomic.Bool // the results of LoadModules

	timeWaitMu sync.Mutex // limits endTimeWait to one CPU

	mu        sync.Mutex // restore shares the other fields
	addresses map[netip.Addr]*address
	presences map[netip.Addr]*presence // by this node's address in their subnets
	events    io.Closer                // nil while there are no addresses
	prompts   promptBudget
	cookies   cookieWatch
	conn      nft.Conn
	packets   *os.File // sends the probes; nil until it is needed
}

// address is the state of an address that has a plan.
type address struct {
	tableSpec
	expiresAt time.Time
	sessions  []netif.Flow
	awaited   map[netip.Addr]netif.AwaitedConnections // by peer

	written                      *tableSpec       // what the kernel has got last, or nil
	isOutdated, isHidingOutdated bool             // another program may have replaced the tables since
	lacksFlows                   bool             // its sessions or awaited connections may be outdated
	hiding                       *arptable.Layout // of the ARP table, or nil
	isHiddenNow                  bool             // the last renewal of that table has succeeded

	guard           guard
	mayBeOnLoopback bool
	lastNumber      uint16
	numTests        int // see testHandover
}

// New returns a Steerer that has not changed anything yet.
func New(kernel netif.Kernel, limits Limits) *Steerer {
	return &Steerer{kernel: kernel, limits: limits, addresses: map[netip.Addr]*address{}, presences: map[netip.Addr]*presence{}}
}

func inBackground(name string, run func()) {
	var tasks *task.Supervisor // the privileged process has none
	go tasks.Do(name, run)
}

// Link implements netif.Steerer.
func (s *Steerer) Link(addr netip.Addr) (netif.SteeringLink, error) {
	l, err := s.findLink(addr)
	l.LacksModules = s.lacksModules.Load()
	return l.SteeringLink, err
}

// Apply implements netif.Steerer.
func (s *Steerer) Apply(plan netif.SteeringPlan) error {
	l, err := s.findLink(plan.Addr)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkPlan(&plan, &l); err != nil {
		return err
	}
	if err := s.watchTables(); err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}
	a, exists := s.addresses[plan.Addr]
	if !exists {
		a = &address{awaited: map[netip.Addr]netif.AwaitedConnections{}, mayBeOnLoopback: true} // an earlier process may have added it
		a.probeNonce = rand.Uint32()
		s.addresses[plan.Addr] = a
	}
	if a.IsHidden && !plan.OnLoopback { // the new rules would let local programs reach this node in place of the holder
		_ = s.removeAddress(plan.Addr) // syncLoopback tries again
	}
	hasOrderChanged := !reflect.DeepEqual(a.Groups, plan.Groups)
	plan.DropsUnknown = !s.cookies.areInUse() && plan.DropsUnknown
	a.setPlan(&plan, &l)
	hasSpreadPorts := slices.ContainsFunc(plan.Groups, func(g netif.PortGroup) bool { return isSpread(&g) })
	a.hasShortcut = plan.GetsClients && hasSpreadPorts && s.allowsShortcut.Load()
	if hasOrderChanged {
		defer inBackground("TIME_WAIT sockets", func() { s.endTimeWait(&plan) })
	}
	err = s.syncTables(a)
	if err != nil && !errors.Is(err, netif.ErrBusy) {
		_ = a.guard.remove(a.Addr) // the table may be gone
		return err
	}
	if s.isInEffect(a) { // the guard would drop all packets of a table that has yet to be written
		if err := a.guard.renew(&plan); err != nil {
			return fmt.Errorf("add an XFRM policy: %w", err)
		}
	}
	err = errors.Join(err, s.syncLoopback(a))
	if err == nil && a.lacksFlows {
		err = s.writeFlows(a)
	}
	if err == nil && len(plan.Peers) > 0 {
		err = s.testHandover(a)
	}
	return err
}

func (a *address) setPlan(plan *netif.SteeringPlan, l *link) {
	a.SteeringPlan = *plan
	a.link = *l
	a.expiresAt = time.Now().Add(plan.Lease)
	a.numberPeers()
	for peer := range a.awaited {
		if _, isPeer := a.numbers[peer]; !isPeer {
			delete(a.awaited, peer)
			a.lacksFlows = true
		}
	}
}

func (s *Steerer) isInEffect(a *address) bool {
	return s.table(a.Addr).LastsFor(setLease, a.Addr.AsSlice(), 0)
}

// asBusy returns netif.ErrBusy for a transaction that waits.
func asBusy(err error) error {
	if nft.IsWaiting(err) {
		return fmt.Errorf("%w: %w", netif.ErrBusy, nft.ErrBusy)
	}
	return err
}

// syncLoopback adds the address to the loopback interface or removes it, as the plan says. It never adds one that ARP would reveal.
func (s *Steerer) syncLoopback(a *address) (err error) {
	switch {
	case a.OnLoopback && a.IsHidden && a.Addr.Is4() && !a.isHiddenNow:
	case a.OnLoopback:
		a.mayBeOnLoopback = true
		err = s.kernel.AddToLoopback(a.Addr, a.Lease)
	case a.mayBeOnLoopback:
		a.hiding = nil
		a.isHiddenNow = false
		err = asBusy(s.removeFromLoopback(a.Addr))
		a.mayBeOnLoopback = err != nil
	}
	return err
}

// removeFromLoopback removes a virtual IP that Apply has added, and the ARP table that hides it.
func (s *Steerer) removeFromLoopback(addr netip.Addr) error {
	if s.limits.virtualIP(addr) == nil {
		return nil
	}
	if err := s.removeAddress(addr); err != nil || addr.Is6() {
		return err
	}
	return s.arpTable(addr).Delete()
}

func (s *Steerer) removeAddress(addr netip.Addr) error {
	if present, _ := s.kernel.Addresses(); present[addr] == netif.AddedExternally {
		return nil
	}
	err := s.kernel.Remove(netif.Interface{Name: netif.LoopbackName, Index: netif.LoopbackIndex}, addr)
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		return nil
	}
	return err
}

// SetSessions implements netif.Steerer.
func (s *Steerer) SetSessions(addr netip.Addr, sessions []netif.Flow) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, err := s.planned(addr)
	if err != nil {
		return err
	}
	if err := a.checkFlows(sessions, netif.UDP, netif.MaxSessions); err != nil {
		return err
	}
	a.sessions = sessions
	return s.writeFlows(a)
}

// Await implements netif.Steerer.
func (s *Steerer) Await(addr netip.Addr, connections netif.AwaitedConnections) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, err := s.planned(addr)
	if err != nil {
		return err
	}
	if _, isPeer := a.numbers[connections.Peer]; !isPeer {
		return fmt.Errorf("%s is not a peer", connections.Peer)
	}
	if err := a.checkFlows(slices.Concat(connections.Long, connections.Idle), netif.TCP, netif.MaxAwaited); err != nil {
		return err
	}
	if err := a.checkFlows(connections.QUIC, netif.QUIC, netif.MaxAwaited); err != nil {
		return err
	}
	a.awaited[connections.Peer] = connections
	return s.writeFlows(a)
}

func (s *Steerer) planned(addr netip.Addr) (*address, error) {
	a := s.addresses[addr]
	if a == nil || time.Now().After(a.expiresAt) {
		return nil, fmt.Errorf("%s has no nftables table", addr)
	}
	return a, nil
}

// Remove implements netif.Steerer.
func (s *Steerer) Remove(addr netip.Addr) error {
	if err := s.limits.checkAddr(addr); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return asBusy(s.remove(addr))
}

func (s *Steerer) remove(addr netip.Addr) error {
	delete(s.addresses, addr)
	defer func() {
		if len(s.addresses) == 0 && s.conn.IsIdle() {
			s.closeSockets()
		}
	}()
	err := s.removeFromLoopback(addr)
	if guardErr := new(guard).remove(addr); guardErr != nil { // it would drop packets without the table
		return errors.Join(err, guardErr)
	}
	return errors.Join(err, s.forwardingTable(addr).Delete(), s.table(addr).Delete())
}

// closeSockets also forgets all addresses.
func (s *Steerer) closeSockets() {
	s.closePresences(func(*presence) bool { return true })
	clear(s.addresses)
	if s.events != nil {
		_ = s.events.Close() // it only receives
		s.events = nil
	}
	_ = s.packets.Close() // it may be nil
	s.packets = nil
	s.conn.Close()
}

// Detach implements netif.Steerer.
func (s *Steerer) Detach() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeSockets()
	return nil
}

// Close implements netif.Steerer. While the machine has an address, packets of other nodes' connections may arrive, which its kernel would
// reset without the plan. So Close waits for the release of the virtual IPs, and lets the plans of other addresses expire.
func (s *Steerer) Close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for addr := range s.addresses {
		err = errors.Join(err, s.removeFromLoopback(addr))
	}
	deadline := time.Now().Add(netif.VIPLease / 2)
	for addr := range s.addresses {
		if s.limits.virtualIP(addr) != nil && s.awaitRelease(addr, deadline) {
			err = errors.Join(err, s.remove(addr))
		}
	}
	s.closeSockets()
	return err
}

func (s *Steerer) awaitRelease(addr netip.Addr, deadline time.Time) (isReleased bool) {
	for {
		if present, err := s.kernel.Addresses(); err == nil && present[addr] == 0 {
			return true
		}
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(10 * time.Millisecond)
	}
}
