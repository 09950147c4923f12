package steerer

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/failover/arptable"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/nft"
)

// hidingMargin is how long the ARP table outlasts the address that it hides. The kernel removes an expired address late.
const hidingMargin = 3 * time.Second

// Steerer implements netif.Steerer.
type Steerer struct {
	kernel netif.Kernel
	limits Limits

	timeWaitMu sync.Mutex // limits endTimeWait to one CPU

	mu        sync.Mutex // restore shares the other fields
	addresses map[netip.Addr]*address
	events    io.Closer // nil while there are no addresses
	prompts   promptBudget
	conn      nft.Conn
	packets   *os.File // sends the probes; nil until it is needed
}

// address is the state of an address that has a plan.
type address struct {
	netif.SteeringPlan
	link            link
	expiresAt       time.Time
	sessions        []netif.Flow
	guard           guard
	mayBeOnLoopback bool

	probeNonce uint32                // only a node that has received a probe knows it
	probePorts map[netip.Addr]uint16 // the source port of the probes for each peer
	lastPort   uint16
}

// New returns a Steerer that has not changed anything yet.
func New(kernel netif.Kernel, limits Limits) *Steerer {
	return &Steerer{kernel: kernel, limits: limits, addresses: map[netip.Addr]*address{}}
}

func inBackground(name string, run func()) {
	var tasks *task.Supervisor // the privileged process has none
	go tasks.Do(name, run)
}

func tableName(addr netip.Addr) string {
	return "weir_" + strings.NewReplacer(".", "_", ":", "_").Replace(addr.String())
}

func (s *Steerer) table(addr netip.Addr) nft.Table {
	return nft.Table{Family: familyOf(addr).number, Name: tableName(addr), Conn: &s.conn}
}

func (s *Steerer) arpTable(addr netip.Addr) arptable.Table {
	return arptable.Table{Name: tableName(addr), Conn: &s.conn}
}

// Link implements netif.Steerer.
func (s *Steerer) Link(addr netip.Addr) (netif.SteeringLink, error) {
	l, err := s.findLink(addr)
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
		a = &address{probeNonce: rand.Uint32(), mayBeOnLoopback: true} // an earlier process may have added it
		s.addresses[plan.Addr] = a
	}
	hasOrderChanged := !reflect.DeepEqual(a.Groups, plan.Groups)
	a.SteeringPlan = plan
	a.link = l
	a.expiresAt = time.Now().Add(plan.Lease)
	a.assignProbePorts()
	if err := s.writeTables(a, false); err != nil {
		_ = a.guard.remove(a.Addr) // the table may be gone
		return err
	}
	if err := a.guard.renew(&plan); err != nil {
		return fmt.Errorf("add an XFRM policy: %w", err)
	}
	if hasOrderChanged {
		inBackground("TIME_WAIT sockets", func() { s.endTimeWait(&plan) })
	}
	switch {
	case plan.OnLoopback:
		a.mayBeOnLoopback = true
		err = s.kernel.AddToLoopback(plan.Addr, plan.Lease)
	case a.mayBeOnLoopback:
		err = s.removeFromLoopback(plan.Addr)
		a.mayBeOnLoopback = err != nil
	}
	return err
}

// writeTables writes the rules, for the rest of the lease.
func (s *Steerer) writeTables(a *address, withSessions bool) error {
	lease := time.Until(a.expiresAt)
	write := func(b *nft.Batch) error {
		addRules(b, a, lease)
		if withSessions {
			replaceSessions(b, a.sessions)
		}
		return b.Commit()
	}
	err := write(s.table(a.Addr).Update())
	if err != nil { // the nft program may have created the sets with other properties
		withSessions = true
		err = write(s.table(a.Addr).Recreate())
	}
	if err == nil && a.IsHidden && a.Addr.Is4() {
		err = s.hideFromARP(a.Addr, lease+hidingMargin)
	}
	if err != nil {
		return fmt.Errorf("write the nftables table %q: %w", tableName(a.Addr), err)
	}
	return nil
}

func (s *Steerer) hideFromARP(addr netip.Addr, lease time.Duration) error {
	layout, err := arptable.ReadLayout([]netip.Addr{addr})
	if err != nil {
		layout, err = arptable.ReadLayout([]netip.Addr{addr}) // a change of addresses interrupts their listing
	}
	if err != nil {
		return err
	}
	return s.arpTable(addr).Write(layout, nil, lease)
}

// removeFromLoopback removes a virtual IP that Apply has added.
func (s *Steerer) removeFromLoopback(addr netip.Addr) error {
	if s.limits.virtualIP(addr) == nil {
		return nil
	}
	if present, _ := s.kernel.Addresses(); present[addr] != netif.AddedExternally {
		err := s.kernel.Remove(netif.Interface{Name: netif.LoopbackName, Index: netif.LoopbackIndex}, addr)
		if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return err
		}
	}
	if addr.Is6() {
		return nil
	}
	return s.arpTable(addr).Delete()
}

func (s *Steerer) watchTables() (err error) {
	if s.events == nil {
		s.events, err = nft.WatchDeletions(s.restore, unix.NFPROTO_IPV4, unix.NFPROTO_IPV6, unix.NFPROTO_ARP)
	}
	return err
}

func (s *Steerer) restore() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.addresses {
		if time.Now().Before(a.expiresAt) && s.writeTables(a, true) == nil {
			continue
		}
		_ = a.guard.remove(a.Addr) // otherwise it expires
	}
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
	b := s.table(addr).Edit()
	replaceSessions(b, sessions)
	return b.Commit()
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
	return s.remove(addr)
}

func (s *Steerer) remove(addr netip.Addr) error {
	delete(s.addresses, addr)
	if len(s.addresses) == 0 {
		defer s.closeSockets()
	}
	err := s.removeFromLoopback(addr)
	if guardErr := new(guard).remove(addr); guardErr != nil { // it would drop packets without the table
		return errors.Join(err, guardErr)
	}
	return errors.Join(err, s.table(addr).Delete())
}

func (s *Steerer) closeSockets() {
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
	clear(s.addresses)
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
	clear(s.addresses)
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
