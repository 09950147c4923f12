package control

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// Status is how a node and its cluster fare, as the node sees it.
type Status struct {
	Node    string `json:"node,omitempty"` // its name; empty without a cluster
	ID      string `json:"id"`
	Version string `json:"version"`
	Data    string `json:"data"` // the data folder
	// Cluster is nil where the configuration has no cluster block.
	Cluster *ClusterStatus `json:"cluster"`
	// Applied is the index of the last change that is in force on the node.
	Applied uint64 `json:"applied"`
	// Stopped says why the node takes no part in Raft, if it does not.
	Stopped string `json:"stopped,omitempty"`
	// Closed says why the ports for clients are closed, if they are.
	Closed string `json:"closed,omitempty"`
	// Draining says that clients are sent elsewhere.
	Draining bool `json:"draining,omitempty"`
	// Checks is nil where no server is checked.
	Checks *CheckStatus `json:"checks,omitempty"`
	Rings  []RingStatus `json:"rings,omitempty"`
	// Traffic is what clients have asked of the node since its start.
	Traffic TrafficStatus `json:"traffic"`
	// Certificates are those that clients are shown.
	Certificates []CertificateStatus `json:"certificates,omitempty"`
	// DNS lists problems with the names of upstream servers, on any node.
	DNS []string `json:"dns,omitempty"`
}

// TrafficStatus counts what comes from clients.
type TrafficStatus struct {
	Accepted int64 `json:"accepted"` // connections
	Active   int64 `json:"active"`   // of these, open now
	Idle     int64 `json:"idle"`     // of these, without a request
	Requests int64 `json:"requests"`
	Busy     int64 `json:"busy"` // requests that have no whole reply yet
}

// CertificateStatus is a certificate that servers show.
type CertificateStatus struct {
	File   string    `json:"file"` // as the configuration names it
	Names  []string  `json:"names"`
	Issuer string    `json:"issuer"`
	From   time.Time `json:"from"`
	Until  time.Time `json:"until"`
}

// ClusterStatus is how agreement between nodes fares.
type ClusterStatus struct {
	Name      string    `json:"name"`
	ID        string    `json:"id,omitempty"` // empty: not formed yet
	Epoch     uint32    `json:"epoch,omitempty"`
	Part      string    `json:"part"`   // leader, follower, non-voter, none
	Leader    *NodeName `json:"leader"` // nil: nobody is known to lead
	Quorum    bool      `json:"quorum"`
	Voters    int       `json:"voters"`
	NonVoters int       `json:"non_voters"`
	// Awaits says what is missing for a cluster to be formed, as long as there is
	// none.
	Awaits string `json:"awaits,omitempty"`
	// Missing are the voters that nobody hears of.
	Missing []NodeName `json:"missing,omitempty"`
	// Straying says which nodes are there and do not follow what is agreed on, and
	// why.
	Straying []string `json:"straying,omitempty"`
	// Differing says which nodes have another configuration, and in what.
	Differing []string `json:"differing,omitempty"`
	// Older are the nodes whose program understands fewer kinds of changes than
	// that of others: what they cannot read is refused while they are there.
	Older []NodeName `json:"older,omitempty"`
	// Addresses are the virtual addresses that this node's file names.
	Addresses []VirtualAddress `json:"addresses,omitempty"`
	// Sessions is nil where nodes share no learned sessions.
	Sessions *SessionStatus `json:"sessions,omitempty"`
	Gossip   GossipStatus   `json:"gossip"`
}

// VirtualAddress is an address that moves, with the nodes that have it: one, unless it is about to move.
type VirtualAddress struct {
	Address string     `json:"address"`
	Nodes   []NodeName `json:"nodes"`
	// Problem is why this node cannot hold the address, and Warning a risk in this node's setup for it.
	Problem string `json:"problem,omitempty"`
	Warning string `json:"warning,omitempty"`
	// NoStandby is set if this node is the only ready one that can hold the address.
	NoStandby bool `json:"no_standby,omitempty"`
}

// CheckStatus is how the checks of servers fare on a node.
type CheckStatus struct {
	Peers     int    `json:"peers"`     // under check
	Here      int    `json:"here"`      // of these, asked by this node
	Unhealthy int    `json:"unhealthy"` // of these peers, as this node judges
	Probes    uint64 `json:"probes"`    // that this node has made of them
	Fails     uint64 `json:"fails"`     // of these, failed
}

// SessionStatus is how learned sessions fare that nodes share. All counts are of
// this node since its start, and of what was told, for each node that was to hear
// it.
type SessionStatus struct {
	Kept    int    `json:"kept"`    // known now
	Room    int    `json:"room"`    // how many there may be
	Evicted uint64 `json:"evicted"` // dropped for want of room
	Sent    uint64 `json:"sent"`    // told, and acknowledged
	Waiting int    `json:"waiting"` // to be told, or acknowledged
	Lost    uint64 `json:"lost"`    // not told: a queue was full, or its node was gone for long
	Asked   uint64 `json:"asked"`   // asked of others, since a request named them and they were unknown here
	Found   uint64 `json:"found"`   // of these, known elsewhere
	Unasked uint64 `json:"unasked"` // not asked of others, since too many were
}

// GossipStatus counts what went wrong in gossip on a node since its start.
type GossipStatus struct {
	Strangers uint64 `json:"strangers"`      // came without our key, or from another cluster
	Early     uint64 `json:"early,omitzero"` // came with a key that the node does not know yet, as when the first is agreed on
	Outside   uint64 `json:"outside"`        // came from an address that is not allowed, by either port
	Malformed uint64 `json:"malformed"`      // no node of ours would send it
	Oversized uint64 `json:"oversized"`      // longer than anything of ours
	Unknown   uint64 `json:"unknown"`        // of nodes that are not members, or are not admitted
	Replayed  uint64 `json:"replayed"`       // records that came again much later
	Dropped   uint64 `json:"dropped"`        // packets for which a queue had no room
	Full      uint64 `json:"full"`           // records for which there was no room
	TCPOnly   uint64 `json:"tcp_only"`       // pings that UDP lost, and TCP did not
}

// Refused is how much was not let in.
func (g *GossipStatus) Refused() uint64 {
	return g.Strangers + g.Outside + g.Malformed + g.Oversized + g.Unknown + g.Replayed
}

// NodeName names a node.
type NodeName struct {
	ID   string `json:"id"`
	Name string `json:"name,omitempty"`
}

// String returns the name that people use.
func (n NodeName) String() string {
	if n.Name == "" {
		return n.ID
	}
	return n.Name
}

// JoinNames writes names of nodes one after the other.
func JoinNames(list []NodeName) string {
	var names []string
	for _, n := range list {
		names = append(names, n.String())
	}
	return strings.Join(names, ", ")
}

// RingStatus is a key ring, without its secrets.
type RingStatus struct {
	Ring string      `json:"ring"`
	Keys []KeyStatus `json:"keys"` // the oldest first
}

// KeyStatus is a key of a ring.
type KeyStatus struct {
	ID    uint16    `json:"id"`
	State string    `json:"state"` // next, active, retiring
	Since time.Time `json:"since"`
}

// Member is a node of the cluster.
type Member struct {
	NodeName
	Addr     string    `json:"addr,omitempty"` // of its gossip
	Part     string    `json:"part"`           // leader, voter, non-voter, none
	Alive    bool      `json:"alive"`
	Since    time.Time `json:"since,omitzero"` // of alive, as seen from the node that tells
	Ready    bool      `json:"ready"`
	Draining bool      `json:"draining,omitempty"`
	Stopped  bool      `json:"stopped,omitempty"` // it is not alive, and said before that it goes
	Applied  uint64    `json:"applied"`           // as it has told last
	Boot     uint64    `json:"boot,omitempty"`
	Self     bool      `json:"self,omitempty"` // the node that tells
	// Addresses are the virtual addresses that it holds.
	Addresses []string `json:"addresses,omitempty"`
	// Trouble says why a node that is alive does not follow what is agreed on.
	Trouble string `json:"trouble,omitempty"`
}

// Upstream is a group of servers.
type Upstream struct {
	Name string `json:"name"`
	// Changeable says that servers may be added and changed: it has a zone.
	Changeable bool     `json:"changeable"`
	Queued     int      `json:"queued,omitempty"` // requests that wait for a server
	Servers    []Server `json:"servers"`          // in the order that methods see
}

// Server is a server line, or one that was added.
type Server struct {
	Server string `json:"server"`
	ID     string `json:"id"` // 16 hexadecimal digits; the same on every node
	// Source is "file" for a line of the configuration, "added" for a server
	// that was added while weir runs.
	Source string `json:"source"`
	Parameters
	Order *Order `json:"order,omitempty"`
	// Modified is the index of the last change of the server; 0: never.
	Modified uint64 `json:"modified,omitempty"`
	Peers    []Peer `json:"peers"` // the addresses it stands for
}

// Order is what an operator ordered a server to be.
type Order struct {
	Kind  string    `json:"kind"` // up, drain, down
	Who   string    `json:"who,omitempty"`
	Why   string    `json:"why,omitempty"`
	Since time.Time `json:"since,omitzero"`
}

// Peer is one address of a server, as the node that tells sees it.
type Peer struct {
	Addr  string `json:"addr"`
	ID    string `json:"id,omitempty"` // 16 hexadecimal digits; that of the server, if it has one address
	State string `json:"state"`        // up, draining, down, unavail, checking, unhealthy
	// Why and Since tell of a peer that is unavail or unhealthy what is wrong, and
	// from when on.
	Why   string    `json:"why,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// HeldSeconds is for how long it is held: it stays unhealthy, though checks
	// may pass, since it failed again soon after it was healthy.
	HeldSeconds int    `json:"held_seconds,omitempty"`
	Active      int    `json:"active"`
	Requests    uint64 `json:"requests"`
	Fails       uint64 `json:"fails"`
	// Replies counts those whose time ResponseMS sums up. Errors are statuses from 500 on, and attempts without a reply.
	Replies    uint64 `json:"replies"`
	ResponseMS int64  `json:"response_ms"`
	Errors     uint64 `json:"errors"`
	// Order is one about this address alone.
	Order *Order `json:"order,omitempty"`
}

// Parameters are some of a server line.
type Parameters = config.GivenParams[string]

// NewServer is a server to be added.
type NewServer struct {
	Server string `json:"server"` // address, as in a server line
	Parameters
}

// ServerEdit changes a server: the parameters that are given, and the order.
type ServerEdit struct {
	Parameters
	// Server is another address, for which the server gets another id unless it has a route. Nil: it stays.
	Server *string `json:"server,omitempty"`
	// Order is up, drain or down, and "none" takes one back. Nil: it stays.
	Order *string `json:"order,omitempty"`
	Why   string  `json:"why,omitempty"` // of the order
}

// Rotation names the key rings that get a new key.
type Rotation struct {
	// Rings are of sticky, ticket, gossip and secret. None stands for those that
	// are changed from time to time anyway: all but secret.
	Rings []string `json:"rings"`
}

// Recovery makes a quorum anew, when the nodes of one will not come back.
type Recovery struct {
	// Cluster is the cluster's id, so that it is no accident.
	Cluster string `json:"cluster"`
}

// Rings returns the names of the key rings, in the order of tables.
func Rings() []string { return []string{"sticky", "ticket", "gossip", "secret"} }
