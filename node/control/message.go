package control

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// Status describes a node and its cluster, as the node sees them.
type Status struct {
	Node    string `json:"node,omitempty"` // node name; empty without a cluster
	ID      string `json:"id"`
	Version string `json:"version"`
	Data    string `json:"data"` // data directory
	// Cluster is nil if the configuration has no cluster block.
	Cluster *ClusterStatus `json:"cluster"`
	// Applied is the log index of the last change that the node has applied.
	Applied uint64 `json:"applied"`
	// Stopped is the reason why the node does not participate in Raft, or empty.
	Stopped string `json:"stopped,omitempty"`
	// Closed is the reason why the client ports are closed, or empty.
	Closed string `json:"closed,omitempty"`
	// Draining is set while the node directs clients to other nodes.
	Draining bool `json:"draining,omitempty"`
	// Checks is nil if no server has health checks.
	Checks *CheckStatus `json:"checks,omitempty"`
	Rings  []RingStatus `json:"rings,omitempty"`
	// Traffic counts client traffic since the node started.
	Traffic TrafficStatus `json:"traffic"`
	// Certificates lists the TLS certificates presented to clients.
	Certificates []CertificateStatus `json:"certificates,omitempty"`
	// DNS lists problems resolving upstream server names, on any node.
	DNS []string `json:"dns,omitempty"`
}

// TrafficStatus counts client connections and requests.
type TrafficStatus struct {
	Accepted int64 `json:"accepted"` // total connections
	Active   int64 `json:"active"`   // open connections
	Idle     int64 `json:"idle"`     // open connections without a request
	Requests int64 `json:"requests"`
	Busy     int64 `json:"busy"` // requests in flight
}

// CertificateStatus describes a TLS server certificate.
type CertificateStatus struct {
	File   string    `json:"file"` // path as written in the configuration
	Names  []string  `json:"names"`
	Issuer string    `json:"issuer"`
	From   time.Time `json:"from"`
	Until  time.Time `json:"until"`
}

// ClusterStatus describes the health of the cluster.
type ClusterStatus struct {
	Name      string    `json:"name"`
	ID        string    `json:"id,omitempty"` // empty until the cluster is formed
	Epoch     uint32    `json:"epoch,omitempty"`
	Part      string    `json:"part"`   // leader, follower, non-voter, none
	Leader    *NodeName `json:"leader"` // nil if no leader is known
	Quorum    bool      `json:"quorum"`
	Voters    int       `json:"voters"`
	NonVoters int       `json:"non_voters"`
	// Awaits describes what the cluster is waiting for, until it is formed.
	Awaits string `json:"awaits,omitempty"`
	// Missing lists the unreachable voters.
	Missing []NodeName `json:"missing,omitempty"`
	// Straying lists the nodes that are reachable but out of sync, with the reasons.
	Straying []string `json:"straying,omitempty"`
	// Differing lists the nodes whose configuration differs, and where it differs.
	Differing []string `json:"differing,omitempty"`
	// Older lists the nodes whose binary supports fewer kinds of changes than the others. Changes that they cannot read
	// are rejected while they are members.
	Older []NodeName `json:"older,omitempty"`
	// Addresses lists the virtual IPs in this node's configuration.
	Addresses []VirtualIP `json:"addresses,omitempty"`
	// Sessions is nil if the nodes do not share learned sessions.
	Sessions *SessionStatus `json:"sessions,omitempty"`
	Gossip   GossipStatus   `json:"gossip"`
}

// VirtualIP is a virtual IP and the nodes that hold it: exactly one, except while it moves.
type VirtualIP struct {
	Address string     `json:"address"`
	Nodes   []NodeName `json:"nodes"`
	// Problem is why this node cannot hold the address, and Warning a risk in this node's setup for it.
	Problem string `json:"problem,omitempty"`
	Warning string `json:"warning,omitempty"`
	// NoStandby is set if this node is the only ready one that can hold the address.
	NoStandby bool `json:"no_standby,omitempty"`
}

// CheckStatus summarizes the health checks on a node.
type CheckStatus struct {
	Peers     int    `json:"peers"`     // peers with health checks
	Here      int    `json:"here"`      // peers that this node probes
	Unhealthy int    `json:"unhealthy"` // peers that this node considers unhealthy
	Probes    uint64 `json:"probes"`    // probes sent by this node
	Fails     uint64 `json:"fails"`     // probes that failed
}

// SessionStatus counts the learned sessions that nodes share. All counts are for this node since it started. An update
// counts once per destination node.
type SessionStatus struct {
	Kept    int    `json:"kept"`    // current number of sessions
	Room    int    `json:"room"`    // capacity
	Evicted uint64 `json:"evicted"` // evicted because the table was full
	Sent    uint64 `json:"sent"`    // updates sent and acknowledged
	Waiting int    `json:"waiting"` // updates queued or not yet acknowledged
	Lost    uint64 `json:"lost"`    // updates dropped: the queue was full, or its node was down too long
	Asked   uint64 `json:"asked"`   // lookups on other nodes, for sessions unknown here
	Found   uint64 `json:"found"`   // lookups that found the session
	Unasked uint64 `json:"unasked"` // lookups skipped because there were too many
}

// GossipStatus counts gossip errors on a node since it started.
type GossipStatus struct {
	Strangers uint64 `json:"strangers"`      // without the cluster's key, or from another cluster
	Early     uint64 `json:"early,omitzero"` // with a key this node does not have yet, as when the first key commits
	Outside   uint64 `json:"outside"`        // from an address that is not allowed, on either port
	Malformed uint64 `json:"malformed"`      // could not be parsed
	Oversized uint64 `json:"oversized"`      // longer than any valid message
	Unknown   uint64 `json:"unknown"`        // from nodes that are not members or not admitted
	Replayed  uint64 `json:"replayed"`       // records received again much later
	Dropped   uint64 `json:"dropped"`        // packets dropped because a queue was full
	Full      uint64 `json:"full"`           // records dropped for lack of capacity
	TCPOnly   uint64 `json:"tcp_only"`       // pings that failed over UDP but succeeded over TCP
}

// Refused returns the total number of rejected messages.
func (g *GossipStatus) Refused() uint64 {
	return g.Strangers + g.Outside + g.Malformed + g.Oversized + g.Unknown + g.Replayed
}

// NodeName identifies a node.
type NodeName struct {
	ID   string `json:"id"`
	Name string `json:"name,omitempty"`
}

// String returns the node's name, or its ID if it has no name.
func (n NodeName) String() string {
	if n.Name == "" {
		return n.ID
	}
	return n.Name
}

// JoinNames returns a comma-separated list of node names.
func JoinNames(list []NodeName) string {
	var names []string
	for _, n := range list {
		names = append(names, n.String())
	}
	return strings.Join(names, ", ")
}

// RingStatus describes a key ring, without its secrets.
type RingStatus struct {
	Ring string      `json:"ring"`
	Keys []KeyStatus `json:"keys"` // oldest first
}

// KeyStatus describes one key of a ring.
type KeyStatus struct {
	ID    uint16    `json:"id"`
	State string    `json:"state"` // next, active, retiring
	Since time.Time `json:"since"`
}

// Member is a node of the cluster.
type Member struct {
	NodeName
	Addr     string    `json:"addr,omitempty"` // gossip address
	Part     string    `json:"part"`           // leader, voter, non-voter, none
	Alive    bool      `json:"alive"`
	Since    time.Time `json:"since,omitzero"` // when Alive last changed, as the reporting node saw it
	Ready    bool      `json:"ready"`
	Draining bool      `json:"draining,omitempty"`
	Stopped  bool      `json:"stopped,omitempty"` // not alive, after announcing its shutdown
	Applied  uint64    `json:"applied"`           // last reported applied index
	Boot     uint64    `json:"boot,omitempty"`
	Self     bool      `json:"self,omitempty"` // this is the reporting node
	// Addresses lists the virtual IPs that the node holds.
	Addresses []string `json:"addresses,omitempty"`
	// Trouble is the reason why a live node is out of sync.
	Trouble string `json:"trouble,omitempty"`
}

// Upstream is a group of servers.
type Upstream struct {
	Name string `json:"name"`
	// Changeable is set if the upstream has a zone, so its servers can be changed at runtime.
	Changeable bool     `json:"changeable"`
	Queued     int      `json:"queued,omitempty"` // requests waiting for a server
	Servers    []Server `json:"servers"`          // in the order that balancing methods use
}

// Server is an upstream server from the configuration or added at runtime.
type Server struct {
	Server string `json:"server"`
	ID     string `json:"id"` // 16 hexadecimal digits; the same on every node
	// Source is "file" for a server from the configuration and "added" for one added at runtime.
	Source string `json:"source"`
	Parameters
	Order *AdminState `json:"order,omitempty"`
	// Modified is the log index of the server's last change, or 0 if there was none.
	Modified uint64 `json:"modified,omitempty"`
	Peers    []Peer `json:"peers"` // the addresses it resolves to
}

// AdminState is the state that an operator has set for a server.
type AdminState struct {
	Kind  string    `json:"kind"` // up, drain, down
	Who   string    `json:"who,omitempty"`
	Why   string    `json:"why,omitempty"`
	Since time.Time `json:"since,omitzero"`
}

// Peer is one address of a server, as the reporting node sees it.
type Peer struct {
	Addr  string `json:"addr"`
	ID    string `json:"id,omitempty"` // 16 hexadecimal digits; the server's ID if it has one address
	State string `json:"state"`        // up, draining, down, unavail, checking, unhealthy
	// Why and Since give the cause and start time of the states unavail and unhealthy.
	Why   string    `json:"why,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// HeldSeconds is the flap damping time: the peer stays unhealthy even if checks pass, because it failed again soon
	// after recovering.
	HeldSeconds int    `json:"held_seconds,omitempty"`
	Active      int    `json:"active"`
	Requests    uint64 `json:"requests"`
	Fails       uint64 `json:"fails"`
	// Replies counts the responses whose latency is summed in ResponseMS. Errors counts 5xx responses and attempts
	// without a response.
	Replies    uint64 `json:"replies"`
	ResponseMS int64  `json:"response_ms"`
	Errors     uint64 `json:"errors"`
	// Order is the admin state set for this address alone.
	Order *AdminState `json:"order,omitempty"`
}

// Parameters is a subset of the parameters of a server line.
type Parameters = config.OptionalParams[string]

// NewServer is a request to add a server.
type NewServer struct {
	Server string `json:"server"` // address, as in a server line
	Parameters
}

// ServerEdit is a request to change a server's parameters, address or admin state.
type ServerEdit struct {
	Parameters
	// Server is the new address, or nil to keep it. A new address changes the server's ID unless the server has a
	// route.
	Server *string `json:"server,omitempty"`
	// Order is the new admin state (up, drain or down), "none" to clear it, or nil to keep it.
	Order *string `json:"order,omitempty"`
	Why   string  `json:"why,omitempty"` // reason for the admin state
}

// RotateRequest selects the key rings that get a new key.
type RotateRequest struct {
	// Rings may contain sticky, ticket, gossip and secret. If empty, it means the rings that rotate periodically: all
	// but secret.
	Rings []string `json:"rings"`
}

// RecoverRequest asks a node to form a new quorum after too many nodes are permanently lost.
type RecoverRequest struct {
	// Cluster is the cluster ID, required as a guard against accidents.
	Cluster string `json:"cluster"`
}

// Rings returns the names of the key rings, in display order.
func Rings() []string { return []string{"sticky", "ticket", "gossip", "secret"} }
