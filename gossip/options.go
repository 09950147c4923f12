package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// StreamLayer provides mutually authenticated connections between members.
type StreamLayer interface {
	// Accept waits for a connection from another member. It fails after Close.
	Accept() (net.Conn, error)
	// Dial connects to another member's Meta.Link address.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// Close unblocks Accept.
	Close() error
}

// Options configures a Gossip.
type Options struct {
	ID      string // this node's ID: 32 hexadecimal digits
	Cluster string // cluster name; packets of other clusters are rejected
	// Listen is the UDP and TCP address for membership. Port 0 picks a free port.
	Listen netip.AddrPort
	Keys   [][]byte    // 32 bytes each; the first encrypts, all decrypt
	Meta   Meta        // Boot must be at least 1 and increase with each start
	Large  bool        // for more than about 32 nodes: slower failure detection
	Stream StreamLayer // Open takes ownership; if nil, only packets are used
	// Allow reports whether packets, streams and members from an address are accepted. It is called often and
	// concurrently. If it is nil, all addresses are allowed.
	Allow func(netip.Addr) bool
	// RemoteID, if not nil, returns the authenticated node ID of a Stream connection. A hello with a different ID is
	// rejected.
	RemoteID func(net.Conn) string
	// Admit returns an error if a node may not be a member. It is called often, also for existing members, and must not
	// block or call into Gossip.
	Admit func(Member) error
	// Expected returns the addresses of nodes that should be members, by ID. Like dead members, those that this run has
	// never seen are rejoined as soon as they respond. Optional.
	Expected func() map[string]string

	// The callbacks are optional and never run concurrently. They must not call Close.

	OnMembers func([]Member) // all known members, after any change to one, even to Applied
	OnReports func([]Report) // new reports from other nodes, in any order
	OnRecords func([]Record) // new records that other nodes published with Put
	// OnFresh receives the IDs of the live members whenever this node is known to have all their records. As long as it
	// is called regularly, reports are not stale.
	OnFresh    func(ids []string)
	OnSessions func(zone string, list []Session) // sessions learned by another node
	// OnCounts receives another node's counts and their delay beyond normal latency. Unlike the other callbacks it is
	// called concurrently, and must not block.
	OnCounts func(zone string, list []Count, delay time.Duration)
	// Log writes a log line. The level is error, warn, notice or info.
	Log func(level, text string)

	// Transport replaces memberlist's network transport in tests.
	Transport memberlist.NodeAwareTransport
}

func (o *Options) validate() error {
	switch {
	case o.Cluster == "" || len(o.Cluster) > 200:
		return errors.New("gossip: the name of the cluster is missing or too long")
	case len(o.Keys) == 0:
		return errors.New("gossip: no key")
	case o.Meta.Boot == 0:
		return errors.New("gossip: no number of the run")
	case o.Log == nil:
		return errors.New("gossip: no log")
	}
	for _, key := range o.Keys {
		if len(key) != keySize {
			return fmt.Errorf("gossip: a key has %d bytes, not %d", len(key), keySize)
		}
	}
	return nil
}

const keySize = 32

// transport returns Options.Transport if it is set, and otherwise opens the ports.
func (o *Options) transport(c *memberlist.Config) (memberlist.NodeAwareTransport, error) {
	if o.Transport != nil {
		return o.Transport, nil
	}
	t, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{o.Listen.Addr().String()}, BindPort: int(o.Listen.Port()), Logger: c.Logger,
	})
	if err != nil {
		return nil, fmt.Errorf("gossip: cannot listen on %s: %w", o.Listen, err)
	}
	return &boundTransport{NetTransport: t, addr: o.Listen.Addr()}, nil
}

// memberlistConfig returns the failure detector's settings. A cluster of normal size detects a failure in about 2 s: up
// to one interval per other node until the member is probed, one for the ack, and three for it to refute the suspicion.
// It must not take longer, because virtual IPs have to fail over within 3 s. Large clusters use longer intervals, so
// that a load spike does not cause false positives. See docs/cluster-protocol.md.
func (o *Options) memberlistConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.ProbeInterval, c.ProbeTimeout, c.SuspicionMult = 400*time.Millisecond, 200*time.Millisecond, 3
	c.GossipInterval, c.GossipNodes = 100*time.Millisecond, 4
	if o.Large {
		c.ProbeInterval, c.ProbeTimeout, c.SuspicionMult = time.Second, 500*time.Millisecond, 4
	}
	c.TCPTimeout = 5 * time.Second
	c.DeadNodeReclaimTime = 5 * time.Second // a node may come back at another address
	c.EnableCompression = false             // costs more than it saves
	c.UDPBufferSize = 1200                  // a longer packet could be fragmented
	c.HandoffQueueDepth = 4096
	c.Name, c.Label = o.ID, "weir/"+o.Cluster
	c.BindAddr, c.BindPort = o.Listen.Addr().String(), int(o.Listen.Port())
	return c
}
