package vip

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/netif"
)

// Connectivity describes how well a node is connected to the rest of its cluster.
type Connectivity uint32

// The values of Connectivity.
const (
	InMajority        Connectivity = iota // the node exchanges packets with more than half of the cluster
	InMinority                            // gossip sees half of the cluster or less
	Isolated                              // no node answers, but gossip has not declared them dead yet
	LastRemainingNode                     // all other nodes have left cleanly
)

// ConnectivityOf returns a node's connectivity. known is the cluster's size, alive counts the live nodes including this
// one, left counts the nodes that announced their shutdown, and isolated reports that no node has responded recently.
func ConnectivityOf(known, alive, left int, isolated bool) Connectivity {
	switch {
	case 2*alive <= known-left:
		return InMinority
	case isolated:
		return Isolated
	case alive == 1 && known > 1:
		return LastRemainingNode
	}
	return InMajority
}

// maybePartitioned reports whether this node may be the one that is cut off from the cluster.
func (s Connectivity) maybePartitioned() bool { return s == InMinority || s == Isolated }

// connectivityRank grades how well a node is known to receive IP traffic. It is sent in ARP and neighbor probes, which
// still arrive when a firewall drops all IP packets. Of two nodes that want a virtual IP, the one with the higher rank
// gets it.
type connectivityRank uint8

const (
	rankUnknown           connectivityRank = iota // the ARP or NDP probe has no rank: it came from an older weir or another program
	rankOnlyARPWorks                              // only ARP is known to work
	rankGatewayReachable                          // the gateway answers pings
	rankMajorityReachable                         // a majority of the cluster answers
)

// probePayloadMagic marks the connectivityRank byte that follows it in an ARP or NDP probe for a virtual IP. Together
// they fill the six bytes of an NDP nonce.
const probePayloadMagic = "weir\x00"

func encodeRank(rank uint8) []byte { return append([]byte(probePayloadMagic), rank) }

func decodeRank(b []byte) uint8 {
	if len(b) <= len(probePayloadMagic) || string(b[:len(probePayloadMagic)]) != probePayloadMagic {
		return uint8(rankUnknown)
	}
	return b[len(probePayloadMagic)]
}

// vipContender is a machine that holds or wants a virtual IP.
type vipContender struct {
	mac  string
	rank connectivityRank
}

// beats reports whether c wins a virtual IP that o also wants. Older weir versions decide this by MAC address alone.
func (c vipContender) beats(o vipContender) bool {
	if c.rank != o.rank && c.rank != rankUnknown && o.rank != rankUnknown {
		return c.rank > o.rank
	}
	return c.mac < o.mac
}

// pingTimeout limits a gateway ping. It is short because renewing the virtual IPs waits for the ping.
const pingTimeout = 50 * time.Millisecond

// gatewayStatus is the reachability of an interface's gateway, shared by all virtual IPs that use it.
type gatewayStatus struct {
	gateway       netip.Addr // the zero Addr if the interface has no gateway
	lastCheck     time.Time
	lastPingReply time.Time
}

type gatewayKey struct {
	probeConnKey
	configuredGateway netip.Addr
}

// checkGateway returns whether the gateway of virtual IP v is reachable. It pings the gateway at most once per
// heldVIPProbeInterval.
func (m *VIPManager) checkGateway(v *config.VirtualIP, l netif.Interface) gatewayStatus {
	key := gatewayKey{probeConnKey{l.Index, v.Addr().Is6()}, v.Gateway}
	u := m.gateways[key]
	if time.Since(u.lastCheck) < heldVIPProbeInterval {
		return u
	}
	u.gateway = gatewayOf(m.kernel, v, l)
	if u.gateway.IsValid() && m.kernel.Ping(l, u.gateway, pingTimeout) {
		u.lastPingReply = time.Now()
	}
	u.lastCheck = time.Now()
	m.gateways[key] = u
	return u
}

func gatewayOf(sys netif.Kernel, v *config.VirtualIP, l netif.Interface) netip.Addr {
	if v.Gateway.IsValid() {
		return v.Gateway
	}
	return sys.Gateway(l, v.Addr().Is6())
}

// rankRecoveryDelay is how long a node keeps its low rank after a partition, so that the holder on the other side wins the conflict.
const rankRecoveryDelay = 3 * leaseRenewInterval

// selfContender returns this machine's MAC address and connectivity rank, which decide a conflict over virtual IP v.
func (m *VIPManager) selfContender(v *config.VirtualIP, l netif.Interface) vipContender {
	switch {
	case m.gatewayProbeFor(v, l).isLost():
		// A majority is of no use to clients that cannot reach this machine.
	case m.connectivity == InMajority && time.Since(m.cutOffAt) > rankRecoveryDelay:
		return vipContender{l.MAC, rankMajorityReachable}
	case time.Since(m.checkGateway(v, l).lastPingReply) < gatewaySilenceTimeout:
		return vipContender{l.MAC, rankGatewayReachable}
	}
	return vipContender{l.MAC, rankOnlyARPWorks}
}

// GatewayWarningOn returns a warning if no gateway is known for virtual IP v, and otherwise "". It needs no privileges.
func GatewayWarningOn(h host.Host, v *config.VirtualIP) string {
	kernel := kernelOf(h)
	l, err := kernel.FindInterface(v.Interface, v.Prefix)
	if v.Cloud || err != nil || gatewayOf(kernel, v, l).IsValid() {
		return ""
	}
	return fmt.Sprintf(`interface %q has no gateway, so this node releases the virtual IP if half of the nodes or more fail; `+
		`set "gateway=" to a host that is always up`, l.Name)
}
