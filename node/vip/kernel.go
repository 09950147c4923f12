package vip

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

// networkKernel abstracts the kernel operations that a VIPManager needs.
type networkKernel interface {
	findInterface(v *config.VirtualIP) (netInterface, error)               // returns the interface that v belongs on
	addOrRenew(l netInterface, a netip.Addr, lifetime time.Duration) error // adds an address or extends its lease
	remove(l netInterface, a netip.Addr) error
	addresses() (map[netip.Addr]kernelAddrStatus, error)
	gateway(l netInterface, ipv6 bool) netip.Addr // returns the interface's gateway, or the zero Addr
	ping(l netInterface, host netip.Addr) bool
	openProbeConn(l netInterface, ipv6 bool) (probeConn, error)
	networks(l netInterface) []netip.Prefix // returns the prefixes of the interface's addresses
	hasCapabilities() bool
}

// netInterface is a network interface.
type netInterface struct {
	name  string
	index int
	mac   string
	up    bool // the interface is up and has a carrier
}

// kernelAddrStatus describes how an address is configured on this machine. The zero value means that it is absent.
type kernelAddrStatus uint8

const (
	addrAddedByWeir     kernelAddrStatus = iota + 1 // added by weir, with a short kernel lifetime
	addrLeaseExpiring                               // added by weir, and half of its kernel lifetime has passed
	addrAddedExternally                             // added by something other than weir
)

// maxVIPLifetime is an upper bound on the lifetime that any version of weir gives an address.
const maxVIPLifetime = time.Minute

// linuxKernel implements networkKernel with rtnetlink(7).
type linuxKernel struct{}

func (linuxKernel) findInterface(v *config.VirtualIP) (netInterface, error) {
	var found netlink.Link
	var err error
	if v.Interface != "" {
		found, err = netlink.LinkByName(v.Interface)
		if err != nil {
			return netInterface{}, fmt.Errorf("look up network interface %q: %w", v.Interface, err)
		}
	} else {
		found, err = interfaceInNetwork(v.Prefix.Masked())
		if err != nil {
			return netInterface{}, err
		}
	}
	const up = unix.IFF_UP | unix.IFF_RUNNING
	attrs := found.Attrs()
	if v.Addr().Is6() && isIPv6Disabled(attrs.Name) {
		return netInterface{}, fmt.Errorf("IPv6 is disabled on interface %q", attrs.Name)
	}
	return netInterface{attrs.Name, attrs.Index, attrs.HardwareAddr.String(), attrs.RawFlags&up == up}, nil
}

func isIPv6Disabled(iface string) bool {
	off, _ := os.ReadFile("/proc/sys/net/ipv6/conf/" + iface + "/disable_ipv6") // if IPv6 is unavailable, using it fails later
	return string(off) == "1\n"
}

// interfaceInNetwork returns the interface that has an address in the given network.
func interfaceInNetwork(network netip.Prefix) (netlink.Link, error) {
	addrs, err := netlink.AddrList(nil, netlinkFamily(network.Addr().Is6()))
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, err
	}
	for _, a := range addrs {
		if p, ok := prefixFromIPNet(a.IPNet); ok && p.Masked() == network {
			return netlink.LinkByIndex(a.LinkIndex)
		}
	}
	return nil, fmt.Errorf("no network interface has an address in %s", network)
}

func (linuxKernel) networks(l netInterface) (list []netip.Prefix) {
	addrs, err := netlink.AddrList(netlinkDevice(l), netlink.FAMILY_ALL)
	if err != nil {
		return nil
	}
	for _, a := range addrs {
		if p, ok := prefixFromIPNet(a.IPNet); ok {
			list = append(list, p)
		}
	}
	return list
}

func prefixFromIPNet(n *net.IPNet) (netip.Prefix, bool) {
	if n == nil {
		return netip.Prefix{}, false
	}
	a, ok := netip.AddrFromSlice(n.IP)
	length, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), length), ok
}

// addOrRenew adds a virtual IP or extends its lifetime. It uses a host prefix (/32 or /128): if the IP shared a subnet
// with the machine's own address, removing either could remove both. The IP is marked deprecated, so outgoing
// connections do not use it as their source (RFC 4862, 5.5.4).
func (linuxKernel) addOrRenew(l netInterface, a netip.Addr, lifetime time.Duration) error {
	addr := &netlink.Addr{IPNet: singleAddrIPNet(a), ValidLft: int((lifetime + time.Second - 1) / time.Second)}
	if a.Is6() {
		addr.Flags = unix.IFA_F_NODAD // skip the kernel's duplicate address detection; weir has already probed
	}
	return os.NewSyscallError("add IP address to interface", netlink.AddrReplace(netlinkDevice(l), addr))
}

func (linuxKernel) remove(l netInterface, a netip.Addr) error {
	return netlink.AddrDel(netlinkDevice(l), &netlink.Addr{IPNet: singleAddrIPNet(a)})
}

// netlinkDevice returns a netlink reference to an interface.
func netlinkDevice(l netInterface) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: l.index, Name: l.name}}
}

func singleAddrIPNet(a netip.Addr) *net.IPNet {
	return &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}
}

func netlinkFamily(ipv6 bool) int {
	if ipv6 {
		return netlink.FAMILY_V6
	}
	return netlink.FAMILY_V4
}

func (linuxKernel) addresses() (map[netip.Addr]kernelAddrStatus, error) {
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, err
	}
	found := map[netip.Addr]kernelAddrStatus{}
	for _, a := range list {
		if p, ok := prefixFromIPNet(a.IPNet); ok {
			switch left := time.Duration(a.ValidLft) * time.Second; {
			case !p.IsSingleIP() || a.Flags&unix.IFA_F_PERMANENT != 0 || left > maxVIPLifetime:
				found[p.Addr()] = addrAddedExternally
			case left <= vipLeaseDuration/2:
				found[p.Addr()] = addrLeaseExpiring
			default:
				found[p.Addr()] = addrAddedByWeir
			}
		}
	}
	return found, nil
}

// gateway returns the gateway of the interface's default route, or else of any of its routes.
func (linuxKernel) gateway(l netInterface, ipv6 bool) (found netip.Addr) {
	routes, err := netlink.RouteListFiltered(netlinkFamily(ipv6), &netlink.Route{LinkIndex: l.index}, netlink.RT_FILTER_OIF)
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

func (linuxKernel) openProbeConn(l netInterface, ipv6 bool) (probeConn, error) {
	if ipv6 {
		return openNDP(l)
	}
	return openARP(l)
}

// hasCapabilities reports whether this process may change addresses and send ARP packets.
func (linuxKernel) hasCapabilities() bool {
	return hasCapabilities(1<<unix.CAP_NET_ADMIN | 1<<unix.CAP_NET_RAW)
}

// hasCapabilities reports whether this process has a set of capabilities.
func hasCapabilities(needed uint32) bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return true // assume that the capabilities are present; if not, using them reports the error
	}
	return data[0].Effective&needed == needed
}
