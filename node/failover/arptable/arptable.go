// Package arptable keeps the addresses of the loopback interface out of ARP. By default, Linux answers for any local address on any
// interface, and names it as the sender of its own requests.
package arptable

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/nft"
)

// Layout is the part of the machine's addresses that hiding depends on.
type Layout struct {
	Hidden  []netip.Addr
	Subnets []Subnet
}

// Subnet is a primary address of an interface that uses ARP.
type Subnet struct {
	Prefix     netip.Prefix
	LinkIndex  int
	LinkName   string
	isEthernet bool
}

// ReadLayout returns the layout for hiding IPv4 addresses. An address that is also on an interface with ARP stays visible: an upgrade
// may have made it an ordinary virtual IP.
func ReadLayout(addrs []netip.Addr) (Layout, error) {
	layout := Layout{Hidden: slices.Clone(addrs)}
	present, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return layout, err
	}
	var link *netlink.LinkAttrs
	for _, a := range present {
		if link == nil || link.Index != a.LinkIndex {
			found, err := netlink.LinkByIndex(a.LinkIndex)
			if err != nil {
				return layout, err
			}
			link = found.Attrs()
		}
		prefix, err := netip.ParsePrefix(a.IPNet.String())
		if err != nil || link.RawFlags&(unix.IFF_LOOPBACK|unix.IFF_NOARP) != 0 {
			continue
		}
		layout.Hidden = slices.DeleteFunc(layout.Hidden, func(hidden netip.Addr) bool { return hidden == prefix.Addr() })
		if a.Flags&(unix.IFA_F_SECONDARY|unix.IFA_F_DEPRECATED) == 0 && a.Scope <= unix.RT_SCOPE_LINK { // virtual IPs are deprecated
			subnet := Subnet{Prefix: prefix, LinkIndex: link.Index, LinkName: link.Name, isEthernet: link.EncapType == "ether"}
			layout.Subnets = append(layout.Subnets, subnet)
		}
	}
	return layout, nil
}

// Table is an nftables table of the ARP family.
type Table struct {
	Name string
	Conn *nft.Conn
}

func (t Table) nft() nft.Table {
	return nft.Table{Family: unix.NFPROTO_ARP, Name: t.Name, Conn: t.Conn}
}

// The hooks NF_ARP_IN and NF_ARP_OUT.
const inputHook, outputHook = 0, 1

const setHidden = "hidden"

// The fields of an ARP packet on Ethernet (RFC 826).
var (
	operation = nft.NetworkField(6, 2)
	senderIP  = nft.NetworkField(14, net.IPv4len)
	targetIP  = nft.NetworkField(24, net.IPv4len)
)

// Equal reports whether two layouts need the same table.
func (l Layout) Equal(other Layout) bool {
	return slices.Equal(l.Hidden, other.Hidden) && slices.Equal(l.Subnets, other.Subnets)
}

// Renew extends the lease that Write has set, without a transaction. If it returns false, the table must be written again.
func (t Table) Renew(layout Layout, lease time.Duration) bool {
	for _, a := range layout.Hidden {
		const ethernet, request = 1, 1
		noMAC := make([]byte, 6)
		header := []byte{0, ethernet, unix.ETH_P_IP >> 8, 0, byte(len(noMAC)), net.IPv4len, 0, request}
		err := t.Conn.Renew(unix.ETH_P_ARP, slices.Concat(header, noMAC, a.AsSlice(), noMAC, make([]byte, net.IPv4len)))
		if err != nil || !t.nft().LastsFor(setHidden, a.AsSlice(), lease) {
			return false
		}
	}
	return true
}

// Write creates or updates the table, which does nothing once lease has passed:
//
//	set hidden    ADDRESS timeout LEASE
//	chain input   meta priority RENEWAL arp saddr ip ADDRESS update @hidden drop
//	chain output  arp saddr ip @hidden goto hide
//	chain hide    arp operation reply drop
//	              oifname LINK arp daddr ip SUBNET arp saddr ip set OWN accept
//
// revealed lists addresses to remove at once.
func (t Table) Write(layout Layout, revealed []netip.Addr, lease time.Duration) error {
	if slices.ContainsFunc(layout.Subnets, func(s Subnet) bool { return !s.isEthernet }) {
		return errors.New("an interface uses ARP without Ethernet")
	}
	err := write(t.nft().Update(), layout, revealed, lease)
	if errors.Is(err, unix.EEXIST) { // the nft program has created the set with other properties
		err = write(t.nft().Recreate(), layout, revealed, lease)
	}
	return err
}

func write(b *nft.Batch, layout Layout, revealed []netip.Addr, lease time.Duration) error {
	b.AddSet(nft.Set{Name: setHidden, Key: nft.IPv4, Expires: true})
	b.AddChain("hide")
	b.AddHook("input", inputHook, 0)
	b.AddHook("output", outputHook, 0)
	for _, a := range revealed {
		b.RemoveElements(setHidden, a.AsSlice())
	}
	for _, a := range layout.Hidden {
		b.RenewElements(setHidden, lease, a.AsSlice())
		b.AddRule("input", nft.HasPriority(nft.RenewalPriority), senderIP.Is(a.AsSlice()...),
			nft.Load(senderIP), nft.Remember(setHidden, lease), nft.Drop())
	}
	b.AddRule("output", nft.Load(senderIP), nft.IsIn(setHidden), nft.Goto("hide"))
	const reply = 2
	b.AddRule("hide", operation.Is(0, reply), nft.Drop())

	// A request gets the sender that arp_announce=2 would choose: an address in the target's subnet, else of the interface, else any.
	for _, s := range layout.Subnets {
		b.AddRule("hide", s.matchLink(), s.matchTarget(), s.setSender())
	}
	for _, s := range layout.Subnets {
		b.AddRule("hide", s.matchLink(), s.setSender())
	}
	if len(layout.Subnets) > 0 {
		b.AddRule("hide", layout.Subnets[0].setSender())
	}
	return b.Commit()
}

// Delete deletes the table, if it exists.
func (t Table) Delete() error { return t.nft().Delete() }

// matchLink matches the packets that leave through the interface of s.
func (s Subnet) matchLink() nft.Expr {
	name := make([]byte, unix.IFNAMSIZ)
	copy(name, s.LinkName)
	return nft.MetaIs(unix.NFT_META_OIFNAME, name...)
}

// matchTarget matches the requests for an address in s.
func (s Subnet) matchTarget() nft.Expr {
	return targetIP.HasBits(net.CIDRMask(s.Prefix.Bits(), 32), s.Prefix.Masked().Addr().AsSlice())
}

// setSender sends the packet with the machine's address in s as its sender.
func (s Subnet) setSender() nft.Expr {
	return slices.Concat(senderIP.Set(s.Prefix.Addr().AsSlice()...), nft.Accept())
}
