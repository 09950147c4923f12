package control_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// fakeNode is a node with one upstream. It returns failures for certain names.
type fakeNode struct {
	mu    sync.Mutex
	calls []string
}

func (f *fakeNode) record(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, fmt.Sprintf(format, args...))
}

// takeCalls returns and clears the recorded calls.
func (f *fakeNode) takeCalls() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer func() { f.calls = nil }()
	return slices.Clone(f.calls)
}

func (f *fakeNode) AppliedIndex() uint64 { return 7 }

func (f *fakeNode) Status() monitor.Status {
	return monitor.Status{
		Node:    "lb1",
		ID:      "1",
		Version: "0",
		DataDir: "/d",
		Applied: 7,
		Cluster: &monitor.ClusterStatus{Name: "shop", Role: "leader", Leader: &admin.NodeName{ID: "1", Name: "lb1"}, Quorum: true, Voters: 3},
	}
}

func (f *fakeNode) Members() []members.Member {
	return []members.Member{
		{Node: admin.Node{NodeName: admin.NodeName{ID: "1", Name: "lb1"}, Role: "leader", Alive: true, Ready: true, Applied: 7, Self: true}, State: "up"},
	}
}

func (f *fakeNode) Upstreams(name string) []servers.Upstream {
	if name != "" && name != "a/b" {
		return nil
	}
	two := 2
	return []servers.Upstream{
		{
			Name:       "a/b",
			Changeable: true,
			Servers: []servers.Server{{Server: "10.0.0.1:80", ID: "1", Source: "file", Parameters: servers.Parameters{Weight: &two},
				Peers: []servers.Peer{{Addr: "10.0.0.1:80", State: "up"}}}},
		},
	}
}

func (f *fakeNode) RecentChanges() []servers.ServerChangeRecord { return nil }

func (f *fakeNode) Undo(_ context.Context, w admin.WriteOptions, index uint64) (admin.Result, error) {
	return f.do(w, fmt.Sprintf("undo %d", index))
}

func (f *fakeNode) CatchUp(context.Context) error { f.record("catch up"); return nil }

func (f *fakeNode) TryCatchUp(context.Context) bool { return true }

func (f *fakeNode) WriteResult(request string) (admin.Result, bool) {
	return admin.Result{Index: 5, RequestID: request}, strings.HasPrefix(request, "0")
}

func (f *fakeNode) do(w admin.WriteOptions, what string) (admin.Result, error) {
	f.record("%s, timeout %s", what, w.LeaderWaitTimeout)
	switch {
	case w.Actor == "":
		return admin.Result{}, &admin.Error{Code: admin.InternalError, Text: "no actor"}
	case strings.Contains(what, "lonely"):
		return admin.Result{}, &admin.Error{Code: admin.NoQuorum, Text: "no quorum", Unreachable: []admin.NodeName{{ID: "2", Name: "lb2"}}}
	case strings.Contains(what, "misty"):
		return admin.Result{}, &admin.Error{Code: admin.OutcomeUnknown, Text: "unknown", RequestID: w.RequestID}
	case strings.Contains(what, "broken"):
		return admin.Result{}, fmt.Errorf("the disk is gone")
	case strings.Contains(what, "taken"):
		return admin.Result{}, &admin.Error{Code: admin.Conflict, Text: "it is there"}
	}
	return admin.Result{Index: 8}, nil
}

func (f *fakeNode) AddServer(_ context.Context, w admin.WriteOptions, upstream string, s servers.AddServerRequest) (admin.Result, error) {
	return f.do(w, fmt.Sprintf("add to %q: %s %s", upstream, s.Server, s.Args()))
}

func (f *fakeNode) EditServer(_ context.Context, w admin.WriteOptions, upstream, server string, e servers.ServerEdit) (admin.Result, error) {
	order := "-"
	if e.AdminState != nil {
		order = *e.AdminState
	}
	return f.do(w, fmt.Sprintf("edit in %q: %s %s, order %s %q", upstream, server, e.Args(), order, e.Reason))
}

func (f *fakeNode) RemoveServer(_ context.Context, w admin.WriteOptions, upstream, server string) (admin.Result, error) {
	return f.do(w, fmt.Sprintf("remove from %q: %s", upstream, server))
}

func (f *fakeNode) TransferLeadership(context.Context) (admin.Result, error) {
	f.record("transfer")
	return admin.Result{Leader: "lb2"}, nil
}

func (f *fakeNode) ProcessStatus(_ context.Context, node string, order *lifecycle.UpgradeRequest) (lifecycle.ProcessStatus, error) {
	now := lifecycle.ProcessStatus{ProcessInfo: lifecycle.ProcessInfo{Version: "1", PID: 2}}
	if order != nil {
		f.record("upgrade of %s to %q, check %v, has actor: %v", node, order.Binary, order.Check, order.Actor != "")
		now.Upgrading = !order.Check
	}
	return now, nil
}

func (f *fakeNode) Leave(_ context.Context, w admin.WriteOptions) (admin.Result, error) {
	return f.do(w, "leave")
}

func (f *fakeNode) RemoveNode(_ context.Context, w admin.WriteOptions, node string) (admin.Result, error) {
	return f.do(w, "remove node "+node)
}

func (f *fakeNode) Recover(cluster string) error { f.record("recover %s", cluster); return nil }

func (f *fakeNode) RotateKeys(_ context.Context, w admin.WriteOptions, rings []string) (admin.Result, error) {
	o, err := f.do(w, fmt.Sprintf("rotate %s", rings))
	o.Rings = rings
	return o, err
}

// table returns the operations of f.
func (f *fakeNode) table() *admin.Table {
	return controltest.NewTable(f,
		lifecycle.NodeProcessEndpoint.Handle(func(r *admin.Request, _ admin.None) (lifecycle.ProcessStatus, error) {
			return f.ProcessStatus(r.Context(), r.Params["node"], nil)
		}),
		lifecycle.UpgradeNodeEndpoint.Handle(func(r *admin.Request, body lifecycle.UpgradeRequest) (lifecycle.ProcessStatus, error) {
			body.Actor = r.Actor
			return f.ProcessStatus(r.Context(), r.Params["node"], &body)
		}),
	)
}
