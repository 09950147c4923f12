package monitor

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
	"github.com/weir-lb/weir/node/feature/servers"
)

// Status describes a node and its cluster, as the node sees them.
type Status struct {
	Node    string `json:"node,omitempty"` // node name; empty without a cluster
	ID      string `json:"id"`
	Version string `json:"version"`
	Build   string `json:"build,omitempty"` // the release tag or commit
	DataDir string `json:"data_dir"`
	// Cluster is nil if the configuration has no cluster block.
	Cluster *ClusterStatus `json:"cluster"`
	// Applied is the log index of the last change that the node has applied.
	Applied uint64 `json:"applied_index"`
	// RaftStopped is the reason why the node does not participate in Raft, or empty.
	RaftStopped string `json:"raft_stopped,omitempty"`
	// PortsClosed is the reason why the client ports are closed, or empty.
	PortsClosed string `json:"ports_closed,omitempty"`
	// Draining is set while the node directs clients to other nodes.
	Draining bool `json:"draining,omitempty"`
	// NotReadyReason says why the node takes no traffic, as in "is draining". It is empty if the node is ready.
	NotReadyReason string `json:"not_ready_reason,omitempty"`
	// Witness is set if the node only votes.
	Witness bool `json:"witness,omitempty"`
	// Upstreams counts the upstreams and their servers.
	Upstreams *servers.Counts `json:"upstreams,omitempty"`
	// Checks summarizes the active health checks. It is nil if no upstream server has any.
	Checks       *HealthCheckSummary `json:"health_checks,omitempty"`
	KeyRings     []members.KeyRing   `json:"key_rings,omitempty"`
	Traffic      TrafficStatus       `json:"traffic"`
	Certificates []certs.Info        `json:"certificates,omitempty"`
	// PendingCertificates lists the configured certificates that have not been issued or added yet.
	PendingCertificates []certs.Info `json:"pending_certificates,omitempty"`
	// DNSProblems lists problems resolving upstream server names, on any node.
	DNSProblems []string `json:"dns_problems,omitempty"`
	// BGP is nil if the node has no bgp block.
	BGP *failover.BGPStatus `json:"bgp,omitempty"`
}

// TrafficStatus counts client connections and requests since the node started.
type TrafficStatus struct {
	Accepted int64 `json:"accepted"` // total connections
	Active   int64 `json:"active"`   // open connections
	Idle     int64 `json:"idle"`     // open connections without a request
	Requests int64 `json:"requests"`
	InFlight int64 `json:"in_flight" wire:"busy"` // requests in progress
}

// ClusterStatus describes the health of the cluster.
type ClusterStatus struct {
	Name      string          `json:"name"`
	ID        string          `json:"id,omitempty"` // empty until the cluster is formed
	Epoch     uint32          `json:"epoch,omitempty"`
	Role      string          `json:"role"`   // this node's role: leader, follower, non-voter or none
	Leader    *admin.NodeName `json:"leader"` // nil if no leader is known
	Quorum    bool            `json:"quorum"`
	Voters    int             `json:"voters"`
	NonVoters int             `json:"non_voters"`
	// FailureTolerance is how many more voters can fail without the loss of the quorum. It is nil if the node's Raft is stopped.
	FailureTolerance *int `json:"failure_tolerance,omitempty"`
	// RecoveryAdvice says how the survivor of a pair can accept changes again. It is empty on any other node.
	RecoveryAdvice string `json:"recovery_advice,omitempty"`
	// WaitingFor describes what is still missing before the cluster can form, such as more nodes.
	WaitingFor string `json:"waiting_for,omitempty"`
	// Unreachable lists the unreachable voters.
	Unreachable []admin.NodeName `json:"unreachable,omitempty"`
	// OutOfSync lists the nodes that are reachable but out of sync, with the reasons.
	OutOfSync []string `json:"out_of_sync,omitempty"`
	// ConfigDiffs lists the nodes whose configuration differs, and where it differs.
	ConfigDiffs []string `json:"config_diffs,omitempty"`
	// Outdated lists the nodes that run an older weir, which supports fewer kinds of replicated changes than the other
	// nodes. While they are members, the cluster rejects the changes that they cannot read.
	Outdated []admin.NodeName `json:"outdated,omitempty"`
	// VirtualIPs lists the virtual IPs in this node's configuration.
	VirtualIPs []failover.VirtualIP `json:"virtual_ips,omitempty"`
	// Sessions is nil if the nodes do not share learned sticky sessions.
	Sessions *StickySessionStats `json:"sticky_sessions,omitempty"`
	Gossip   GossipErrorCounts   `json:"gossip"`
}

// HealthCheckSummary summarizes the health checks on a node.
type HealthCheckSummary struct {
	Peers      int    `json:"peers"`       // number of upstream peers with health checks
	ProbedHere int    `json:"probed_here"` // number of peers that this node probes
	Unhealthy  int    `json:"unhealthy"`   // number of peers that this node considers unhealthy
	Probes     uint64 `json:"probes"`      // probes sent by this node
	Fails      uint64 `json:"fails"`       // probes that failed
}

// StickySessionStats counts the learned sticky sessions that nodes share. All counts are for this node since it started. An
// update counts once per destination node.
type StickySessionStats struct {
	Stored         int    `json:"stored"` // current number of sessions
	Capacity       int    `json:"capacity"`
	Evicted        uint64 `json:"evicted"`         // sessions evicted because the table was full
	UpdatesSent    uint64 `json:"updates_sent"`    // updates sent and acknowledged
	UpdatesPending int    `json:"updates_pending"` // session updates queued or not yet acknowledged
	UpdatesDropped uint64 `json:"updates_dropped"` // session updates dropped because the queue was full or the destination node was unreachable too long
	Lookups        uint64 `json:"lookups"`         // queries to other nodes for sessions unknown on this node
	LookupHits     uint64 `json:"lookup_hits"`
	LookupsSkipped uint64 `json:"lookups_skipped"` // session lookups on other nodes skipped because there were too many
}

// GossipErrorCounts counts gossip errors on a node since it started.
type GossipErrorCounts struct {
	Unauthenticated uint64 `json:"unauthenticated"`      // messages without the cluster's key, or from another cluster
	KeyPending      uint64 `json:"key_pending,omitzero"` // gossip messages encrypted with a key that has not been replicated to this node yet
	Disallowed      uint64 `json:"disallowed"`           // gossip messages and cluster connections from an address that is not allowed
	Malformed       uint64 `json:"malformed"`            // messages that could not be parsed
	Oversized       uint64 `json:"oversized"`            // messages longer than any valid one
	UnknownSender   uint64 `json:"unknown_sender"`       // messages from nodes that are not members or not admitted
	Replayed        uint64 `json:"replayed"`             // gossip records received again long after the original
	Dropped         uint64 `json:"dropped"`              // packets dropped because a queue was full
	OverCapacity    uint64 `json:"over_capacity"`        // gossip records dropped for lack of capacity
	TCPOnly         uint64 `json:"tcp_only"`             // pings that failed over UDP but succeeded over TCP
}

// Rejected returns the total number of rejected messages.
func (g *GossipErrorCounts) Rejected() uint64 {
	return g.Unauthenticated + g.Disallowed + g.Malformed + g.Oversized + g.UnknownSender + g.Replayed
}

// ClusterSummary is the part of ClusterStatus that every API location may read. Name is empty on a standalone node.
type ClusterSummary struct {
	Name       string             `json:"name,omitempty"`
	Leader     string             `json:"leader,omitempty"`
	Quorum     bool               `json:"quorum"`
	VirtualIPs []VirtualIPSummary `json:"virtual_ips"`
}

// VirtualIPSummary is a virtual IP in a ClusterSummary.
type VirtualIPSummary struct {
	Address string   `json:"address"`
	Nodes   []string `json:"nodes"`             // nodes that hold the virtual IP
	Problem string   `json:"problem,omitempty"` // why this node cannot hold the virtual IP
}

func summaryOf(status *ClusterStatus) ClusterSummary {
	out := ClusterSummary{Quorum: true, VirtualIPs: []VirtualIPSummary{}}
	if status == nil {
		return out
	}
	out.Name = status.Name
	out.Quorum = status.Quorum
	if status.Leader != nil {
		out.Leader = status.Leader.String()
	}
	for _, v := range status.VirtualIPs {
		o := VirtualIPSummary{Address: v.Address, Nodes: []string{}, Problem: v.Problem}
		for _, n := range v.Nodes {
			o.Nodes = append(o.Nodes, n.String())
		}
		out.VirtualIPs = append(out.VirtualIPs, o)
	}
	return out
}

// StatusReport is the output of "weir status": a node's status with the health summary.
type StatusReport struct {
	Status
	Healthy  bool           `json:"healthy"`
	Severity admin.Severity `json:"severity"`
	admin.Coverage
	Problems  []admin.Problem    `json:"problems"`
	Notices   []admin.Problem    `json:"notices"`
	Overrides []servers.Override `json:"overrides,omitempty"`
	// Rolls holds the last roll of each upstream.
	Rolls []rollreport.Progress `json:"rolls,omitempty"`
}
