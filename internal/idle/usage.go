package idle

import (
	"slices"
	"time"
)

// UpstreamUsage is the use of an upstream by all nodes, as the API reports it.
type UpstreamUsage struct {
	Name    string        `json:"name"`
	Status                // of the listed servers together
	Servers []ServerUsage `json:"servers"`
	// StickyMisses counts the sticky requests that did not get their server, by cause.
	StickyMisses map[string]uint64 `json:"sticky_misses,omitempty"`

	// The other fields are set only if one upstream is requested.

	ETag            string `json:"etag,omitempty"` // for If-Match; it covers the admin states in Servers
	HasHealthChecks bool   `json:"has_health_checks,omitempty"`
	// RollAgesMS holds, by ID, the time since each recent "weir upstream roll" last asked for this document.
	RollAgesMS map[string]int64 `json:"roll_ages_ms,omitempty"`
}

// Stats holds the figures of all nodes for one address of an upstream.
type Stats struct {
	Status
	LastUsed time.Time `json:"last_used,omitzero"` // omitted if no running node has used the server
	Requests uint64    `json:"requests"`
	Fails    uint64    `json:"fails"`
}

// ServerUsage is the use of one address of an upstream by all nodes.
type ServerUsage struct {
	Address string `json:"address"`
	Stats
	// Removed is set if the server has left the upstream, or is kept only for its sticky clients after discovery has withdrawn it.
	Removed bool `json:"removed,omitempty"`
	Backup  bool `json:"backup,omitempty"`

	// The other fields are set only if one upstream is requested.

	AdminState       string `json:"admin_state,omitempty"` // up, drain or down, if an operator has set it for this address
	AdminStateReason string `json:"admin_state_reason,omitempty"`
	AdminStateActor  string `json:"admin_state_actor,omitempty"`
	// OtherUpstreams names the other upstreams that have this address. Their requests are not included.
	OtherUpstreams []string            `json:"other_upstreams,omitempty"`
	Nodes          map[string]NodeView `json:"nodes,omitempty"` // by name, each node that has the server and accepts clients
}

// NodeView is a server as one node sees it. It is also part of the format between nodes.
type NodeView struct {
	State      string `json:"state"`
	RunsChecks bool   `json:"runs_checks,omitempty"` // the node sends health checks to the server
	// PassedCheckAgeMS is the time since the node's latest health check began. It is omitted unless that check has passed.
	PassedCheckAgeMS *int64 `json:"passed_check_age_ms,omitempty"`
}

// Connection is the result of an attempt to connect to a server.
type Connection struct {
	Connected bool   `json:"connected"`
	Reason    string `json:"reason,omitempty"`
}

// Server returns the server with an address, or nil.
func (u *UpstreamUsage) Server(address string) *ServerUsage {
	for i := range u.Servers {
		if u.Servers[i].Address == address {
			return &u.Servers[i]
		}
	}
	return nil
}

// NodesWhere returns the sorted names of the nodes whose view of the server satisfies match.
func (s *ServerUsage) NodesWhere(match func(NodeView) bool) (names []string) {
	for name, view := range s.Nodes {
		if match(view) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
