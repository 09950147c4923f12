package steerer

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/nft"
)

// Only the netdev family can send a packet past the firewall's output rules and clear its time stamp, but only the IP family can look up
// sockets and reassemble fragments. So that hands a packet over through the loopback interface, with a priority that names the peer.
//
// A client's TCP segment for another node's bucket needs no lookup. It takes a shortcut from the ingress hook of the interface. If it
// belongs to an older connection of this node, the search brings it back.

// testPriority is that of the packets of testHandover. A peer's priority has its number in the low 16 bits.
const testPriority = nft.RenewalPriority + 1

func peerPriority(number uint16) uint32 { return nft.RenewalPriority + uint32(number) }

// ingressPriority follows the chains that operators use against floods.
const ingressPriority = 1000

// setTested has the ports whose test packets have passed the output rules.
const setTested = "tested"

func passedCounter(number uint16) string { return fmt.Sprint("passed_", number) }
func mergedCounter(number uint16) string { return fmt.Sprint("merged_", number) }

// addForwarding adds the table of the netdev family.
func (r rules) addForwarding() {
	isForAddr := slices.Concat(nft.MetaIs(unix.NFT_META_PROTOCOL, portBytes(r.etherType)...), r.dest.Is(r.Addr.AsSlice()...))
	r.addLease()
	r.AddSet(nft.Set{Name: setTested, Key: nft.Port, Expires: true, IsDynamic: true, MaxLen: 1 << 10})
	r.AddChain("handover")
	r.AddRule("handover", r.ttl.Exceeds(stageDirected+1), nft.Accept())
	r.AddRule("handover", nft.HasPriority(nft.RenewalPriority), r.renewLease(), nft.Accept())
	r.AddRule("handover", nft.HasPriority(testPriority), nft.Load(destPort), nft.Remember(setTested, netif.ProbeMemory), nft.Drop())
	for _, p := range r.Peers {
		number := r.numbers[p.Addr]
		chain := r.peerChain(p.Addr)
		r.AddCounter(passedCounter(number))
		r.AddCounter(mergedCounter(number))
		r.AddChain(chain)
		r.AddRule(chain, nft.IsLongerThan(r.link.iface.MTU), nft.Count(mergedCounter(number)))
		r.AddRule(chain, r.ttl.Exceeds(stageDirected+1), r.setTTL(stageDirected+1)) // it has taken the shortcut
		r.AddRule(chain, nft.Count(passedCounter(number)), nft.Forward(r.number, p.Addr.AsSlice(), r.link.iface.Index, r.ttl))
		r.AddRule("handover", nft.HasPriority(peerPriority(number)), nft.SetPriority(0), nft.Goto(chain))
	}
	r.AddIngressHook("loopback", netif.LoopbackName, ingressPriority)
	r.AddRule("loopback", isForAddr, nft.Goto("handover"))
	if r.hasShortcut {
		r.addShortcut(isForAddr)
	}
}

func (r rules) addShortcut(isForAddr nft.Expr) {
	r.AddIngressHook("shortcut", r.link.iface.Name, ingressPriority)
	isForMachine := nft.MetaIs(unix.NFT_META_PKTTYPE, unix.PACKET_HOST)
	isFromClient := slices.Concat(r.isWholeTCPSegment(), r.isFromClient(), r.source.IsNot(r.probeSource.AsSlice()...))
	for i := range r.Groups {
		g := &r.Groups[i]
		if isSpread(g) {
			r.AddRule("shortcut", isForAddr, isFromClient, r.isOneOfPorts(destPort, g.Ports), isForMachine,
				nft.Load(r.dest), nft.IsIn(setLease), r.gotoServer(g.Servers))
		}
	}
}

func isSpread(g *netif.PortGroup) bool { return g.Protocol == netif.TCP && len(g.Servers) > 1 }

// isWholeTCPSegment does not match fragments, and IPv6 packets with extension headers.
func (r rules) isWholeTCPSegment() nft.Expr {
	if r.Addr.Is6() {
		return nft.NetworkField(6, 1).Is(unix.IPPROTO_TCP)
	}
	const moreFragmentsAndOffset = 0x3fff
	isWhole := nft.NetworkField(6, 2).HasBits(binary.BigEndian.AppendUint16(nil, moreFragmentsAndOffset), []byte{0, 0})
	return slices.Concat(nft.NetworkField(9, 1).Is(unix.IPPROTO_TCP), isWhole)
}

// handOver sends a copy of the packet to the table of the netdev family. It must have its priority already.
func (r rules) handOver(stage byte) nft.Expr {
	loopback := netip.IPv6Loopback()
	if r.Addr.Is4() {
		loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	const decrements = 2 // of nft.Dup and nft.Forward
	return slices.Concat(r.setTTL(stage+decrements), nft.Dup(loopback.AsSlice()))
}
