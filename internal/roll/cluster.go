package roll

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/idle"
)

// Upstream is an upstream of a running weir. Its methods are not called concurrently.
type Upstream interface {
	// Usage returns the use of one server, or of all if server is empty. rollID may be empty too.
	Usage(ctx context.Context, server, rollID string) (idle.UpstreamUsage, error)
	// SetAdminState changes a server if the upstream still has the entity tag.
	SetAdminState(ctx context.Context, address string, state AdminState, etag string) error
	// Connect makes weir connect to a server.
	Connect(ctx context.Context, address string) (idle.Connection, error)
}

// AdminState is the state that an operator sets for a server.
type AdminState struct {
	State  string // none, up, drain or down
	Reason string
}

// TemporaryError wraps an error of an Upstream that may pass, as during an upgrade, an election or a concurrent change.
type TemporaryError struct{ Err error }

// Error implements error.
func (e *TemporaryError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *TemporaryError) Unwrap() error { return e.Err }

func isTemporary(err error) bool { return errors.As(err, new(*TemporaryError)) }

// pollInterval is the pause between two reads of the usage.
const pollInterval = 250 * time.Millisecond

// The states of a server on a node that matter here.
const (
	stateUp       = "up"
	stateDraining = "draining"
	stateDown     = "down"
)

var errNoServingNode = errors.New("no node that accepts clients responds")

// hasNoNodeViews reports whether an upstream has servers, but no node describes any, as while all nodes start. The lack of views then
// does not mean that a server has left.
func hasNoNodeViews(u *idle.UpstreamUsage) bool {
	isListed := func(s idle.ServerUsage) bool { return !s.Removed }
	hasViews := func(s idle.ServerUsage) bool { return len(s.Nodes) > 0 }
	return slices.ContainsFunc(u.Servers, isListed) && !slices.ContainsFunc(u.Servers, hasViews)
}

// nodesWith returns the nodes on which a server has a state.
func nodesWith(s *idle.ServerUsage, state string) []string {
	return s.NodesWhere(func(v idle.NodeView) bool { return v.State == state })
}

// nodesWithout returns the nodes on which a server has another state.
func nodesWithout(s *idle.ServerUsage, state string) []string {
	return s.NodesWhere(func(v idle.NodeView) bool { return v.State != state })
}

// onNodes returns the end of a sentence that names some of a server's nodes, or "" if it has only one.
func onNodes(s *idle.ServerUsage, names ...string) string {
	if len(s.Nodes) == 1 {
		return ""
	}
	return " on " + strings.Join(names, ", ")
}
