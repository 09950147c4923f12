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

// system is what a Machine needs of the kernel.
type system interface {
	link(v *config.VirtualAddress) (link, error)        // at which an address is to be
	put(l link, a netip.Addr, keep time.Duration) error // adds it, or prolongs it
	remove(l link, a netip.Addr) error
	present() (map[netip.Addr]presence, error)
	gateway(l link, six bool) netip.Addr // not valid: there is none
	ping(l link, host netip.Addr) bool
	open(l link, six bool) (wire, error)
	networks(l link) []netip.Prefix // those of its addresses
	permitted() bool
}

// link is an interface.
type link struct {
	name  string
	index int
	mac   string
	up    bool // with a carrier
}

// presence tells how the machine has an address; the zero value: it does not.
type presence uint8

const (
	lent     presence = iota + 1 // by weir, for a short while
	expiring                     // likewise, and half of the lease is over
	own                          // by others
)

// longestLoan bounds the lifetime that any version of weir gives an address.
const longestLoan = time.Minute

// kernel is Linux, spoken to by rtnetlink(7).
type kernel struct{}

func (kernel) link(v *config.VirtualAddress) (link, error) {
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
		// Without this file, opening the neighbor discovery socket decides.
		if off, _ := os.ReadFile("/proc/sys/net/ipv6/conf/" + at.Name + "/disable_ipv6"); string(off) == "1\n" {
			return link{}, fmt.Errorf("IPv6 is disabled on interface %q", at.Name)
		}
	}
	return link{at.Name, at.Index, at.HardwareAddr.String(), at.RawFlags&up == up}, nil
}

// linkOf finds the interface with an address of its own in a network.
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
	addrs, err := netlink.AddrList(at(l), netlink.FAMILY_ALL)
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

// put adds an address with no network to it: one in the network of the machine's own address would take that along when
// it goes, or go with it. As it is deprecated, no connection from here begins at it (RFC 4862, 5.5.4).
func (kernel) put(l link, a netip.Addr, keep time.Duration) error {
	addr := &netlink.Addr{IPNet: single(a), ValidLft: int((keep + time.Second - 1) / time.Second)}
	if a.Is6() {
		addr.Flags = unix.IFA_F_NODAD // that has been done
	}
	return os.NewSyscallError("adding the address", netlink.AddrReplace(at(l), addr))
}

func (kernel) remove(l link, a netip.Addr) error {
	return netlink.AddrDel(at(l), &netlink.Addr{IPNet: single(a)})
}

// at names an interface by its index.
func at(l link) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: l.index, Name: l.name}}
}

func single(a netip.Addr) *net.IPNet {
	return &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}
}

func family(six bool) int {
	if six {
		return netlink.FAMILY_V6
	}
	return netlink.FAMILY_V4
}

func (kernel) present() (map[netip.Addr]presence, error) {
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, err
	}
	found := map[netip.Addr]presence{}
	for _, a := range list {
		if p, ok := prefix(a.IPNet); ok {
			switch left := time.Duration(a.ValidLft) * time.Second; {
			case !p.IsSingleIP() || a.Flags&unix.IFA_F_PERMANENT != 0 || left > longestLoan:
				found[p.Addr()] = own
			case left <= lease/2:
				found[p.Addr()] = expiring
			default:
				found[p.Addr()] = lent
			}
		}
	}
	return found, nil
}

// gateway is that of the default route over an interface, or else of any.
func (kernel) gateway(l link, six bool) (found netip.Addr) {
	routes, err := netlink.RouteListFiltered(family(six), &netlink.Route{LinkIndex: l.index}, netlink.RT_FILTER_OIF)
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

func (kernel) open(l link, six bool) (wire, error) {
	if six {
		return openNeighbors(l)
	}
	return openARP(l)
}

// permitted tells whether this process may change addresses and speak ARP.
func (kernel) permitted() bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return true // then trying tells
	}
	const needed = 1<<unix.CAP_NET_ADMIN | 1<<unix.CAP_NET_RAW
	return data[0].Effective&needed == needed
}
