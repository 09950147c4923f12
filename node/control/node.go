package control

import (
	"context"
	"fmt"
	"time"
)

// Node is the backend of a control socket. Its methods are safe for concurrent use. Any error other than a *Failure is
// an internal error.
type Node interface {
	// Status returns the status of the node and its cluster, as this node sees it.
	Status() Status
	// Applied returns the log index of the last change that the node has applied.
	Applied() uint64
	// Members returns the nodes of the cluster, sorted by name. A standalone node returns only itself.
	Members() []Member
	// Upstreams returns the upstreams of the active configuration, sorted by name. If name is not empty, it returns
	// only that upstream, if it exists.
	Upstreams(name string) []Upstream
	// ProcessStatus describes the process of the node with the given name or ID. If order is not nil, it first starts
	// or checks that upgrade.
	ProcessStatus(ctx context.Context, node string, order *UpgradeRequest) (ProcessStatus, error)
	// CatchUp waits until the node has applied every write that any node acknowledged before the call.
	CatchUp(ctx context.Context) error
	// TryCatchUp is CatchUp for reads that must also work without a quorum. It gives up early, and reports whether the
	// node has caught up.
	TryCatchUp(ctx context.Context) bool
	// Nodes returns all nodes, each with the details that it reports about itself.
	Nodes(ctx context.Context) []NodeState
	// QueryNode sends a read request to the API of the node with the given name or ID. The path is relative to the API
	// location.
	QueryNode(ctx context.Context, node, path string) (NodeResponse, error)
	// Views returns, for each node that responds, the peers that it does not consider up.
	Views(ctx context.Context) []View
	// ReadUpstream calls read, possibly several times, and returns the entity tag of the upstream's servers as the last
	// call saw them, with the log index of their last change. The tag is the same on all nodes, and empty without a zone.
	ReadUpstream(ctx context.Context, upstream string, read func()) (etag string, index uint64)
	// Changes returns up to limit of the most recent server changes, newest first.
	Changes(limit int) []Change
	// Outcome returns the result of an earlier write, if the node knows it.
	Outcome(request string) (o Outcome, known bool)

	// AddServer adds a server to an upstream.
	AddServer(ctx context.Context, w WriteOptions, upstream string, s NewServer) (Outcome, error)
	// EditServer changes a server, identified by the address in its server line, by its route, or by IDPrefix and its
	// ID.
	EditServer(ctx context.Context, w WriteOptions, upstream, server string, e ServerEdit) (Outcome, error)
	// RemoveServer removes a server from an upstream.
	RemoveServer(ctx context.Context, w WriteOptions, upstream, server string) (Outcome, error)

	// Undo reverts a server change, unless the servers have changed again since.
	Undo(ctx context.Context, w WriteOptions, index uint64) (Outcome, error)

	// Transfer makes another node the leader, and returns its name in the Outcome.
	Transfer(ctx context.Context) (Outcome, error)
	// Leave permanently removes this node from its cluster.
	Leave(ctx context.Context, w WriteOptions) (Outcome, error)
	// RemoveNode permanently removes the node with the given name or ID.
	RemoveNode(ctx context.Context, w WriteOptions, node string) (Outcome, error)
	// Recover makes this node the only voter of the cluster with the given ID. The surviving nodes then rejoin it.
	Recover(cluster string) error
	// Rotate generates a new key for each ring, and lists the rings in the Outcome. An empty list means the rings that
	// rotate periodically.
	Rotate(ctx context.Context, w WriteOptions, rings []string) (Outcome, error)
}

// IDPrefix marks a server reference as an ID. No address starts with it.
const IDPrefix = "#"

// HexID formats a server ID as 16 hexadecimal digits.
func HexID[ID ~uint64](id ID) string { return fmt.Sprintf("%016x", uint64(id)) }

// WriteOptions holds the metadata and preconditions of a write.
type WriteOptions struct {
	RequestID string // idempotency key, 32 hexadecimal digits
	Actor     string // the caller, for the history
	Reason    string // for the history
	// IfMatch lists entity tags from ReadUpstream. If it is not empty, the write applies only if the upstream's tag is
	// one of them.
	IfMatch []string
	// LeaderTimeout is how long to wait for a leader if there is none. A negative value selects the default.
	LeaderTimeout time.Duration
}

// Outcome is the result of a write.
type Outcome struct {
	Index   uint64 `json:"index"`             // log index at which it committed
	Request string `json:"request,omitempty"` // request ID
	// Rings lists the key rings that get a new key.
	Rings []string `json:"rings,omitempty"`
	// Leader is the name of the leader after a transfer, or empty if it is not known yet.
	Leader string `json:"leader,omitempty"`
	// Note is a human-readable caveat about a successful write.
	Note string `json:"note,omitempty"`
}
