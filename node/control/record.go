package control

import (
	"encoding/json"
	"time"
)

// Alone is what a node is called that has no cluster to name it.
const Alone = "weir"

// NodeState is a node as it is now.
type NodeState struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Address string `json:"address,omitempty"` // of its gossip
	State   string `json:"state"`             // up, starting, draining, unreachable, left
	// Since is from when on it has been alive, or has not.
	Since time.Time `json:"since,omitzero"`
	Role  string    `json:"role"` // leader, voter, learner, none, alone
	Self  bool      `json:"self"` // the node that is asked
	// Differs says in what its configuration is another one than that of the node that is asked.
	Differs string `json:"differs,omitempty"`
	NodeFacts
}

// NodeFacts are what only a node itself knows; zero of one that does not say it.
type NodeFacts struct {
	Version string `json:"version"`
	Term    uint64 `json:"term"`
	Index   uint64 `json:"index"`   // of the last entry in its Raft log
	Applied uint64 `json:"applied"` // of the last change that is in force there
	Uptime  int64  `json:"uptime_ms"`
	// Configuration is a hash: nodes with the same one balance alike.
	Configuration string    `json:"configuration"`
	Loaded        time.Time `json:"configuration_since,omitzero"`
}

// Told is what a node says for another one to pass it on.
type Told struct {
	Status int             `json:"status"`
	Body   json.RawMessage `json:"body"`
}

// View is what a node sees of servers.
type View struct {
	Node string
	// Down are the addresses that are not up, by their ids.
	Down map[string]PeerView
}

// PeerView is an address as one node sees it.
type PeerView struct {
	State  string    `json:"state"`
	Reason string    `json:"reason,omitempty"`
	Since  time.Time `json:"since,omitzero"`
}

// Change is a change of a server that was agreed on.
type Change struct {
	Index    uint64         `json:"index"`
	Time     time.Time      `json:"time"`
	Actor    string         `json:"actor"`
	Node     string         `json:"node,omitempty"` // through which it was made
	Action   string         `json:"action"`         // add, edit, remove, reset, restore, undo
	Protocol string         `json:"protocol"`       // http, stream
	Upstream string         `json:"upstream"`
	Server   string         `json:"server"`
	Before   *ChangedServer `json:"before"` // nil: it was not there
	After    *ChangedServer `json:"after"`  // nil: it is gone
	Reason   string         `json:"reason,omitempty"`
	Undoes   uint64         `json:"undoes,omitempty"` // index of the change that it took back
	CanUndo  bool           `json:"can_undo"`
}

// ChangedServer is a server before or after a change: what is not said of it is as in a line with nothing but the address.
type ChangedServer struct {
	Server string `json:"server"`
	Parameters
	Order string `json:"order,omitempty"`
}
