package control

import (
	"context"
	"fmt"
	"time"
)

// Node is what stands behind a control socket. Its methods may be called by
// many goroutines. Their errors are *Failure, or tell of a fault of the node.
type Node interface {
	// Status returns how the node and its cluster fare, as seen from here.
	Status() Status
	// Applied returns the index of the last change that is in force on the node.
	Applied() uint64
	// Members returns the nodes of the cluster, sorted by name. A node without
	// a cluster is the only one.
	Members() []Member
	// Upstreams returns those of the configuration in force, sorted by name; with
	// a name only that one, if there is one.
	Upstreams(name string) []Upstream
	// Running returns the process of a node, named by name or id. With an order it first begins that, or sees whether it could.
	Running(ctx context.Context, node string, order *UpgradeOrder) (Running, error)
	// CatchUp waits until the node has applied all that was acknowledged
	// anywhere before the call.
	CatchUp(ctx context.Context) error
	// TryCatchUp is CatchUp for reads that must answer without a quorum too. It gives up early, and reports whether
	// the node has caught up.
	TryCatchUp(ctx context.Context) bool
	// Nodes returns the nodes with what each says of itself.
	Nodes(ctx context.Context) []NodeState
	// Ask has a node, named by name or id, answer a request to read something of its API, at a path behind that of the location.
	Ask(ctx context.Context, node, path string) (Told, error)
	// Views returns what each node that answers sees of servers that are not up.
	Views(ctx context.Context) []View
	// ReadUpstream calls read, possibly several times, and returns the entity tag of the upstream's servers as the last
	// call saw them, with the log index of their last change. The tag is the same on all nodes, and empty without a zone.
	ReadUpstream(ctx context.Context, upstream string, read func()) (etag string, index uint64)
	// Changes returns the last changes of servers, the newest first, at most limit.
	Changes(limit int) []Change
	// Outcome returns what came of an earlier write, if the node knows.
	Outcome(request string) (o Outcome, known bool)

	// AddServer adds a server to an upstream.
	AddServer(ctx context.Context, w Write, upstream string, s NewServer) (Outcome, error)
	// EditServer changes a server, which is named as in its line, by its route, or by its id behind ByID.
	EditServer(ctx context.Context, w Write, upstream, server string, e ServerEdit) (Outcome, error)
	// RemoveServer takes a server out.
	RemoveServer(ctx context.Context, w Write, upstream, server string) (Outcome, error)

	// Undo takes back a change of servers, unless something has changed them since.
	Undo(ctx context.Context, w Write, index uint64) (Outcome, error)

	// Transfer has another node lead. The Outcome names it.
	Transfer(ctx context.Context) (Outcome, error)
	// Leave takes this node out of its cluster for good.
	Leave(ctx context.Context, w Write) (Outcome, error)
	// RemoveNode shuts a node out for good, named by name or id.
	RemoveNode(ctx context.Context, w Write, node string) (Outcome, error)
	// Recover makes a quorum anew of this node alone, in the cluster of an id;
	// the others that are left join it again.
	Recover(cluster string) error
	// Rotate makes a new key for each of the rings; none stands for those that
	// are changed from time to time anyway. The Outcome names them.
	Rotate(ctx context.Context, w Write, rings []string) (Outcome, error)
}

// ByID stands before an id where a server is named by it: no address begins like this.
const ByID = "#"

// HexID is how a server's id is written.
func HexID[ID ~uint64](id ID) string { return fmt.Sprintf("%016x", uint64(id)) }

// Write says how a change is asked for.
type Write struct {
	Request string // 32 hexadecimal digits: what has it is done at most once
	Actor   string // who asks, for the record
	Why     string // the reason, likewise
	// If are entity tags of the upstream, as ReadUpstream returns them: with another one nothing is changed. None: whatever it is.
	If []string
	// Patience is how long to wait for a leader where there is none; negative:
	// as long as is usual.
	Patience time.Duration
}

// Outcome is what came of a change.
type Outcome struct {
	Index   uint64 `json:"index"`             // where in the log it was decided
	Request string `json:"request,omitempty"` // under which it was asked for
	// Rings are the key rings that get a new key.
	Rings []string `json:"rings,omitempty"`
	// Leader is the name of the node that leads after a transfer; empty: it is
	// not known yet.
	Leader string `json:"leader,omitempty"`
	// Note says, in words, what is not as usual though it is done.
	Note string `json:"note,omitempty"`
}
