package steerer

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/nft"
)

// A node keeps a packet if it has its connection. Otherwise the packet goes to the server of its bucket, which has most connections. If
// that lacks it too, the packet visits the nodes of PortGroup.Search in ascending order, and finally returns to that server, whose
// kernel opens a session, checks a SYN cookie or sends a reset. Each step leads to a later stage or to a higher address, so a packet
// makes at most two hops more than there are nodes, even if their plans differ.
//
// The TTL with which a packet arrives names its stage. These values are part of the protocol between nodes.
const (
	stageFinal     = 1 // the node keeps the packet
	stageSearching = 2
	stagePrompted  = 3 // like stageSearching, but the last node sends a reset, which a stateful firewall would prevent
	stageDirected  = 4 // the node is the server of the packet's bucket. A higher TTL is that of a packet from a client
)

// The priorities of the hooks. The first lies between the reassembly of fragments and connection tracking, so that a stateful firewall
// sees only this node's connections.
const (
	steeringPriority = -350
	markingPriority  = 1<<31 - 2
)

// The names of the sets.
const (
	setLease    = "lease"    // the address; no packet is passed on once it has expired
	setAnswered = "answered" // the source ports of the probes that have returned
	setSessions = "sessions" // see netif.Steerer.SetSessions
	setRecent   = "recent"   // the UDP sessions that have had a datagram
	setPrompted = "prompted" // see netif.Steerer.Prompt
	setIdle     = "idle"     // see netif.AwaitedConnections
	setQUIC     = "quic"     // likewise
	mapAwaited  = "awaited"  // the long TCP connections among those, with the priorities of their peers

	setLocalClients = "local_clients" // the address; see netif.Steerer.HasLocalClients
)

// receivedCounter counts all packets for the address.
const receivedCounter = "received"

const (
	hashSeed = 0x77656972
	// maxICMPPerSec limits the copies of "packet too big".
	maxICMPPerSec = 1000
)

// family has what differs between IPv4 and IPv6.
type family struct {
	number       uint8
	etherType    uint16
	key          nft.KeyType
	source, dest nft.Field
	ttl          nft.Field
	probeSource  netip.Addr // reserved for documentation, so it is foreign on every network
	icmp         byte
	tooBig       []byte    // how that ICMP message begins
	quotedPort   nft.Field // the source port of the packet that it quotes
}

func familyOf(addr netip.Addr) family {
	if addr.Is4() {
		return family{
			number:      unix.NFPROTO_IPV4,
			etherType:   unix.ETH_P_IP,
			key:         nft.IPv4,
			source:      nft.NetworkField(12, 4),
			dest:        nft.NetworkField(16, 4),
			ttl:         nft.NetworkField(8, 1),
			probeSource: netip.MustParseAddr("198.51.100.255"),
			icmp:        unix.IPPROTO_ICMP,
			tooBig:      []byte{3, 4},
			quotedPort:  nft.TransportField(8+ipv4HeaderLen, 2),
		}
	}
	return family{
		number:      unix.NFPROTO_IPV6,
		etherType:   unix.ETH_P_IPV6,
		key:         nft.IPv6,
		source:      nft.NetworkField(8, 16),
		dest:        nft.NetworkField(24, 16),
		ttl:         nft.NetworkField(7, 1),
		probeSource: netip.MustParseAddr("2001:db8:ffff:ffff::ffff"),
		icmp:        unix.IPPROTO_ICMPV6,
		tooBig:      []byte{2, 0},
		quotedPort:  nft.TransportField(8+ipv6HeaderLen, 2),
	}
}

// The fields of TCP and UDP.
var (
	sourcePort = nft.TransportField(0, 2)
	destPort   = nft.TransportField(2, 2)
	sequence   = nft.TransportField(4, 4)
	ackNumber  = nft.TransportField(8, 4)
	tcpFlags   = nft.TransportField(13, 1)

	// The start of the destination connection ID in a short and in a long QUIC header (RFC 8999).
	shortHeaderID = nft.TransportField(8+1, 4)
	longHeaderID  = nft.TransportField(8+6, 4)
)

const (
	flagSYN = 0x02
	flagRST = 0x04
	flagACK = 0x10
)

// rules adds the rules of one address to a transaction.
type rules struct {
	*nft.Batch
	*tableSpec
	family
}

// isOwnConnection matches the segments of the TCP connections that were accepted since MarkListener, which are transparent like their
// listener. It also makes the kernel reassemble fragments.
func (r rules) isOwnConnection() nft.Expr {
	const unusedPort = 1
	return nft.TProxy(r.number, unusedPort)
}

func (r rules) addLease() {
	r.AddSet(nft.Set{Name: setLease, Key: r.key, Expires: true})
	r.RenewElements(setLease, r.Lease, r.Addr.AsSlice())
}

func (r rules) renewLease() nft.Expr {
	return slices.Concat(nft.Load(r.dest), nft.Remember(setLease, r.Lease))
}

func (r rules) isExpired() nft.Expr { return slices.Concat(nft.Load(r.dest), nft.IsNotIn(setLease)) }

// addSteering adds the table of the IP family.
func (r rules) addSteering() {
	flow := nft.Concat(r.key, nft.Port, nft.Port)
	r.addLease()
	r.AddSet(nft.Set{Name: setAnswered, Key: nft.Port, Expires: true, IsDynamic: true, MaxLen: 1 << 10})
	r.AddSet(nft.Set{Name: setSessions, Key: flow})
	r.AddSet(nft.Set{Name: setRecent, Key: flow, Expires: true, IsDynamic: true, MaxLen: netif.MaxSessions})
	r.AddSet(nft.Set{Name: setPrompted, Key: flow, Expires: true})
	r.AddSet(nft.Set{Name: setIdle, Key: flow})
	r.AddSet(nft.Set{Name: setQUIC, Key: flow})
	r.AddPriorityMap(mapAwaited, flow)
	r.AddSet(nft.Set{Name: setLocalClients, Key: r.key, Expires: true, IsDynamic: true, MaxLen: 16})
	r.AddCounter(receivedCounter)

	r.addPeerChains()
	r.addConnectionChains()
	r.addProbeChain()
	r.addLocalChain()
	r.addExpiredChain()
	r.AddChain("steer")
	r.AddRule("steer", isFromLinkOfType(unix.ARPHRD_LOOPBACK), nft.Goto("local"))
	r.addForeignFrames()
	r.AddRule("steer", r.isExpired(), nft.Goto("expired"))
	r.AddRule("steer", r.source.Is(r.probeSource.AsSlice()...), nft.Goto("probe"))
	for i := range r.Groups {
		r.addGroup(fmt.Sprint("ports_", i), &r.Groups[i])
	}
	r.addTooBig()

	isForAddr := r.dest.Is(r.Addr.AsSlice()...)
	r.AddHook("prerouting", unix.NF_INET_PRE_ROUTING, steeringPriority)
	r.AddRule("prerouting", isForAddr, nft.Count(receivedCounter), isTCP(), hasNoSYN(), r.isOwnConnection(), nft.Accept())
	r.AddRule("prerouting", isForAddr, nft.Goto("steer"))
	r.addMarking()
}

// addForeignFrames ignores the frames that a switch has flooded although they are for a peer. With br_netfilter, a bridge shows them to the
// hook, and the search would skip that peer.
func (r rules) addForeignFrames() {
	var macs [][]byte
	for _, p := range r.Peers {
		mac, _ := net.ParseMAC(p.MAC) // Apply has checked it
		isListed := slices.ContainsFunc(macs, func(other []byte) bool { return bytes.Equal(other, mac) })
		if mac != nil && mac.String() != r.link.MAC && !isListed {
			macs = append(macs, mac)
		}
	}
	if len(macs) > 0 {
		r.AddRule("steer", isFromLinkOfType(unix.ARPHRD_ETHER), nft.Load(nft.EthernetDest), r.IsOneOf(nft.MAC, macs), nft.Accept())
	}
}

func isFromLinkOfType(kind uint16) nft.Expr {
	return nft.MetaIs(unix.NFT_META_IIFTYPE, binary.NativeEndian.AppendUint16(nil, kind)...)
}

func hasNoSYN() nft.Expr { return tcpFlags.HasBits([]byte{flagSYN}, []byte{0}) }

func isProtocol(number byte) nft.Expr { return nft.MetaIs(unix.NFT_META_L4PROTO, number) }

func isTCP() nft.Expr { return isProtocol(unix.IPPROTO_TCP) }

func isTransportOf(protocol netif.Protocol) nft.Expr {
	if protocol == netif.TCP {
		return isTCP()
	}
	return isProtocol(unix.IPPROTO_UDP)
}

func (r rules) isFromClient() nft.Expr { return r.ttl.Exceeds(stageDirected) }

func (r rules) loadFlow() nft.Expr { return nft.Load(r.source, sourcePort, destPort) }

func flowKeys(flows []netif.Flow) (keys [][]byte) {
	for _, f := range flows {
		keys = append(keys, slices.Concat(f.Client.Addr().AsSlice(), portBytes(f.Client.Port()), []byte{0, 0}, portBytes(f.Port), []byte{0, 0}))
	}
	return keys
}

func portBytes(port uint16) []byte { return binary.BigEndian.AppendUint16(nil, port) }

func (r rules) isOneOfPorts(field nft.Field, ports []uint16) nft.Expr {
	if len(ports) == 1 {
		return field.Is(portBytes(ports[0])...)
	}
	var keys [][]byte
	for _, port := range ports {
		keys = append(keys, portBytes(port))
	}
	return slices.Concat(nft.Load(field), r.IsOneOf(nft.Port, keys))
}

func (r rules) setTTL(ttl byte) nft.Expr {
	if r.Addr.Is4() {
		return r.ttl.SetInIPv4Header(ttl)
	}
	return r.ttl.Set(ttl)
}

// copyTo sends a copy of the packet to a peer. Unlike routing, that needs no IP forwarding.
func (r rules) copyTo(peer netip.Addr, stage byte) nft.Expr {
	return slices.Concat(nft.SetPriority(peerPriority(r.numbers[peer])), r.handOver(stage))
}

func (r rules) passTo(peer netip.Addr, stage byte) nft.Expr {
	return slices.Concat(r.copyTo(peer, stage), nft.Drop())
}

// peerChain returns the chain that sends a packet to a server, or "" if that is this node.
func (r rules) peerChain(server netip.Addr) string {
	i := slices.IndexFunc(r.Peers, func(p netif.SteeringPeer) bool { return p.Addr == server })
	if i < 0 {
		return ""
	}
	return fmt.Sprint("peer_", i)
}

func (r rules) addPeerChains() {
	for _, p := range r.Peers {
		chain := r.peerChain(p.Addr)
		r.AddChain(chain)
		r.AddRule(chain, r.isFromClient(), r.passTo(p.Addr, stageDirected))
		r.AddRule(chain, r.passTo(p.Addr, stageFinal))
	}
}

// addConnectionChains adds the chains that keep the packets of this node's older TCP connections, and those that open a UDP session. A
// lookup finds the listener if there is no connection, and that is transparent.
func (r rules) addConnectionChains() {
	r.AddChain("connection")
	r.AddRule("connection", nft.HasNonTransparentSocket(), nft.Accept())

	r.AddChain("session")
	r.AddRule("session", r.loadFlow(), nft.Remember(setRecent, netif.SessionMemory))
	r.AddRule("session", nft.Accept())
}

// addProbeChain records this node's probes when they return, and returns those of its peers.
func (r rules) addProbeChain() {
	r.AddChain("probe")
	r.AddRule("probe", isTCP(), sequence.Is(probeTag(r.link.Addr)...), ackNumber.Is(binary.BigEndian.AppendUint32(nil, r.probeNonce)...),
		nft.Load(sourcePort), nft.Remember(setAnswered, netif.ProbeMemory))
	for _, p := range r.Peers {
		r.AddRule("probe", isTCP(), sequence.Is(probeTag(p.Addr)...), r.isFromClient(), nft.Goto(r.peerChain(p.Addr)))
	}
	r.AddRule("probe", nft.Drop())
}

// addLocalChain adds the chain for the packets that this machine sends to the address. They cannot leave it.
func (r rules) addLocalChain() {
	r.AddChain("local")
	isRenewal := nft.HasPriority(nft.RenewalPriority)
	r.AddRule("local", isRenewal, r.renewLease())
	r.AddRule("local", isRenewal, nft.SetPriority(testPriority), r.handOver(stageFinal), nft.Drop())
	r.AddRule("local", r.ttl.IsAtMost(stageDirected+1), nft.Drop()) // it was handed over, but the other table is missing
	if !r.IsHidden {
		return
	}
	r.AddRule("local", r.isExpired(), nft.Accept())
	for _, g := range r.Groups {
		for _, field := range []nft.Field{destPort, sourcePort} {
			r.AddRule("local", isTransportOf(g.Protocol), r.isOneOfPorts(field, g.Ports), nft.Accept())
		}
	}
	for _, protocol := range []netif.Protocol{netif.TCP, netif.UDP} {
		r.AddRule("local", isTransportOf(protocol), nft.Load(r.dest), nft.Remember(setLocalClients, netif.ProbeMemory))
	}
	r.AddRule("local", isTCP(), tcpFlags.HasBits([]byte{flagRST}, []byte{0}), nft.ResetTCP())
}

// addExpiredChain adds the chain for the time in which weir has stalled or crashed. The address may outlast the lease, and its kernel
// would then reset the connections of other nodes. A transparent listener shows that weir still runs.
func (r rules) addExpiredChain() {
	r.AddChain("expired")
	r.AddRule("expired", isTCP(), hasNoSYN(), nft.HasTransparentSocket(), nft.Drop())
	r.AddRule("expired", r.isFromClient(), nft.Accept())
	r.AddRule("expired", isTCP(), nft.Jump("connection"))
	r.AddRule("expired", isTCP(), nft.Drop())
}

func (r rules) addGroup(chain string, g *netif.PortGroup) {
	r.AddChain(chain)
	r.addShare(chain+"_share", g.Servers)
	share := nft.Jump(chain + "_share")
	switch g.Protocol {
	case netif.TCP:
		isSYN := slices.Concat(isTCP(), tcpFlags.HasBits([]byte{flagSYN | flagACK}, []byte{flagSYN}))
		r.AddRule(chain, isSYN, r.isFromClient(), share)
		r.AddRule(chain, isSYN, nft.Accept())
		unknown := nft.Accept()
		if r.DropsUnknown {
			unknown = nft.Drop()
		}
		r.AddRule(chain, nft.Jump("connection"))
		r.AddRule(chain, r.ttl.Is(stageFinal), unknown)
		// A prompt has made this machine's firewall track the connection in reverse, which would block the port without this reset.
		r.AddRule(chain, isTCP(), tcpFlags.HasBits([]byte{flagRST}, []byte{flagRST}), r.loadFlow(), nft.IsIn(setPrompted), nft.Accept())
		r.AddRule(chain, r.isFromClient(), share)
		r.AddRule(chain, r.loadFlow(), nft.SetPriorityFrom(mapAwaited), r.handOver(stageFinal), nft.Drop())
		r.addPromptedSearch(chain, g.Search)
		r.addSearch(chain, g.Search, share, unknown)
	case netif.UDP:
		keep := nft.Goto("session")
		r.AddRule(chain, r.ttl.Is(stageFinal), keep)
		r.AddRule(chain, r.loadFlow(), nft.IsIn(setRecent), keep)
		r.AddRule(chain, r.loadFlow(), nft.IsIn(setSessions), keep)
		r.AddRule(chain, r.isFromClient(), share)
		r.addSearch(chain, g.Search, share, keep)
	case netif.QUIC:
		r.addQUIC(chain, g.Search)
		r.AddRule(chain, r.isFromClient(), share)
	}
	r.AddRule("steer", isTransportOf(g.Protocol), r.isOneOfPorts(destPort, g.Ports), nft.Goto(chain))
}

// addShare adds a chain that sends a packet to the server of its bucket, and returns if that is this node.
func (r rules) addShare(chain string, servers []netip.Addr) {
	r.AddChain(chain)
	switch {
	case len(servers) > 1:
		r.AddRule(chain, r.gotoServer(servers))
	case len(servers) == 1 && servers[0] != r.link.Addr:
		r.AddRule(chain, nft.Goto(r.peerChain(servers[0])))
	}
}

// gotoServer continues in the chain of the packet's server, and does not match if that is this node.
func (r rules) gotoServer(servers []netip.Addr) nft.Expr {
	var targets []string
	for _, server := range assignBuckets(servers) {
		targets = append(targets, r.peerChain(server))
	}
	return slices.Concat(nft.Hash(hashSeed, numBuckets, r.source, sourcePort), r.GotoByIndex(targets))
}

// nextInSearch returns the lowest address of search above this node's.
func (r rules) nextInSearch(search []netip.Addr) (next netip.Addr, exists bool) {
	i := slices.IndexFunc(search, r.link.Addr.Less)
	if i < 0 {
		return next, false
	}
	return search[i], true
}

// addSearch adds the rules for a packet whose connection is not on this node.
func (r rules) addSearch(chain string, search []netip.Addr, share, keep nft.Expr) {
	isSearching := r.ttl.Is(stageSearching)
	if next, exists := r.nextInSearch(search); exists {
		r.AddRule(chain, isSearching, r.passTo(next, stageSearching))
	} else {
		r.AddRule(chain, isSearching, share)
		r.AddRule(chain, isSearching, keep)
	}
	if len(search) == 0 {
		r.AddRule(chain, keep)
		return
	}
	r.AddRule(chain, r.passTo(search[0], stageSearching))
}

// addPromptedSearch adds the rules that reset a prompted or idle connection. A client may have used its port again for one on another node.
func (r rules) addPromptedSearch(chain string, search []netip.Addr) {
	reset := slices.Concat(isTCP(), nft.ResetTCP())
	begin := reset
	if len(search) > 0 {
		begin = r.passTo(search[0], stagePrompted)
	}
	proceed := reset
	if next, exists := r.nextInSearch(search); exists {
		proceed = r.passTo(next, stagePrompted)
	}
	r.AddRule(chain, r.ttl.Is(stagePrompted), proceed)
	for _, set := range []string{setPrompted, setIdle} {
		r.AddRule(chain, r.ttl.Is(stageSearching), r.loadFlow(), nft.IsIn(set), proceed)
		r.AddRule(chain, r.loadFlow(), nft.IsIn(set), begin)
	}
}

// addQUIC adds the rules for the connection IDs of known nodes. A node never keeps the packet of a peer's connection, whatever its TTL,
// because it would answer with a stateless reset.
func (r rules) addQUIC(chain string, search []netip.Addr) {
	forEachID := func(ids []uint32, steps ...nft.Expr) {
		for _, id := range ids {
			for _, field := range []nft.Field{shortHeaderID, longHeaderID} {
				r.AddRule(chain, field.Is(binary.BigEndian.AppendUint32(nil, id)...), slices.Concat(steps...))
			}
		}
	}
	forEachID(r.QUICIDs, nft.Accept())
	for _, p := range r.Peers {
		var mayExist nft.Expr
		if !slices.Contains(search, p.Addr) {
			mayExist = slices.Concat(r.loadFlow(), nft.IsIn(setQUIC))
		}
		forEachID(p.QUICIDs, mayExist, r.ttl.Exceeds(stageFinal), nft.Goto(r.peerChain(p.Addr)))
		forEachID(p.QUICIDs, mayExist, nft.Drop())
	}
}

// addTooBig copies "packet too big" to all peers that have connections. Those that lack the quoted one ignore it.
func (r rules) addTooBig() {
	peers := map[netip.Addr]bool{}
	for _, g := range r.Groups {
		for _, peer := range g.Search {
			peers[peer] = true
		}
	}
	if len(peers) == 0 {
		return
	}
	r.AddChain("too_big")
	for _, peer := range slices.SortedFunc(maps.Keys(peers), netip.Addr.Compare) {
		r.AddRule("too_big", r.copyTo(peer, stageFinal))
	}
	ports := slices.Sorted(maps.Keys(portsOf(&r.SteeringPlan, netif.TCP, netif.UDP, netif.QUIC)))
	r.AddRule("steer", isProtocol(r.icmp), nft.TransportField(0, 1).Is(r.tooBig[0]), nft.TransportField(1, 1).Is(r.tooBig[1]), r.isFromClient(),
		r.isOneOfPorts(r.quotedPort, ports), nft.Limit(maxICMPPerSec), nft.Goto("too_big"))
}
