// Package controltest gives tests a method for each admin operation that they run on a control socket, and a
// table of fake operations to serve on one.
package controltest

import (
	"context"
	"strconv"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/backup"
	"github.com/weir-lb/weir/node/feature/keyvals"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/purge"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// Client is a client of a control socket.
type Client struct{ control.Client }

// NewClient returns the client of the socket at path.
func NewClient(path string) *Client { return &Client{control.Client{SocketPath: path}} }

// Status runs monitor.StatusEndpoint.
func (c *Client) Status(ctx context.Context) (monitor.Status, error) {
	return monitor.StatusEndpoint.Call(ctx, c, nil)
}

// TrafficCounters runs monitor.ActivityEndpoint.
func (c *Client) TrafficCounters(ctx context.Context) (monitor.ClusterActivity, error) {
	return monitor.ActivityEndpoint.Call(ctx, c, nil)
}

// Health runs monitor.HealthEndpoint.
func (c *Client) Health(ctx context.Context) (monitor.Health, error) {
	return monitor.HealthEndpoint.Call(ctx, c, nil)
}

// Members runs members.ListEndpoint.
func (c *Client) Members(ctx context.Context) ([]members.Member, error) {
	return members.ListEndpoint.Call(ctx, c, nil)
}

// Upstreams runs servers.ListEndpoint.
func (c *Client) Upstreams(ctx context.Context) ([]servers.Upstream, error) {
	return servers.ListEndpoint.Call(ctx, c, nil)
}

// Upstream runs servers.GetEndpoint.
func (c *Client) Upstream(ctx context.Context, name string) (servers.Upstream, error) {
	return servers.GetEndpoint.Call(ctx, c, admin.Params{"upstream": name})
}

// LookupWriteResult runs admin.WriteResultEndpoint.
func (c *Client) LookupWriteResult(ctx context.Context, id string) (admin.Result, error) {
	return admin.WriteResultEndpoint.Call(ctx, c, admin.Params{"request_id": id})
}

// AddServer runs servers.AddEndpoint.
func (c *Client) AddServer(ctx context.Context, upstream string, s servers.AddServerRequest) (admin.Result, error) {
	return servers.AddEndpoint.Send(ctx, c, admin.Params{"upstream": upstream}, s)
}

// EditServer runs servers.EditEndpoint.
func (c *Client) EditServer(ctx context.Context, upstream, server string, e servers.ServerEdit) (admin.Result, error) {
	return servers.EditEndpoint.Send(ctx, c, admin.Params{"upstream": upstream, "server": server}, e)
}

// RemoveServer runs servers.RemoveEndpoint.
func (c *Client) RemoveServer(ctx context.Context, upstream, server string) (admin.Result, error) {
	return servers.RemoveEndpoint.Call(ctx, c, admin.Params{"upstream": upstream, "server": server})
}

// RecentChanges runs servers.ChangesEndpoint.
func (c *Client) RecentChanges(ctx context.Context) ([]servers.ServerChangeRecord, error) {
	return servers.ChangesEndpoint.Call(ctx, c, nil)
}

// Undo runs servers.UndoEndpoint.
func (c *Client) Undo(ctx context.Context, index string) (admin.Result, error) {
	return servers.UndoEndpoint.Call(ctx, c, admin.Params{"index": index})
}

// ResetOverrides runs servers.ResetEndpoint.
func (c *Client) ResetOverrides(ctx context.Context, upstream, server string) (servers.ResetResult, error) {
	return servers.ResetEndpoint.Call(ctx, c, admin.Params{"upstream": upstream, "server": server})
}

// Backup runs backup.SaveEndpoint.
func (c *Client) Backup(ctx context.Context, force bool) (admin.File, error) {
	return backup.SaveEndpoint.Call(ctx, c, admin.Params{"force": strconv.FormatBool(force)})
}

// Restore runs backup.RestoreEndpoint.
func (c *Client) Restore(ctx context.Context, file []byte, force bool) (backup.RestoreResult, error) {
	return backup.RestoreEndpoint.Send(ctx, c, admin.Params{"force": strconv.FormatBool(force)}, file)
}

// TransferLeadership runs members.TransferEndpoint.
func (c *Client) TransferLeadership(ctx context.Context) (admin.Result, error) {
	return members.TransferEndpoint.Call(ctx, c, nil)
}

// Leave runs members.LeaveEndpoint.
func (c *Client) Leave(ctx context.Context) (admin.Result, error) {
	return members.LeaveEndpoint.Call(ctx, c, nil)
}

// RemoveNode runs members.RemoveEndpoint.
func (c *Client) RemoveNode(ctx context.Context, node string) (admin.Result, error) {
	return members.RemoveEndpoint.Call(ctx, c, admin.Params{"node": node})
}

// RecoverQuorum runs members.RecoverEndpoint.
func (c *Client) RecoverQuorum(ctx context.Context, r members.RecoverRequest) (admin.Result, error) {
	return members.RecoverEndpoint.Send(ctx, c, nil, r)
}

// RotateKeys runs members.RotateKeysEndpoint.
func (c *Client) RotateKeys(ctx context.Context, r members.RotateKeysRequest) (admin.Result, error) {
	return members.RotateKeysEndpoint.Send(ctx, c, nil, r)
}

// UpgradeNode runs lifecycle.UpgradeNodeEndpoint.
func (c *Client) UpgradeNode(ctx context.Context, node string, r lifecycle.UpgradeRequest) (lifecycle.ProcessStatus, error) {
	return lifecycle.UpgradeNodeEndpoint.Send(ctx, c, admin.Params{"node": node}, r)
}

// ConfigStatus runs rollout.StatusEndpoint.
func (c *Client) ConfigStatus(ctx context.Context) (rollout.Status, error) {
	return rollout.StatusEndpoint.Call(ctx, c, nil)
}

// ApplyConfig runs rollout.ApplyEndpoint.
func (c *Client) ApplyConfig(ctx context.Context, r *rollout.ApplyRequest) (rollout.Result, error) {
	return rollout.ApplyEndpoint.Send(ctx, c, nil, *r)
}

// AwaitRollout runs rollout.AwaitEndpoint.
func (c *Client) AwaitRollout(ctx context.Context, r *rollout.Rollout) (rollout.Rollout, error) {
	return rollout.AwaitEndpoint.Call(ctx, c, admin.Params{"id": r.ID, "after": string(r.Phase)})
}

// CanaryReleases runs release.ListEndpoint.
func (c *Client) CanaryReleases(ctx context.Context) ([]release.Status, error) {
	return release.ListEndpoint.Call(ctx, c, nil)
}

// EditKeyval runs keyvals.EditEndpoint.
func (c *Client) EditKeyval(ctx context.Context, zone string, e keyvals.Edit) (keyvals.EditResult, error) {
	return keyvals.EditEndpoint.Send(ctx, c, admin.Params{"zone": zone}, e)
}

// PurgeCache runs purge.PurgeEndpoint.
func (c *Client) PurgeCache(ctx context.Context, q purge.Request) (purge.Result, error) {
	return purge.PurgeEndpoint.Send(ctx, c, nil, q)
}
