package vip

import (
	"bytes"
	"fmt"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/readiness"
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
	rankUnknown           connectivityRank = iota // the ARP or NDP probe has no rank: it came from another program
	rankOnlyARPWorks                              // only ARP is known to work
	rankGatewayReachable                          // the gateway answers pings
	rankMajorityReachable                         // a majority of the cluster answers
)

// The payload of an ARP or NDP probe is probePayloadMagic, one byte each for rank, loss and state, and zeros.
const (
	probePayloadMagic = "weir\x00"
	probePayloadLen   = 14 // a valid length of an NDP nonce
)

func encodePayload(p netif.ProbePayload) []byte {
	b := make([]byte, probePayloadLen)
	copy(b, append([]byte(probePayloadMagic), p.Rank, p.Loss, uint8(p.State)))
	return b
}

func decodePayload(b []byte) netif.ProbePayload {
	rest, ok := bytes.CutPrefix(b, []byte(probePayloadMagic))
	if !ok {
		return netif.ProbePayload{}
	}
	var fields [3]byte
	copy(fields[:], rest)
	return netif.ProbePayload{Rank: fields[0], Loss: fields[1], State: netif.ProbeState(fields[2])}
}

// vipContender is a machine that holds or wants a virtual IP.
type vipContender struct {
	mac  string
	rank connectivityRank
	loss readiness.Loss
}

// beats reports whether c wins a virtual IP that o also wants. Another program has neither a loss nor a rank.
func (c vipContender) beats(o vipContender) bool {
	switch {
	case c.beatsByLoss(o):
		return true
	case o.beatsByLoss(c):
		return false
	case c.rank != o.rank && c.rank != rankUnknown && o.rank != rankUnknown:
		return c.rank > o.rank
	}
	return c.mac < o.mac
}

// beatsByLoss reports whether c wins because o has lost what clients use. That does not help a machine that clients may not reach.
func (c vipContender) beatsByLoss(o vipContender) bool {
	mayBeUnreachable := c.rank == rankOnlyARPWorks && o.rank > c.rank
	return o.loss.YieldsTo(c.loss) && !mayBeUnreachable
}

// pingTimeout limits a gateway ping. It is short because renewing the virtual IPs waits for the ping.
const pingTimeout = 50 * time.Millisecond

// rankRecoveryDelay is how long a node keeps its low rank after a partition, so that the holder on the other side wins the conflict.
const rankRecoveryDelay = 3 * leaseRenewInterval

// selfContender returns what decides a conflict over virtual IP i for this machine.
func (m *VIPManager) selfContender(i int) vipContender {
	self := vipContender{mac: m.localStates[i].iface.MAC, rank: rankOnlyARPWorks, loss: m.loss}
	switch p := m.links[i].probe; {
	case m.links[i].hasLostGateway():
		// A majority is of no use to clients that cannot reach this machine.
	case m.connectivity == InMajority && time.Since(m.cutOffAt) > rankRecoveryDelay:
		self.rank = rankMajorityReachable
	case m.links[i].hasLostRoute():
		// Pings need no route, but clients do. In a majority, the claims tell the other nodes.
	case p != nil && p.answersPings():
		self.rank = rankGatewayReachable
	}
	return self
}

// GatewayWarning returns a warning if no gateway is known for virtual IP v, and otherwise "". It needs no privileges.
func GatewayWarning(h host.Host, v *config.VirtualIP) string {
	kernel := KernelOf(h)
	l, err := kernel.FindInterface(v.Interface, v.Prefix)
	if v.Cloud || err != nil {
		return ""
	}
	if hops, _ := newRouteFinder(kernel).find(v, l, false); len(hops) > 0 {
		return ""
	}
	return fmt.Sprintf(`interface %q has no gateway, so this node releases the virtual IP if half of the nodes or more fail; `+
		`set "gateway=" to a host that is always up`, l.Name)
}
