package control

import (
	"encoding/json"
	"time"
)

// StandaloneName is the name of a node without a cluster.
const StandaloneName = "weir"

// NodeState is the current state of a node.
type NodeState struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Address string `json:"address,omitempty"` // gossip address
	State   string `json:"state"`             // up, starting, draining, unreachable, left
	// Since is when the node last became reachable or unreachable.
	Since time.Time `json:"since,omitzero"`
	Role  string    `json:"role"` // leader, voter, learner, none, alone
	Self  bool      `json:"self"` // this is the queried node
	// Differs describes how the node's configuration differs from that of the queried node.
	Differs string `json:"differs,omitempty"`
	NodeFacts
}

// NodeFacts holds the details that only the node itself knows. It is zero if the node does not report them.
type NodeFacts struct {
	Version string `json:"version"`
	Term    uint64 `json:"term"`
	Index   uint64 `json:"index"`   // index of the last entry in its Raft log
	Applied uint64 `json:"applied"` // index of the last change it has applied
	Uptime  int64  `json:"uptime_ms"`
	// Configuration is a hash of the configuration. Nodes with the same hash balance identically.
	Configuration string    `json:"configuration"`
	Loaded        time.Time `json:"configuration_since,omitzero"`
}

// NodeResponse is a node's API response, for another node to forward.
type NodeResponse struct {
	Status int             `json:"status"`
	Body   json.RawMessage `json:"body"`
}

// View is one node's view of peer health.
type View struct {
	Node string
	// Down holds the peers that are not up, by ID.
	Down map[string]PeerView
}

// PeerView is the state of a peer as one node sees it.
type PeerView struct {
	State  string    `json:"state"`
	Reason string    `json:"reason,omitempty"`
	Since  time.Time `json:"since,omitzero"`
}

// Change is a committed server change in the history.
type Change struct {
	Index    uint64         `json:"index"`
	Time     time.Time      `json:"time"`
	Actor    string         `json:"actor"`
	Node     string         `json:"node,omitempty"` // node that received the request
	Action   string         `json:"action"`         // add, edit, remove, reset, restore, undo
	Protocol string         `json:"protocol"`       // http, stream
	Upstream string         `json:"upstream"`
	Server   string         `json:"server"`
	Before   *ChangedServer `json:"before"` // nil if the server did not exist
	After    *ChangedServer `json:"after"`  // nil if the server was removed
	Reason   string         `json:"reason,omitempty"`
	Undoes   uint64         `json:"undoes,omitempty"` // index of the change that it reverted
	CanUndo  bool           `json:"can_undo"`
}

// ChangedServer is a server before or after a change. Omitted parameters have their default values.
type ChangedServer struct {
	Server string `json:"server"`
	Parameters
	Order string `json:"order,omitempty"`
}
