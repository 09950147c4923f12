package controltest

import (
	"context"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// FakeNode has the operations on upstreams and on the cluster, for tests that need exact responses and failures.
type FakeNode interface {
	admin.State
	Status() monitor.Status
	Members() []members.Member
	Upstreams(name string) []servers.Upstream
	RecentChanges() []servers.ServerChangeRecord
	AddServer(ctx context.Context, w admin.WriteOptions, upstream string, s servers.AddServerRequest) (admin.Result, error)
	EditServer(ctx context.Context, w admin.WriteOptions, upstream, server string, e servers.ServerEdit) (admin.Result, error)
	RemoveServer(ctx context.Context, w admin.WriteOptions, upstream, server string) (admin.Result, error)
	Undo(ctx context.Context, w admin.WriteOptions, index uint64) (admin.Result, error)
	TransferLeadership(ctx context.Context) (admin.Result, error)
	Leave(ctx context.Context, w admin.WriteOptions) (admin.Result, error)
	RemoveNode(ctx context.Context, w admin.WriteOptions, node string) (admin.Result, error)
	Recover(clusterID string) error
	RotateKeys(ctx context.Context, w admin.WriteOptions, rings []string) (admin.Result, error)
}

// NewTable returns the table that serves a fake node, and further routes.
func NewTable(node FakeNode, more ...admin.Route) *admin.Table {
	return admin.NewTable(node, fakeFeature{FakeNode: node, more: more})
}

// Reply returns the route that responds with what response returns.
func Reply[Response any](e admin.Endpoint[admin.None, Response], response func() Response) admin.Route {
	return e.Handle(func(*admin.Request, admin.None) (Response, error) { return response(), nil })
}

type fakeFeature struct {
	admin.BaseFeature
	FakeNode
	more []admin.Route
}

// Routes implements admin.Feature.
func (f fakeFeature) Routes() []admin.Route {
	return append([]admin.Route{
		Reply(monitor.StatusEndpoint, f.Status),
		Reply(members.ListEndpoint, f.Members),
		Reply(servers.ListEndpoint, func() []servers.Upstream { return f.Upstreams("") }),
		Reply(servers.ChangesEndpoint, f.RecentChanges),
		servers.GetEndpoint.Handle(f.handleUpstream),
		servers.AddEndpoint.Handle(func(r *admin.Request, s servers.AddServerRequest) (admin.Result, error) {
			return f.AddServer(r.Context(), r.Write, r.Params["upstream"], s)
		}),
		servers.EditEndpoint.Handle(func(r *admin.Request, e servers.ServerEdit) (admin.Result, error) {
			return f.EditServer(r.Context(), r.Write, r.Params["upstream"], r.Params["server"], e)
		}),
		servers.RemoveEndpoint.Handle(func(r *admin.Request, _ admin.None) (admin.Result, error) {
			return f.RemoveServer(r.Context(), r.Write, r.Params["upstream"], r.Params["server"])
		}),
		servers.UndoEndpoint.Handle(func(r *admin.Request, _ admin.None) (admin.Result, error) {
			index, err := servers.ParseChangeIndex(r.Params["index"])
			if err != nil {
				return admin.Result{}, err
			}
			return f.Undo(r.Context(), r.Write, index)
		}),
		members.TransferEndpoint.Handle(func(r *admin.Request, _ admin.None) (admin.Result, error) { return f.TransferLeadership(r.Context()) }),
		members.LeaveEndpoint.Handle(func(r *admin.Request, _ admin.None) (admin.Result, error) { return f.Leave(r.Context(), r.Write) }),
		members.RemoveEndpoint.Handle(func(r *admin.Request, _ admin.None) (admin.Result, error) {
			return f.RemoveNode(r.Context(), r.Write, r.Params["node"])
		}),
		members.RecoverEndpoint.Handle(func(_ *admin.Request, body members.RecoverRequest) (admin.Result, error) {
			return admin.Result{}, f.Recover(body.Cluster)
		}),
		members.RotateKeysEndpoint.Handle(func(r *admin.Request, body members.RotateKeysRequest) (admin.Result, error) {
			return f.RotateKeys(r.Context(), r.Write, body.Rings)
		}),
	}, f.more...)
}

func (f fakeFeature) handleUpstream(r *admin.Request, _ admin.None) (servers.Upstream, error) {
	name := r.Params["upstream"]
	if list := f.Upstreams(name); len(list) == 1 {
		return list[0], nil
	}
	var known []string
	for _, u := range f.Upstreams("") {
		known = append(known, u.Name)
	}
	return servers.Upstream{}, admin.UnknownUpstreamError(name, known)
}
