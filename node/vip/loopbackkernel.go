package vip

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/netif"
)

const loopbackInterface = "lo"

// RenewLoopbackOn is the LoopbackRenewer of a process with root privileges. It leaves alone the addresses that are configured
// statically.
func RenewLoopbackOn(h host.Host, addrs []netip.Addr) (problems []string, err error) {
	kernel := kernelOf(h)
	present, err := kernel.Addresses()
	if err != nil {
		return nil, err
	}
	problems = make([]string, len(addrs))
	for i, a := range addrs {
		if present[a] == netif.AddedExternally {
			continue
		}
		if a.Is4() && present[a] == 0 {
			_ = kernel.HideLoopbackFromARP() // the address works without it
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

// CheckLoopbackOn returns one line for each address that RenewLoopbackOn could not add for lack of privileges.
func CheckLoopbackOn(h host.Host, addrs []netip.Addr) (problems []string) {
	kernel := kernelOf(h)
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
		addr.Flags = unix.IFA_F_NODAD
		if isIPv6Disabled(loopbackInterface) {
			return errors.New("IPv6 is disabled on it")
		}
	}
	return netlink.AddrReplace(lo, addr)
}

// arpSetting is an IPv4 setting of an interface; see ip-sysctl.rst in the kernel's documentation.
type arpSetting struct {
	name  string
	index int // IPV4_DEVCONF_… in linux/ip.h
	value uint32
}

// HideLoopbackFromARP keeps the addresses with host scope out of ARP. By default, Linux answers for any local address on any
// interface, and names it as the sender of its own requests. Settings that the operator has made stay.
func (linuxKernel) HideLoopbackFromARP() error {
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	for _, a := range addrs {
		link, linkErr := netlink.LinkByIndex(a.LinkIndex)
		if linkErr != nil || link.Attrs().RawFlags&(unix.IFF_LOOPBACK|unix.IFF_NOARP) != 0 {
			continue
		}
		for _, s := range []arpSetting{{name: "arp_announce", index: 18, value: 2}, {name: "arp_ignore", index: 19, value: 3}} {
			if s.isUnset("all") && s.isUnset(link.Attrs().Name) {
				err = errors.Join(err, s.apply(a.LinkIndex))
			}
		}
	}
	return err
}

func (s arpSetting) isUnset(iface string) bool {
	text, _ := os.ReadFile("/proc/sys/net/ipv4/conf/" + iface + "/" + s.name) // an unknown value counts as set
	return string(text) == "0\n"
}

// apply changes the setting through netlink, because /proc/sys is read-only in containers and in weir's systemd unit.
func (s arpSetting) apply(ifIndex int) error {
	request := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
	link := nl.NewIfInfomsg(unix.AF_UNSPEC)
	link.Index = int32(ifIndex)
	request.AddData(link)
	spec := nl.NewRtAttr(unix.IFLA_AF_SPEC, nil)
	spec.AddRtAttr(unix.AF_INET, nil).AddRtAttr(unix.IFLA_INET_CONF, nil).AddRtAttr(s.index, nl.Uint32Attr(s.value))
	request.AddData(spec)
	_, err := request.Execute(unix.NETLINK_ROUTE, 0)
	return err
}

// LeasedAddrsOn returns the addresses of this machine that a weir process has added.
func LeasedAddrsOn(h host.Host) (list []netip.Addr) {
	present, _ := kernelOf(h).Addresses() // on error, there are none
	for a, status := range present {
		if status != netif.AddedExternally {
			list = append(list, a)
		}
	}
	return list
}
