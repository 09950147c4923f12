package vip

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
)

// maxVIPLifetime is an upper bound on the lifetime that any version of weir gives an address.
const maxVIPLifetime = time.Minute

// linuxKernel implements netif.Kernel with rtnetlink(7).
type linuxKernel struct{}

func (linuxKernel) FindInterface(name string, vip netip.Prefix) (netif.Interface, error) {
	var found netlink.Link
	var err error
	if name != "" {
		found, err = netlink.LinkByName(name)
		if err != nil {
			return netif.Interface{}, fmt.Errorf("look up network interface %q: %w", name, err)
		}
	} else {
		found, err = interfaceInNetwork(vip.Masked())
		if err != nil {
			return netif.Interface{}, err
		}
	}
	attrs := found.Attrs()
	if vip.Addr().Is6() && isIPv6Disabled(attrs.Name) {
		return netif.Interface{}, fmt.Errorf("IPv6 is disabled on interface %q", attrs.Name)
	}
	return interfaceOf(attrs), nil
}

func interfaceOf(attrs *netlink.LinkAttrs) netif.Interface {
	const up = unix.IFF_UP | unix.IFF_RUNNING
	return netif.Interface{Name: attrs.Name, Index: attrs.Index, MAC: attrs.HardwareAddr.String(), MTU: attrs.MTU, Up: attrs.RawFlags&up == up}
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

func (linuxKernel) Networks(l netif.Interface) (list []netip.Prefix) {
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

// AddOrRenew adds a virtual IP or extends its lifetime. It uses a host prefix (/32 or /128): if the IP shared a subnet
// with the machine's own address, removing either could remove both. The IP is marked deprecated, so outgoing
// connections do not use it as their source (RFC 4862, 5.5.4).
func (linuxKernel) AddOrRenew(l netif.Interface, a netip.Addr, lifetime time.Duration) error {
	addr := &netlink.Addr{IPNet: singleAddrIPNet(a), ValidLft: int((lifetime + time.Second - 1) / time.Second)}
	if a.Is6() {
		addr.Flags = unix.IFA_F_NODAD // skip the kernel's duplicate address detection; weir has already probed
	}
	return os.NewSyscallError("add IP address to interface", netlink.AddrReplace(netlinkDevice(l), addr))
}

func (linuxKernel) Remove(l netif.Interface, a netip.Addr) error {
	return netlink.AddrDel(netlinkDevice(l), &netlink.Addr{IPNet: singleAddrIPNet(a)})
}

// netlinkDevice returns a netlink reference to an interface.
func netlinkDevice(l netif.Interface) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: l.Index, Name: l.Name}}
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

func (linuxKernel) Addresses() (map[netip.Addr]netif.AddrStatus, error) {
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, err
	}
	found := map[netip.Addr]netif.AddrStatus{}
	for _, a := range list {
		if p, ok := prefixFromIPNet(a.IPNet); ok {
			switch left := time.Duration(a.ValidLft) * time.Second; {
			case !p.IsSingleIP() || a.Flags&unix.IFA_F_PERMANENT != 0 || left > maxVIPLifetime:
				found[p.Addr()] = netif.AddedExternally
			case a.LinkIndex == netif.LoopbackIndex:
				found[p.Addr()] = cmp.Or(found[p.Addr()], netif.OnlyOnLoopback)
			default:
				found[p.Addr()] = netif.LeaseStatus(left)
			}
		}
	}
	return found, nil
}

func (linuxKernel) OpenProbeConn(l netif.Interface, ipv6 bool) (netif.ProbeConn, error) {
	if ipv6 {
		return openNDP(l)
	}
	return openARP(l)
}

func (linuxKernel) CanChangeAddrs() bool { return hasCapabilities(1 << unix.CAP_NET_ADMIN) }

func (linuxKernel) CanProbe() bool { return hasCapabilities(1 << unix.CAP_NET_RAW) }

// hasCapabilities reports whether this process has a set of capabilities.
func hasCapabilities(needed uint32) bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return true // assume that the capabilities are present; if not, using them reports the error
	}
	return data[0].Effective&needed == needed
}
