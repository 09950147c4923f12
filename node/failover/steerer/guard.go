package steerer

import (
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/nft"
)

// Between "nft flush ruleset" and the restoration of the table, the kernel would reset the connections of other nodes. A guard makes it
// drop the packets of the address for those milliseconds. It consists of XFRM policies, which are no part of nftables, and which block
// only packets without a mark. The table marks them, also after its lease has expired, and the policies expire by themselves.
type guard struct {
	renewedAt time.Time
	udpPorts  []uint16
}

const (
	guardLease = 8 * time.Second
	// guardRenewInterval is long, because each change of a policy invalidates the cached routes.
	guardRenewInterval = 3 * time.Second
	// guardPriority identifies weir's policies.
	guardPriority = 0x77656972
	guardMark     = 0x20
	// maxGuardedUDPPorts limits the number of policies.
	maxGuardedUDPPorts = 64
)

// addMarking marks the packets that the guard would block, after the last firewall has seen them. A policy matches the address before
// NAT, so all TCP segments get the mark. UDP datagrams get it only for the address, because a tunnel would pass it on to its contents.
func (r rules) addMarking() {
	isUnmarked := nft.MetaIs(unix.NFT_META_MARK, 0, 0, 0, 0)
	r.AddHook("input", unix.NF_INET_LOCAL_IN, markingPriority)
	r.AddRule("input", isTCP(), isUnmarked, nft.SetMark(guardMark), nft.Accept())
	r.AddRule("input", r.dest.Is(r.Addr.AsSlice()...), isUnmarked, nft.SetMark(guardMark))
}

func (g *guard) renew(plan *netif.SteeringPlan) error {
	ports := slices.Sorted(maps.Keys(portsOf(plan, netif.UDP, netif.QUIC)))
	ports = ports[:min(len(ports), maxGuardedUDPPorts)]
	if time.Since(g.renewedAt) < guardRenewInterval && slices.Equal(ports, g.udpPorts) {
		return nil
	}
	g.renewedAt = time.Now()
	g.udpPorts = ports
	err := blockUnmarked(plan.Addr, unix.IPPROTO_TCP, 0)
	for _, port := range ports {
		err = errors.Join(err, blockUnmarked(plan.Addr, unix.IPPROTO_UDP, port))
	}
	if isXFRMMissing(err) { // a firewall reload can then cut connections, which a move would cut anyway
		return nil
	}
	return err
}

func isXFRMMissing(err error) bool { return errors.Is(err, unix.EPROTONOSUPPORT) }

// blockUnmarked adds or renews a policy for one port, or for all if port is 0. Package netlink cannot set its lifetime.
func blockUnmarked(addr netip.Addr, protocol uint8, port uint16) error {
	policy := &nl.XfrmUserpolicyInfo{
		Sel: nl.XfrmSelector{Family: uint16(addressFamily(addr)), PrefixlenD: uint8(addr.BitLen()), Proto: protocol},
		Lft: nl.XfrmLifetimeCfg{
			SoftByteLimit:         nl.XFRM_INF,
			HardByteLimit:         nl.XFRM_INF,
			SoftPacketLimit:       nl.XFRM_INF,
			HardPacketLimit:       nl.XFRM_INF,
			HardAddExpiresSeconds: uint64(guardLease / time.Second),
		},
		Priority: guardPriority,
		Dir:      uint8(netlink.XFRM_DIR_IN),
		Action:   uint8(netlink.XFRM_POLICY_BLOCK),
	}
	copy(policy.Sel.Daddr[:], addr.AsSlice())
	if port != 0 {
		policy.Sel.Dport = binary.NativeEndian.Uint16(portBytes(port))
		policy.Sel.DportMask = 0xffff
	}
	request := nl.NewNetlinkRequest(nl.XFRM_MSG_UPDPOLICY, unix.NLM_F_ACK)
	request.AddData(policy)
	request.AddData(nl.NewRtAttr(nl.XFRMA_MARK, (&nl.XfrmMark{Mask: 0xffffffff}).Serialize()))
	_, err := request.Execute(unix.NETLINK_XFRM, 0)
	return err
}

func addressFamily(addr netip.Addr) int {
	if addr.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

// remove removes the policies of an address, whichever process has added them.
func (g *guard) remove(addr netip.Addr) error {
	*g = guard{}
	policies, err := netlink.XfrmPolicyList(addressFamily(addr))
	if isXFRMMissing(err) {
		return nil
	}
	for _, p := range policies {
		if p.Priority != guardPriority || p.Dst == nil || !p.Dst.IP.Equal(addr.AsSlice()) {
			continue
		}
		id := &nl.XfrmUserpolicyId{Index: uint32(p.Index), Dir: uint8(p.Dir)}
		request := nl.NewNetlinkRequest(nl.XFRM_MSG_DELPOLICY, unix.NLM_F_ACK)
		request.AddData(id)
		request.AddData(nl.NewRtAttr(nl.XFRMA_MARK, (&nl.XfrmMark{Mask: 0xffffffff}).Serialize()))
		if _, deleteErr := request.Execute(unix.NETLINK_XFRM, 0); !errors.Is(deleteErr, unix.ENOENT) {
			err = errors.Join(err, deleteErr)
		}
	}
	return err
}
