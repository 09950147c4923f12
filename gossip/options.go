package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

// StreamLayer provides mutually authenticated connections between members.
type StreamLayer interface {
	// Accept waits for a connection from another member. It fails after Close.
	Accept() (net.Conn, error)
	// Dial connects to another member at its NodeMeta.Link address.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// Close unblocks Accept.
	Close() error
}

// Options configures a Gossip.
type Options struct {
	ID      string // this node's ID: 32 hexadecimal digits
	Cluster string // cluster name; packets of other clusters are rejected
	// Listen is the UDP and TCP address of the gossip port. Port 0 picks a free port.
	Listen         netip.AddrPort
	EncryptionKeys [][]byte    // 32 bytes each; the first encrypts, all decrypt
	Meta           NodeMeta    // Meta.Boot must be at least 1 and increase with each start
	LargeCluster   bool        // there will be more than LargeClusterThreshold nodes; otherwise that is noticed when they appear
	Stream         StreamLayer // connections to other members; Open takes ownership; if nil, only UDP packets are used
	// AllowAddr reports whether packets, streams and members from an address are accepted. It is called often and
	// concurrently. If it is nil, all addresses are allowed.
	AllowAddr func(netip.Addr) bool
	// RemoteNodeID, if not nil, returns the authenticated node ID of a Stream connection. A handshake that claims a
	// different ID is rejected.
	RemoteNodeID func(net.Conn) string
	// AdmitMember returns an error if a node may not be a member. It is called often, also for existing members, and must not
	// block or call into Gossip.
	AdmitMember func(Member) error
	// ExpectedMembers, if not nil, returns the addresses of nodes that should be members, by ID. Those not seen since
	// Open are treated like dead members: they are rejoined as soon as they respond.
	ExpectedMembers func() map[string]string
	// ExpectedSize, if not nil, returns the number of nodes that should be members. It must not block.
	ExpectedSize func() int

	// The callbacks are optional and never run concurrently. They must not call Close.

	OnMembersChanged func([]Member)       // receives all known members whenever one joins, fails or changes its NodeMeta
	OnHealthReports  func([]HealthReport) // receives other nodes' new health reports on upstream peers, in any order
	OnRecords        func([]Record)       // new records that other nodes published with PutRecord
	// OnRecordsInSync receives the IDs of the live members whenever this node is known to have all their records. As long as
	// it is called regularly, their health reports are up to date.
	OnRecordsInSync  func(ids []string)
	OnStickySessions func(zone string, list []StickySession) // sticky sessions learned by another node
	// OnRateLimitCounts receives another node's counts and their delay beyond normal latency. Unlike the other callbacks it is
	// called concurrently, and must not block.
	OnRateLimitCounts func(zone string, list []RateLimitCount, delay time.Duration)
	// Log writes a log line. The level is error, warn, notice or info.
	Log func(level, text string)
	// Tasks supervises the goroutines and callbacks. It is optional.
	Tasks *task.Supervisor
	Host  host.Host

	// Transport replaces memberlist's network transport in tests.
	Transport memberlist.NodeAwareTransport
}

func (o *Options) validate() error {
	switch {
	case o.Cluster == "" || len(o.Cluster) > 200:
		return errors.New("gossip: cluster name is empty or too long")
	case len(o.EncryptionKeys) == 0:
		return errors.New("gossip: Options.Keys is empty")
	case o.Meta.Boot == 0:
		return errors.New("gossip: the node's restart counter (Options.Meta.Boot) must be at least 1")
	case o.Log == nil:
		return errors.New("gossip: Options.Log is nil")
	}
	for _, key := range o.EncryptionKeys {
		if len(key) != encryptionKeySize {
			return fmt.Errorf("gossip: encryption key has %d bytes, want %d", len(key), encryptionKeySize)
		}
	}
	return nil
}

const encryptionKeySize = 32
