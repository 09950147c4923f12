package admin

import (
	"context"
	"encoding/json"
	"io"
	"time"
)

// HandoverSource is a Feature with state in memory that outlasts an upgrade.
type HandoverSource interface {
	Handover() Handover
}

// HandoverKind is the number of the messages that carry a feature's state. It is part of the format, and is never reused.
type HandoverKind uint32

// The kinds below FirstHandoverKind belong to package upgrade, except these two. Every other feature chooses a free one from there on.
const (
	HistoryHandoverKind HandoverKind = 19
	AuditHandoverKind   HandoverKind = 22
	FirstHandoverKind   HandoverKind = 1000
)

// IsValid reports whether a feature may use k.
func (k HandoverKind) IsValid() bool {
	return k >= FirstHandoverKind || k == HistoryHandoverKind || k == AuditHandoverKind
}

// Handover passes a feature's state from the old process of an upgrade to the new one. Either may be the newer version. One that lacks
// the kind sends nothing and ignores what it receives, so the feature must be able to start without its state.
type Handover struct {
	Kind HandoverKind
	// Save runs in the old process, after its PrimaryOnly controllers have stopped. It must leave the state intact for a rollback. An
	// error fails the upgrade.
	Save func(io.Writer) error
	// Load runs in the new process before the cluster is open, if Save has written something. An error is logged, and should say
	// what is lost.
	Load func(state []byte) error
	// Committed, if not nil, runs in the new process once the upgrade can no longer be rolled back.
	Committed func()
}

// Primary reaches the process that holds the node's data directory and cluster state. After an upgrade, each old process that still has
// clients is a replica of it. A call may arrive twice, and fails if the primary's version lacks its path.
type Primary interface {
	// IsReplica reports whether another process is the primary.
	IsReplica() bool
	// CallPrimary makes a ReplicaCall. It fails at once unless this process is connected to a primary.
	CallPrimary(ctx context.Context, path string, request, response any) error
	// NotifyPrimary makes a ReplicaCall if this process is a replica, and ignores the result. During a handover the call waits for the
	// next primary; it continues in the background after maxWait.
	NotifyPrimary(path string, request any, maxWait time.Duration) (isReplica bool)
}

// ReplicaServer is a Feature that serves calls from the old processes of its node; see Primary.
type ReplicaServer interface {
	ReplicaCalls() []ReplicaCall
}

// ReplicaCall is a call that the primary serves. Its path and its JSON bodies are part of the format.
type ReplicaCall struct {
	Path string // such as "/audit"
	// Serve returns an error for a malformed request, which drops the connection. An expected failure belongs in the response.
	Serve func(ctx context.Context, request json.RawMessage) (response any, err error)
}

// NewReplicaCall returns a ReplicaCall that decodes the request for serve.
func NewReplicaCall[Request, Response any](path string, serve func(context.Context, Request) (Response, error)) ReplicaCall {
	decodeAndServe := func(ctx context.Context, body json.RawMessage) (any, error) {
		var request Request
		if err := json.Unmarshal(body, &request); err != nil {
			return nil, err
		}
		return serve(ctx, request)
	}
	return ReplicaCall{Path: path, Serve: decodeAndServe}
}
