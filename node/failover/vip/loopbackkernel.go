package vip

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/failover/arptable"
	"github.com/weir-lb/weir/node/failover/netif"
)

const loopbackInterface = netif.LoopbackName

// LoopbackManager adds addresses to the loopback interface and hides them from ARP, which needs root privileges. It leaves alone the
// addresses that are configured statically. It is not safe for concurrent use.
type LoopbackManager struct {
	host  host.Host
	addrs []netip.Addr
	arp   arpHider
}

// NewLoopbackManager returns a manager that has not changed anything yet.
func NewLoopbackManager(h host.Host, addrs []netip.Addr) *LoopbackManager {
	return &LoopbackManager{host: h, addrs: addrs}
}

// Renew is like a LoopbackRenewer. It also returns messages for the log about what it has done to ARP.
func (m *LoopbackManager) Renew() (problems, notices []string, err error) {
	m.arp.notices = nil
	problems, err = renewLoopback(m.host, m.addrs, m.arp.hide)
	return problems, m.arp.notices, err
}

// Close removes the ARP filter, which otherwise expires. The addresses stay until their leases expire.
func (m *LoopbackManager) Close() { m.arp.close() }

// RenewLoopback is a LoopbackRenewer without state. Unlike a LoopbackManager, it can hide the addresses from ARP only with sysctls.
func RenewLoopback(h host.Host, addrs []netip.Addr) (problems []string, err error) {
	return renewLoopback(h, addrs, func(hidden []netip.Addr) {
		if layout, err := arptable.ReadLayout(hidden); err == nil && len(layout.Hidden) > 0 {
			new(arpHider).setSysctls(layout)
		}
	})
}

func renewLoopback(h host.Host, addrs []netip.Addr, hideFromARP func([]netip.Addr)) (problems []string, err error) {
	kernel := KernelOf(h)
	present, err := kernel.Addresses()
	if err != nil {
		return nil, err
	}
	if !h.IsSimulated() && kernel.CanChangeAddrs() { // a simulated interface never answers for the addresses of lo
		hideFromARP(slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return a.Is6() || present[a] == netif.AddedExternally }))
	}
	problems = make([]string, len(addrs))
	for i, a := range addrs {
		if present[a] == netif.AddedExternally {
			continue
		}
		if err := kernel.AddToLoopback(a, loopbackLease); errors.Is(err, unix.EPERM) {
			problems[i] = reasonNoLoopbackPrivileges
		} else if err != nil {
			problems[i] = err.Error()
		}
	}
	return problems, nil
}

const reasonNoLoopbackPrivileges = `no permission to manage IP addresses; start weir as root, grant it CAP_NET_ADMIN, ` +
	`or add the address to "lo" yourself`

// CheckLoopback returns one line for each address that RenewLoopback could not add for lack of privileges.
func CheckLoopback(h host.Host, addrs []netip.Addr) (problems []string) {
	kernel := KernelOf(h)
	if len(addrs) == 0 || kernel.CanChangeAddrs() {
		return nil
	}
	present, _ := kernel.Addresses() // on error, no address counts as present
	for _, a := range addrs {
		if present[a] != netif.AddedExternally {
			problems = append(problems, fmt.Sprintf("cannot add %s to the loopback interface: %s", a, reasonNoLoopbackPrivileges))
		}
	}
	return problems
}

// AddToLoopback adds an address or extends its lease. Host scope, or for IPv6 the deprecation, keeps outgoing connections from using
// it as their source.
func (linuxKernel) AddToLoopback(a netip.Addr, lifetime time.Duration) error {
	lo, err := netlink.LinkByName(loopbackInterface)
	if err != nil {
		return err
	}
	addr := &netlink.Addr{IPNet: singleAddrIPNet(a), Scope: unix.RT_SCOPE_HOST, ValidLft: int(lifetime / time.Second)}
	if a.Is6() {
		addr.Flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE // on lo, that route never expires, and would outlast the address
		if isIPv6Disabled(loopbackInterface) {
			return errors.New("IPv6 is disabled on it")
		}
	}
	return netlink.AddrReplace(lo, addr)
}

// LeasedAddrs returns the addresses of this machine that a weir process has added.
func LeasedAddrs(h host.Host) (list []netip.Addr) {
	present, _ := KernelOf(h).Addresses() // on error, there are none
	for a, status := range present {
		if status != netif.AddedExternally {
			list = append(list, a)
		}
	}
	return list
}
