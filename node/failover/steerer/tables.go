package steerer

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/arptable"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/nft"
)

const (
	// hidingMargin is how long the ARP table outlasts the address that it hides. The kernel removes an expired address late.
	hidingMargin = 3 * time.Second

	// portsPerTest and testTimeout limit testHandover.
	portsPerTest = 8
	testTimeout  = 250 * time.Millisecond
)

// tableSpec is everything that the rules of an address depend on.
type tableSpec struct {
	netif.SteeringPlan
	link        link
	numbers     map[netip.Addr]uint16 // of the peers; also the source ports of their probes
	probeNonce  uint32                // only a node that has received a probe knows it
	hasShortcut bool
}

func tableName(addr netip.Addr) string {
	return "weir_" + strings.NewReplacer(".", "_", ":", "_").Replace(addr.String())
}

func (s *Steerer) table(addr netip.Addr) nft.Table {
	return nft.Table{Family: familyOf(addr).number, Name: tableName(addr), Conn: &s.conn}
}

func (s *Steerer) forwardingTable(addr netip.Addr) nft.Table {
	return nft.Table{Family: unix.NFPROTO_NETDEV, Name: tableName(addr), Conn: &s.conn}
}

func (s *Steerer) arpTable(addr netip.Addr) arptable.Table {
	return arptable.Table{Name: tableName(addr), Conn: &s.conn}
}

// addTables adds the rules of both tables to the first transaction.
func (spec *tableSpec) addTables(steering, forwarding *nft.Batch) {
	rules{Batch: steering, tableSpec: spec, family: familyOf(spec.Addr)}.addSteering()
	rules{Batch: forwarding, tableSpec: spec, family: familyOf(spec.Addr)}.addForwarding()
	steering.Append(forwarding)
}

// rulesOnly returns a copy without the fields that no rule depends on.
func (spec tableSpec) rulesOnly() tableSpec {
	spec.OnLoopback = false
	spec.GetsClients = false
	spec.link.iface.Up = false
	spec.Peers = slices.Clone(spec.Peers)
	for i := range spec.Peers {
		spec.Peers[i].IsAwaited = false
	}
	return spec
}

// syncTables renews the leases of the tables, and writes those that are outdated or missing.
func (s *Steerer) syncTables(a *address) error {
	if s.conn.HasFailedLate() {
		for _, other := range s.addresses {
			other.isOutdated = true
		}
	}
	isRenewed := a.written != nil && s.renewTables(a.written)
	var err error
	if isUnknown := a.isOutdated || !isRenewed; isUnknown || !reflect.DeepEqual(a.rulesOnly(), *a.written) {
		err = s.writeTables(a, isUnknown)
	}
	err = errors.Join(err, s.syncARPTable(a))
	if err == nil && !s.conn.IsIdle() {
		err = nft.ErrBusy
	}
	if err != nil {
		return fmt.Errorf("write the nftables table %q: %w", tableName(a.Addr), asBusy(err))
	}
	return nil
}

func (s *Steerer) renewTables(spec *tableSpec) bool {
	key := spec.Addr.AsSlice()
	return s.sendRenewal(spec.Addr, netif.TCP, discardPort) == nil &&
		s.table(spec.Addr).LastsFor(setLease, key, spec.Lease) && s.forwardingTable(spec.Addr).LastsFor(setLease, key, spec.Lease)
}

// sendRenewal sends a packet that renews the leases, and then takes the way of one that is passed on.
func (s *Steerer) sendRenewal(addr netip.Addr, protocol netif.Protocol, port uint16) error {
	f := familyOf(addr)
	segment := emptySegment{flags: flagACK, from: netip.AddrPortFrom(f.probeSource, discardPort), to: netip.AddrPortFrom(addr, port)}
	number := byte(unix.IPPROTO_UDP) // the ports are in the same place
	if protocol == netif.TCP {
		number = unix.IPPROTO_TCP
	}
	return s.conn.Renew(f.etherType, segment.packetOf(number, stageFinal))
}

// writeTables writes the rules, and the flows if the kernel may lack them. A pending transaction counts as written.
func (s *Steerer) writeTables(a *address, withFlows bool) error {
	spec := a.rulesOnly()
	a.lacksFlows = a.lacksFlows || withFlows
	write := func(b *nft.Batch) error {
		spec.addTables(b, s.forwardingTable(a.Addr).Recreate())
		if a.lacksFlows {
			a.replaceFlows(b)
		}
		return b.Commit()
	}
	err := write(s.table(a.Addr).Update())
	if err != nil && !nft.IsWaiting(err) { // the nft program may have created the sets with other properties
		a.lacksFlows = true
		err = write(s.table(a.Addr).Recreate())
	}
	if err == nil || errors.Is(err, nft.ErrPending) {
		a.written = &spec
		a.isOutdated = false
		a.lacksFlows = false
	}
	return err
}

// writeFlows is like writeTables without the rules.
func (s *Steerer) writeFlows(a *address) error {
	b := s.table(a.Addr).Edit()
	a.replaceFlows(b)
	err := b.Commit()
	if errors.Is(err, nft.ErrPending) { // long lists take their time
		err = nil
	}
	a.lacksFlows = err != nil
	return asBusy(err)
}

// replaceFlows replaces the UDP sessions and the awaited connections.
func (a *address) replaceFlows(b *nft.Batch) {
	for _, set := range []string{setSessions, setIdle, setQUIC, mapAwaited} {
		b.ClearSet(set)
	}
	b.AddElements(setSessions, 0, flowKeys(a.sessions)...)
	isListed := map[netif.Flow]bool{} // a client may have used its port again on another peer
	for peer, connections := range a.awaited {
		long := slices.DeleteFunc(slices.Clone(connections.Long), func(f netif.Flow) bool { return isListed[f] })
		for _, f := range long {
			isListed[f] = true
		}
		b.AddPriorities(mapAwaited, peerPriority(a.numbers[peer]), flowKeys(long)...)
		b.AddElements(setIdle, 0, flowKeys(connections.Idle)...)
		b.AddElements(setQUIC, 0, flowKeys(connections.QUIC)...)
	}
}

// syncARPTable keeps an IPv4 address out of ARP, if the plan hides it.
func (s *Steerer) syncARPTable(a *address) error {
	if a.Addr.Is6() || !a.IsHidden {
		return nil
	}
	layout, err := arptable.ReadLayout([]netip.Addr{a.Addr})
	if err != nil {
		layout, err = arptable.ReadLayout([]netip.Addr{a.Addr}) // a change of addresses interrupts their listing
	}
	if err != nil {
		return err
	}
	lease := a.Lease + hidingMargin
	a.isHiddenNow = a.hiding != nil && s.arpTable(a.Addr).Renew(*a.hiding, lease)
	if a.isHiddenNow && !a.isHidingOutdated && layout.Equal(*a.hiding) {
		return nil
	}
	if err := s.arpTable(a.Addr).Write(layout, nil, lease); err != nil {
		return err
	}
	a.hiding = &layout
	a.isHiddenNow = true
	a.isHidingOutdated = false
	return nil
}

// testHandover returns an error if this machine's firewall drops the packets that are passed on. Each call tests some of the ports.
func (s *Steerer) testHandover(a *address) error {
	type target struct {
		protocol netif.Protocol
		port     uint16
	}
	var targets []target
	for _, g := range a.Groups {
		for _, port := range g.Ports {
			targets = append(targets, target{protocol: g.Protocol, port: port})
		}
	}
	for range min(len(targets), portsPerTest) {
		t := targets[a.numTests%len(targets)]
		if !s.passesOutputRules(a.Addr, t.protocol, t.port) {
			return fmt.Errorf("the firewall drops the packets for port %d that leave through the loopback interface", t.port)
		}
		a.numTests++
	}
	return nil
}

func (s *Steerer) passesOutputRules(addr netip.Addr, protocol netif.Protocol, port uint16) bool {
	for deadline := time.Now().Add(testTimeout); ; time.Sleep(testTimeout / 10) {
		isLast := time.Now().After(deadline)
		_ = s.sendRenewal(addr, protocol, port) // the packet then does not arrive
		if hasArrived, _ := s.forwardingTable(addr).Contains(setTested, portBytes(port)); hasArrived || isLast {
			return hasArrived
		}
	}
}

func (s *Steerer) watchTables() (err error) {
	if s.events == nil { // each write deletes the table of the netdev family, so only a renewal finds that missing
		s.events, err = nft.WatchDeletions(s.restore, unix.NFPROTO_IPV4, unix.NFPROTO_IPV6, unix.NFPROTO_ARP)
	}
	return err
}

// restore writes the tables again, because a firewall may have deleted them, or replaced them with saved ones.
func (s *Steerer) restore() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.addresses {
		if time.Now().After(a.expiresAt) {
			continue
		}
		a.isOutdated = true
		a.isHidingOutdated = true
		err := s.writeTables(a, true)
		if err != nil && !nft.IsWaiting(err) {
			_ = a.guard.remove(a.Addr) // otherwise it expires
		}
		_ = s.syncARPTable(a) // the next renewal tries again
	}
}

// CountBytes implements netif.Steerer.
func (s *Steerer) CountBytes(addr netip.Addr) (counts netif.ByteCounts, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, err := s.planned(addr)
	if err != nil {
		return counts, err
	}
	counts.Passed = map[netip.Addr]netif.PassedBytes{}
	for peer, number := range a.numbers {
		merged, _ := s.forwardingTable(addr).CountedBytes(mergedCounter(number)) // a missing counter has counted nothing
		all, _ := s.forwardingTable(addr).CountedBytes(passedCounter(number))
		counts.Passed[peer] = netif.PassedBytes{All: all, Merged: merged}
	}
	counts.Received, err = s.table(addr).CountedBytes(receivedCounter)
	return counts, err
}
