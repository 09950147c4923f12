package control

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// fakeNode is a Node with one upstream. It returns failures for certain names.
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

func (f *fakeNode) Applied() uint64 { return 7 }

func (f *fakeNode) Status() Status {
	return Status{Node: "lb1", ID: "1", Version: "0", Data: "/d", Applied: 7, Cluster: &ClusterStatus{Name: "shop", Part: "leader", Leader: &NodeName{ID: "1", Name: "lb1"}, Quorum: true, Voters: 3}}
}

func (f *fakeNode) Members() []Member {
	return []Member{{NodeName: NodeName{ID: "1", Name: "lb1"}, Part: "leader", Alive: true, Ready: true, Applied: 7, Self: true}}
}

func (f *fakeNode) Upstreams(name string) []Upstream {
	if name != "" && name != "a/b" {
		return nil
	}
	two := 2
	return []Upstream{{Name: "a/b", Changeable: true, Servers: []Server{{Server: "10.0.0.1:80", ID: "1", Source: "file", Parameters: Parameters{Weight: &two},
		Peers: []Peer{{Addr: "10.0.0.1:80", State: "up"}}}}}}
}

func (f *fakeNode) Nodes(context.Context) []NodeState { return nil }
func (f *fakeNode) QueryNode(context.Context, string, string) (t NodeResponse, err error) {
	return t, nil
}
func (f *fakeNode) Views(context.Context) []View { return nil }
func (f *fakeNode) Changes(int) []Change         { return nil }

func (f *fakeNode) Undo(_ context.Context, w WriteOptions, index uint64) (Outcome, error) {
	return f.do(w, fmt.Sprintf("undo %d", index))
}

func (f *fakeNode) CatchUp(context.Context) error { f.record("catch up"); return nil }

func (f *fakeNode) TryCatchUp(context.Context) bool { return true }

func (f *fakeNode) ReadUpstream(_ context.Context, _ string, read func()) (string, uint64) {
	read()
	return "", 0
}

func (f *fakeNode) Outcome(request string) (Outcome, bool) {
	return Outcome{Index: 5, Request: request}, strings.HasPrefix(request, "0")
}

func (f *fakeNode) do(w WriteOptions, what string) (Outcome, error) {
	f.record("%s, patience %s", what, w.LeaderTimeout)
	switch {
	case w.Actor == "":
		return Outcome{}, &Failure{Code: InternalError, Text: "nobody asked"}
	case strings.Contains(what, "lonely"):
		return Outcome{}, &Failure{Code: NoQuorum, Text: "no quorum", Missing: []NodeName{{ID: "2", Name: "lb2"}}}
	case strings.Contains(what, "misty"):
		return Outcome{}, &Failure{Code: OutcomeUnknown, Text: "unknown", Request: w.RequestID}
	case strings.Contains(what, "broken"):
		return Outcome{}, fmt.Errorf("the disk is gone")
	case strings.Contains(what, "taken"):
		return Outcome{}, &Failure{Code: Conflict, Text: "it is there"}
	}
	return Outcome{Index: 8}, nil
}

func (f *fakeNode) AddServer(_ context.Context, w WriteOptions, upstream string, s NewServer) (Outcome, error) {
	return f.do(w, fmt.Sprintf("add to %q: %s %s", upstream, s.Server, s.Args()))
}

func (f *fakeNode) EditServer(_ context.Context, w WriteOptions, upstream, server string, e ServerEdit) (Outcome, error) {
	order := "-"
	if e.Order != nil {
		order = *e.Order
	}
	return f.do(w, fmt.Sprintf("edit in %q: %s %s, order %s %q", upstream, server, e.Args(), order, e.Why))
}

func (f *fakeNode) RemoveServer(_ context.Context, w WriteOptions, upstream, server string) (Outcome, error) {
	return f.do(w, fmt.Sprintf("remove from %q: %s", upstream, server))
}

func (f *fakeNode) Transfer(context.Context) (Outcome, error) {
	f.record("transfer")
	return Outcome{Leader: "lb2"}, nil
}

func (f *fakeNode) ProcessStatus(_ context.Context, node string, order *UpgradeRequest) (ProcessStatus, error) {
	now := ProcessStatus{Program: Program{Version: "1", PID: 2}}
	if order != nil {
		f.record("upgrade of %s to %q, check %v, asked by somebody: %v", node, order.Binary, order.Check, order.Actor != "")
		now.Upgrading = !order.Check
	}
	return now, nil
}

func (f *fakeNode) Leave(_ context.Context, w WriteOptions) (Outcome, error) { return f.do(w, "leave") }

func (f *fakeNode) RemoveNode(_ context.Context, w WriteOptions, node string) (Outcome, error) {
	return f.do(w, "remove node "+node)
}

func (f *fakeNode) Recover(cluster string) error { f.record("recover %s", cluster); return nil }

func (f *fakeNode) Rotate(_ context.Context, w WriteOptions, rings []string) (Outcome, error) {
	o, err := f.do(w, fmt.Sprintf("rotate %s", rings))
	o.Rings = rings
	return o, err
}
