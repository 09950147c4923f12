package control

import (
	"context"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/release"
)

// Service is the part of [admin.Service] that the control socket exposes. The methods are documented there.
type Service interface {
	CertificateService

	AppliedIndex() uint64
	CatchUp(ctx context.Context) error
	TryCatchUp(ctx context.Context) bool
	WriteResult(requestID string) (r admin.Result, known bool)

	Status() admin.Status
	Health(ctx context.Context) admin.Health
	Configuration() admin.ConfigIdentity
	Explain(q admin.ExplainRequest) ([]string, error)
	ProcessStatus(ctx context.Context, node string, upgrade *admin.UpgradeRequest) (admin.ProcessStatus, error)
	Activity(ctx context.Context) admin.ClusterActivity
	Requests(ctx context.Context, q admin.TraceQuery) (admin.TraceList, error)

	Upstreams(name string) []admin.Upstream
	ReadUpstream(ctx context.Context, upstream string, read func()) (etag string, index uint64)
	AddServer(ctx context.Context, w admin.WriteOptions, upstream string, s admin.AddServerRequest) (admin.Result, error)
	EditServer(ctx context.Context, w admin.WriteOptions, upstream, server string, e admin.ServerEdit) (admin.Result, error)
	RemoveServer(ctx context.Context, w admin.WriteOptions, upstream, server string) (admin.Result, error)
	RecentChanges(limit int) []admin.ServerChangeRecord
	Undo(ctx context.Context, w admin.WriteOptions, index uint64) (admin.Result, error)
	Overrides() []admin.Override
	ResetOverrides(ctx context.Context, w admin.WriteOptions, upstream, server string) (admin.ResetResult, error)
	Backup(ctx context.Context, allowStale bool) ([]byte, error)
	Restore(ctx context.Context, w admin.WriteOptions, file []byte, force bool) (admin.RestoreResult, error)

	KeyvalService
	PurgeCache(ctx context.Context, q admin.PurgeRequest) (admin.PurgeResult, error)

	Releases(ctx context.Context) ([]release.Status, error)
	StartRelease(ctx context.Context, w admin.WriteOptions, spec release.Spec) (release.Status, error)
	ChangeRelease(ctx context.Context, w admin.WriteOptions, upstream, action string) (release.Status, error)

	Members() []admin.Node
	TransferLeadership(ctx context.Context) (admin.Result, error)
	Leave(ctx context.Context, w admin.WriteOptions) (admin.Result, error)
	RemoveNode(ctx context.Context, w admin.WriteOptions, node string) (admin.Result, error)
	Recover(clusterID string) error
	RotateKeys(ctx context.Context, w admin.WriteOptions, rings []string) (admin.Result, error)
}

// Process controls the process behind a control socket. Its methods block until the command has finished or failed. The
// user argument identifies the caller.
type Process interface {
	// Reload reads the configuration files and activates them.
	Reload(user string) (ReloadResult, error)
	// ReopenLogs reopens the log files.
	ReopenLogs(user string) error
	// Drain directs clients to other nodes, but still serves those that arrive. Undrain ends draining.
	Drain(user string) error
	Undrain(user string) error
	// Upgrade replaces this process with a new binary.
	Upgrade(user string, u admin.UpgradeOptions) (admin.UpgradeResult, error)
	// StopOldProcess stops the old process that this one replaced in an upgrade, if it is still running.
	StopOldProcess(user string, r StopOldProcessRequest) error
}

// ReloadResult is the result of a successful reload.
type ReloadResult struct {
	NotApplied []string `json:"not_applied,omitempty"` // what the reload left unchanged, and how to change it
}

// StopOldProcessRequest selects how the old process stops after an upgrade.
type StopOldProcessRequest struct {
	// Immediate makes the old process close its client connections. Otherwise it finishes serving them, but is no
	// longer available for a rollback.
	Immediate bool `json:"at_once"`
}

// RotateKeysRequest selects the key rings that get a new key. An empty list means the rings that rotate periodically.
type RotateKeysRequest struct {
	Rings []string `json:"rings"`
}

// RecoverRequest asks a node to form a new quorum after too many nodes are permanently lost.
type RecoverRequest struct {
	Cluster string `json:"cluster"` // the cluster's ID, which the caller must supply so that a recovery is not started by accident
}
