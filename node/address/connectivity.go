package address

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/config"
)

// Connectivity describes how well a node is connected to the rest of its cluster.
type Connectivity uint32

// The values of Connectivity.
const (
	InMajority Connectivity = iota // it exchanges packets with more than half of the cluster
	InMinority                     // gossip sees half of the cluster or less
	Isolated                       // no node answers, but gossip has not declared them dead yet
	LastNode                       // all other nodes have left cleanly
)

// ConnectivityOf returns the connectivity of a node in a cluster of known nodes. alive includes the node itself, left
// counts the nodes that announced their shutdown, and isolated reports that no node has responded recently.
func ConnectivityOf(known, alive, left int, isolated bool) Connectivity {
	switch {
	case 2*alive <= known-left:
		return InMinority
	case isolated:
		return Isolated
	case alive == 1 && known > 1:
		return LastNode
	}
	return InMajority
}

// maybePartitioned reports whether this node may be the one that is cut off from the cluster.
func (s Connectivity) maybePartitioned() bool { return s == InMinority || s == Isolated }

// rank is a node's evidence that it receives IP traffic. It travels in ARP and neighbor probes, which still arrive
// when a firewall drops all IP packets. Of two nodes that want an address, the higher rank gets it.
type rank uint8

const (
	rankUnknown  rank = iota // an older weir, or another program
	rankNone                 // only ARP is known to work
	rankGateway              // the gateway answers pings
	rankMajority             // a majority of the cluster answers
)

// rankTag precedes the rank in a probe. Together they fill the six bytes of a neighbor discovery nonce.
const rankTag = "weir\x00"

func (r rank) encode() []byte { return append([]byte(rankTag), byte(r)) }

func decodeRank(b []byte) rank {
	if len(b) <= len(rankTag) || string(b[:len(rankTag)]) != rankTag {
		return rankUnknown
	}
	return rank(b[len(rankTag)])
}

// contender is a machine that holds or wants an address.
type contender struct {
	mac  string
	rank rank
}

// beats reports whether c wins an address that o also wants. Older versions compare only MAC addresses.
func (c contender) beats(o contender) bool {
	if c.rank != o.rank && c.rank != rankUnknown && o.rank != rankUnknown {
		return c.rank > o.rank
	}
	return c.mac < o.mac
}

// pingTimeout is short because lease renewal waits for the ping.
const pingTimeout = 50 * time.Millisecond

// uplink is the gateway of an interface, shared by all addresses that use it.
type uplink struct {
	gateway netip.Addr // the zero Addr if there is none
	checked time.Time
	pinged  time.Time // when it last answered a ping
}

type uplinkKey struct {
	connKey
	configured netip.Addr
}

// uplink returns the gateway of an address, and pings it at most once per probeInterval.
func (m *Machine) uplink(v *config.VirtualIP, l link) uplink {
	key := uplinkKey{connKey{l.index, v.Addr().Is6()}, v.Gateway}
	u := m.uplinks[key]
	if time.Since(u.checked) < probeInterval {
		return u
	}
	if u.gateway = gatewayOf(m.sys, v, l); u.gateway.IsValid() && m.sys.ping(l, u.gateway) {
		u.pinged = time.Now()
	}
	u.checked = time.Now()
	m.uplinks[key] = u
	return u
}

func gatewayOf(sys system, v *config.VirtualIP, l link) netip.Addr {
	if v.Gateway.IsValid() {
		return v.Gateway
	}
	return sys.gateway(l, v.Addr().Is6())
}

// self returns this machine as a contender for an address.
func (m *Machine) self(v *config.VirtualIP, l link) contender {
	switch {
	case m.connectivity == InMajority:
		return contender{l.mac, rankMajority}
	case time.Since(m.uplink(v, l).pinged) < silenceTimeout:
		return contender{l.mac, rankGateway}
	}
	return contender{l.mac, rankNone}
}

// GatewayWarning returns a warning if no gateway is known for an address, and otherwise "". It needs no privileges.
func GatewayWarning(v *config.VirtualIP) string {
	l, err := kernel{}.link(v)
	if err != nil || gatewayOf(kernel{}, v, l).IsValid() {
		return ""
	}
	return fmt.Sprintf(`interface %q has no gateway, so this node releases the address if half of the nodes or more fail; `+
		`set "gateway=" to a host that is always up`, l.name)
}
