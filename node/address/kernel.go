package address

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/config"
)

// system abstracts the kernel operations that a Machine needs.
type system interface {
	link(v *config.VirtualIP) (link, error)                        // returns the interface for an address
	addOrRenew(l link, a netip.Addr, lifetime time.Duration) error // adds an address or extends its lease
	remove(l link, a netip.Addr) error
	addresses() (map[netip.Addr]presence, error)
	gateway(l link, ipv6 bool) netip.Addr // returns the zero Addr if there is none
	ping(l link, host netip.Addr) bool
	open(l link, ipv6 bool) (probeConn, error)
	networks(l link) []netip.Prefix // returns the prefixes of its addresses
	hasCapabilities() bool
}

// link is a network interface.
type link struct {
	name  string
	index int
	mac   string
	up    bool // up and has a carrier
}

// presence describes how an address is configured on this machine. The zero value means that it is absent.
type presence uint8

const (
	presenceLeased   presence = iota + 1 // added by weir, with a short lease
	presenceExpiring                     // added by weir, and half of the lease has passed
	presenceForeign                      // added by something other than weir
)

// maxLease is an upper bound on the lifetime that any version of weir gives an address.
const maxLease = time.Minute

// kernel implements system for Linux, using rtnetlink(7).
type kernel struct{}

func (kernel) link(v *config.VirtualIP) (link, error) {
	var found netlink.Link
	var err error
	if v.Interface != "" {
		if found, err = netlink.LinkByName(v.Interface); err != nil {
			return link{}, fmt.Errorf("interface %q: %w", v.Interface, err)
		}
	} else if found, err = linkOf(v.Prefix.Masked()); err != nil {
		return link{}, err
	}
	const up = unix.IFF_UP | unix.IFF_RUNNING
	at := found.Attrs()
	if v.Addr().Is6() {
		// If this file is missing, opening the neighbor discovery socket detects the problem.
		if off, _ := os.ReadFile("/proc/sys/net/ipv6/conf/" + at.Name + "/disable_ipv6"); string(off) == "1\n" {
			return link{}, fmt.Errorf("IPv6 is disabled on interface %q", at.Name)
		}
	}
	return link{at.Name, at.Index, at.HardwareAddr.String(), at.RawFlags&up == up}, nil
}

// linkOf returns the interface that has an address in the given network.
func linkOf(network netip.Prefix) (netlink.Link, error) {
	addrs, err := netlink.AddrList(nil, family(network.Addr().Is6()))
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, err
	}
	for _, a := range addrs {
		if p, ok := prefix(a.IPNet); ok && p.Masked() == network {
			return netlink.LinkByIndex(a.LinkIndex)
		}
	}
	return nil, fmt.Errorf("no interface has an address of its own in %s", network)
}

func (kernel) networks(l link) (list []netip.Prefix) {
	addrs, err := netlink.AddrList(netlinkDevice(l), netlink.FAMILY_ALL)
	if err != nil {
		return nil
	}
	for _, a := range addrs {
		if p, ok := prefix(a.IPNet); ok {
			list = append(list, p)
		}
	}
	return list
}

func prefix(n *net.IPNet) (netip.Prefix, bool) {
	if n == nil {
		return netip.Prefix{}, false
	}
	a, ok := netip.AddrFromSlice(n.IP)
	length, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), length), ok
}

// addOrRenew adds an address with a host prefix (/32 or /128). In the subnet of the machine's own address, removing
// either address could remove both. The address is deprecated, so outgoing connections do not use it as their source
// (RFC 4862, 5.5.4).
func (kernel) addOrRenew(l link, a netip.Addr, lifetime time.Duration) error {
	addr := &netlink.Addr{IPNet: hostNet(a), ValidLft: int((lifetime + time.Second - 1) / time.Second)}
	if a.Is6() {
		addr.Flags = unix.IFA_F_NODAD // probing has already checked for duplicates
	}
	return os.NewSyscallError("adding the address", netlink.AddrReplace(netlinkDevice(l), addr))
}

func (kernel) remove(l link, a netip.Addr) error {
	return netlink.AddrDel(netlinkDevice(l), &netlink.Addr{IPNet: hostNet(a)})
}

// netlinkDevice returns a netlink reference to an interface.
func netlinkDevice(l link) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: l.index, Name: l.name}}
}

func hostNet(a netip.Addr) *net.IPNet {
	return &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}
}

func family(ipv6 bool) int {
	if ipv6 {
		return netlink.FAMILY_V6
	}
	return netlink.FAMILY_V4
}

func (kernel) addresses() (map[netip.Addr]presence, error) {
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, err
	}
	found := map[netip.Addr]presence{}
	for _, a := range list {
		if p, ok := prefix(a.IPNet); ok {
			switch left := time.Duration(a.ValidLft) * time.Second; {
			case !p.IsSingleIP() || a.Flags&unix.IFA_F_PERMANENT != 0 || left > maxLease:
				found[p.Addr()] = presenceForeign
			case left <= lease/2:
				found[p.Addr()] = presenceExpiring
			default:
				found[p.Addr()] = presenceLeased
			}
		}
	}
	return found, nil
}

// gateway returns the gateway of the interface's default route, or else of any of its routes.
func (kernel) gateway(l link, ipv6 bool) (found netip.Addr) {
	routes, err := netlink.RouteListFiltered(family(ipv6), &netlink.Route{LinkIndex: l.index}, netlink.RT_FILTER_OIF)
	if err != nil {
		return found
	}
	for _, r := range routes {
		a, ok := netip.AddrFromSlice(r.Gw)
		if !ok {
			continue
		}
		length := 0
		if r.Dst != nil {
			length, _ = r.Dst.Mask.Size()
		}
		if !found.IsValid() || length == 0 {
			found = a.Unmap()
		}
	}
	return found
}

func (kernel) open(l link, ipv6 bool) (probeConn, error) {
	if ipv6 {
		return openNDP(l)
	}
	return openARP(l)
}

// hasCapabilities reports whether this process may change addresses and send ARP packets.
func (kernel) hasCapabilities() bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return true // the operation itself will report an error
	}
	const needed = 1<<unix.CAP_NET_ADMIN | 1<<unix.CAP_NET_RAW
	return data[0].Effective&needed == needed
}
