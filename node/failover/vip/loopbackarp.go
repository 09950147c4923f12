package vip

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/arptable"
	"github.com/weir-lb/weir/node/failover/nft"
)

// arpHider keeps loopback addresses out of ARP. The sysctls for that affect other addresses too, so they serve only where a table is not
// possible.
type arpHider struct {
	notices []string // not logged yet

	mu        sync.Mutex      // restoreTable shares the other fields
	layout    arptable.Layout // what the table or the sysctls were made for
	writtenAt time.Time       // of the table; zero if it is not in use
	isDelayed bool            // the last write has waited for another program
	conn      nft.Conn
	events    io.Closer // of watchTable, or nil
}

const (
	// arpRenewInterval is longer than that of the addresses, because without CAP_NET_RAW each renewal is a transaction.
	arpRenewInterval = 5 * time.Second
	// arpHidingLease outlasts the lease of an address that was renewed without it.
	arpHidingLease = loopbackLease + arpRenewInterval
)

// arpTable is the name of the nftables table, which all weir processes of a machine share.
const arpTable = "weir"

func (h *arpHider) table() arptable.Table { return arptable.Table{Name: arpTable, Conn: &h.conn} }

// hide hides exactly the given IPv4 addresses. It must be called at each renewal of their leases.
func (h *arpHider) hide(addrs []netip.Addr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	previous := h.layout
	if len(addrs)+len(previous.Hidden) == 0 {
		return
	}
	layout, err := arptable.ReadLayout(addrs)
	if err != nil { // the interfaces are changing; the next renewal tries again
		layout = previous
	}
	usedTable := !h.writtenAt.IsZero()
	isUnchanged := layout.Equal(previous) && !h.isDelayed
	if isUnchanged && (!usedTable || time.Since(h.writtenAt) < arpRenewInterval) {
		return
	}
	if isUnchanged && h.table().Renew(layout, arpHidingLease) {
		h.writtenAt = time.Now()
		return
	}
	h.layout = layout
	h.watchTable()
	list := strings.Trim(fmt.Sprint(layout.Hidden), "[]")
	revealed := slices.DeleteFunc(slices.Clone(previous.Hidden), func(a netip.Addr) bool { return slices.Contains(layout.Hidden, a) })
	err = h.table().Write(layout, revealed, arpHidingLease)
	h.isDelayed = nft.IsWaiting(err)
	switch {
	case h.isDelayed: // the next renewal tries again
		h.table().Renew(previous, arpHidingLease)
	case len(layout.Hidden) == 0:
		h.writtenAt = time.Time{}
	case err == nil:
		h.writtenAt = time.Now()
		if !usedTable {
			h.notef(`hiding %s from ARP with the nftables table "arp %s"`, list, arpTable)
		}
	case isUnchanged && time.Since(h.writtenAt) < loopbackLease: // the next renewal tries again
	default:
		h.writtenAt = time.Time{}
		h.notef("cannot hide %s from ARP with nftables: %v", list, err)
		h.setSysctls(layout)
	}
}

// watchTable makes sure that the table is restored as soon as it is deleted: by "nft flush ruleset", or by another weir process that
// exits. If that is not possible, the next renewal restores it. h.mu must be held.
func (h *arpHider) watchTable() {
	if h.events != nil {
		return
	}
	h.events, _ = nft.WatchDeletions(h.restoreTable, unix.NFPROTO_ARP)
}

func (h *arpHider) restoreTable() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.writtenAt) < arpHidingLease {
		_ = h.table().Write(h.layout, nil, arpHidingLease) // the next renewal tries again
	}
}

// close removes the table, which would otherwise hide an address that the next start uses as an ordinary virtual IP.
func (h *arpHider) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.events != nil {
		_ = h.events.Close() // it only receives
	}
	if !h.writtenAt.IsZero() {
		_ = h.table().Delete() // its elements expire anyway
	}
	h.conn.Close()
	h.writtenAt = time.Time{}
}

func (h *arpHider) notef(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(h.notices, text) {
		h.notices = append(h.notices, text)
	}
}

// setSysctls hides the addresses without a filter. It suppresses replies only in their subnets, since no other host asks for them.
func (h *arpHider) setSysctls(layout arptable.Layout) {
	for _, s := range layout.Subnets {
		h.setSysctl(s, arpSetting{name: "arp_announce", index: 18, value: 2})
		if slices.ContainsFunc(layout.Hidden, s.Prefix.Contains) {
			h.setSysctl(s, arpSetting{name: "arp_ignore", index: 19, value: 3})
		}
	}
}

// setSysctl changes a setting of an interface, unless the operator has made it.
func (h *arpHider) setSysctl(on arptable.Subnet, s arpSetting) {
	if readARPSysctl("all", s.name) != "0" || readARPSysctl(on.LinkName, s.name) != "0" {
		return
	}
	if err := s.apply(on.LinkIndex); err != nil {
		h.notef("cannot set %s=%d on %s: %v", s.name, s.value, on.LinkName, err)
		return
	}
	h.notef(`set %s=%d on %s; until a reboot, it applies to all addresses and overrides a lower value for "all"`, s.name, s.value, on.LinkName)
}

// readARPSysctl returns a setting of an interface, or "" if it is unknown.
func readARPSysctl(iface, name string) string {
	text, _ := os.ReadFile("/proc/sys/net/ipv4/conf/" + iface + "/" + name) // it is empty on error
	return strings.TrimSpace(string(text))
}

// arpSetting is an IPv4 setting of an interface; see ip-sysctl.rst in the kernel's documentation.
type arpSetting struct {
	name  string
	index int // IPV4_DEVCONF_… in linux/ip.h
	value uint32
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
