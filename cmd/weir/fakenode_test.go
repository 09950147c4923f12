package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/control"
)

// fakeNode is a node in a cluster of three. The upstream name in a request selects the outcome of a change.
type fakeNode struct {
	control.Node // nil: the commands call only the methods defined below

	standalone  bool
	raftStopped bool
	healthy     bool
}

func (fakeNode) Applied() uint64 { return 0 }

func (o fakeNode) Status() control.Status {
	s := control.Status{ID: strings.Repeat("1", 32), Version: "0.1", Data: "/var/lib/weir", Applied: 42, Rings: []control.RingStatus{
		{Ring: "sticky", Keys: []control.KeyStatus{{ID: 1, State: "retiring"}, {ID: 2, State: "active"}}}}}
	at := time.Unix(0, 0)
	s.Traffic = control.TrafficStatus{Accepted: 9, Active: 4, Idle: 3, Requests: 1000, Busy: 1}
	s.Certificates = []control.CertificateStatus{{File: "/etc/weir/shop.pem", Names: []string{"shop.example"}, From: at, Until: at.AddDate(5000, 0, 0)}}
	if o.standalone {
		return s
	}
	s.Certificates = append(s.Certificates, control.CertificateStatus{File: "old.pem", Names: []string{"a", "b", "c", "d"}, From: at, Until: at})
	s.Node = "lb1"
	s.Checks = &control.CheckStatus{Peers: 5, Here: 3, Unhealthy: 1, Probes: 120, Fails: 7}
	s.Cluster = &control.ClusterStatus{
		Sessions: &control.SessionStatus{Kept: 900, Room: 11000, Evicted: 1, Sent: 1800, Waiting: 3, Lost: 4, Asked: 20, Found: 18, Unasked: 2},
		Gossip:   control.GossipStatus{Strangers: 5, Outside: 9, Malformed: 4, Oversized: 3, Unknown: 2, Replayed: 1, Dropped: 6, Full: 1, TCPOnly: 8},
		Name:     "shop", ID: strings.Repeat("c", 32), Part: "follower", Leader: &control.NodeName{ID: strings.Repeat("2", 32), Name: "lb2"},
		Quorum: true, Voters: 3, Missing: []control.NodeName{{ID: strings.Repeat("3", 32), Name: "lb3"}},
		Addresses: []control.VirtualIP{
			{Address: "10.0.0.9", Nodes: []control.NodeName{{ID: strings.Repeat("2", 32), Name: "lb2"}}}, {Address: "10.0.0.10"},
		},
		Straying:  []string{"lb2: another cluster secret"},
		Differing: []string{"lb2: upstream app"}, Older: []control.NodeName{{ID: strings.Repeat("3", 32), Name: "lb3"}},
	}
	if o.raftStopped {
		s.Cluster.Leader, s.Cluster.Quorum, s.Stopped = nil, false, "the disk is almost full: 4 MiB are left"
		s.Closed, s.Cluster.Awaits = "refused by the cluster", "2 more nodes, as \"expect 3\" says"
	}
	return s
}

func (o fakeNode) Members() []control.Member {
	return []control.Member{
		{NodeName: control.NodeName{ID: strings.Repeat("1", 32), Name: "lb1"}, Addr: "10.0.0.1:7946", Part: "voter", Alive: true, Ready: true, Applied: 42, Self: true},
		{NodeName: control.NodeName{ID: strings.Repeat("2", 32), Name: "lb2"}, Addr: "10.0.0.2:7946", Part: "leader", Alive: true, Draining: true, Applied: 42, Trouble: "another cluster secret", Addresses: []string{"10.0.0.9"}},
		{NodeName: control.NodeName{ID: strings.Repeat("3", 32), Name: "lb3"}, Part: "voter", Applied: 7},
	}
}

func (o fakeNode) Upstreams(name string) []control.Upstream {
	two, on := 2, true
	at := time.Unix(0, 0)
	list := []control.Upstream{
		{Name: "app", Changeable: true, Servers: []control.Server{
			{Server: "10.0.1.1:80", ID: "0000000000000001", Source: "file", Parameters: control.Parameters{Weight: &two, Backup: &on},
				Peers: []control.Peer{{Addr: "10.0.1.1:80", State: "up", Active: 1, Requests: 1000, Fails: 2}}},
			{Server: "app.example:80", ID: "0000000000000002", Source: "added", Order: &control.AdminState{Kind: "drain", Who: "root on lb2", Why: "new disk", Since: at},
				Peers: []control.Peer{{Addr: "10.0.1.2:80", State: "draining"}, {Addr: "10.0.1.3:80", State: "down", Order: &control.AdminState{Kind: "down", Since: at}},
					{Addr: "10.0.1.4:80", State: "unhealthy", HeldSeconds: 4, Why: "the answer has status 503"}}},
			{Server: "new.example:80", ID: "0000000000000003", Source: "added"},
		}},
		{Name: "fixed", Servers: []control.Server{}},
	}
	if o.healthy {
		list[0].Servers = list[0].Servers[:1]
	}
	return slices.DeleteFunc(list, func(u control.Upstream) bool { return name != "" && u.Name != name })
}

func (o fakeNode) Changes(int) []control.Change {
	two, three, on := 2, 3, true
	at := time.Unix(0, 0)
	return []control.Change{
		{Index: 45, Time: at, Actor: "root", Node: "lb1", Action: "undo", Upstream: "app", Server: "10.0.1.1:80", Undoes: 44,
			Before: &control.ChangedServer{Server: "10.0.1.1:80", Parameters: control.Parameters{Weight: &three, Backup: &on}, Order: "drain"}, After: &control.ChangedServer{Server: "10.0.1.1:80"}},
		{Index: 44, Time: at, Actor: "root", Node: "lb2", Action: "edit", Upstream: "app", Server: "10.0.1.1:80", Reason: "new disk",
			Before: &control.ChangedServer{Server: "10.0.1.1:80", Parameters: control.Parameters{Weight: &two}}, After: &control.ChangedServer{Server: "10.0.1.1:80", Parameters: control.Parameters{Weight: &three}}},
		{Index: 43, Time: at, Actor: "api: 10.0.0.9", Action: "add", Upstream: "app", Server: "10.0.1.9:80", After: &control.ChangedServer{Server: "10.0.1.9:80", Parameters: control.Parameters{Backup: &on}}, CanUndo: true},
		{Index: 42, Time: at, Actor: "root", Action: "remove", Upstream: "other", Server: "10.0.1.8:80", Before: &control.ChangedServer{Server: "10.0.1.8:80", Parameters: control.Parameters{Weight: &two}}},
	}
}

func (o fakeNode) Undo(_ context.Context, w control.WriteOptions, index uint64) (control.Outcome, error) {
	if index == 43 {
		return o.outcomeFor(w, "app")
	}
	return control.Outcome{}, &control.Failure{Code: control.ChangeNotFound, Text: fmt.Sprintf("there is no change %d among the last ones, %s", index, w.Reason)}
}

func (o fakeNode) CatchUp(context.Context) error { return nil }

func (o fakeNode) TryCatchUp(context.Context) bool { return true }

func (o fakeNode) ReadUpstream(_ context.Context, _ string, read func()) (string, uint64) {
	read()
	return "", 0
}

func (o fakeNode) Outcome(string) (control.Outcome, bool) { return control.Outcome{}, false }

func (o fakeNode) outcomeFor(w control.WriteOptions, upstream string) (control.Outcome, error) {
	switch upstream {
	case "app":
		if o.raftStopped {
			return control.Outcome{Index: 43, Note: "this node does not apply it yet, since it takes no part in Raft: the disk is almost full"}, nil
		}
		return control.Outcome{Index: 43}, nil
	case "lonely":
		return control.Outcome{}, &control.Failure{Code: control.NoQuorum, Text: "no quorum: 2 of 3 voters cannot be reached (lb2, lb3); the change was not accepted"}
	case "misty":
		return control.Outcome{}, &control.Failure{Code: control.OutcomeUnknown, Text: fmt.Sprintf("outcome of request %s is unknown", w.RequestID), Request: w.RequestID}
	}
	return control.Outcome{}, control.MissingUpstream(upstream, []string{"app", "fixed"})
}

func (o fakeNode) AddServer(_ context.Context, w control.WriteOptions, upstream string, _ control.NewServer) (control.Outcome, error) {
	return o.outcomeFor(w, upstream)
}

func (o fakeNode) EditServer(_ context.Context, w control.WriteOptions, upstream, _ string, _ control.ServerEdit) (control.Outcome, error) {
	return o.outcomeFor(w, upstream)
}

func (o fakeNode) RemoveServer(_ context.Context, w control.WriteOptions, upstream, _ string) (control.Outcome, error) {
	return o.outcomeFor(w, upstream)
}

func (o fakeNode) cluster() (control.Outcome, error) {
	if o.standalone {
		return control.Outcome{}, &control.Failure{Code: control.NoCluster, Text: `there is no cluster: the configuration has no "cluster" block`}
	}
	return control.Outcome{Index: 44}, nil
}

func (o fakeNode) Transfer(context.Context) (control.Outcome, error) {
	_, err := o.cluster()
	return control.Outcome{Leader: "lb2"}, err
}

func (o fakeNode) Leave(context.Context, control.WriteOptions) (control.Outcome, error) {
	return o.cluster()
}

func (o fakeNode) RemoveNode(context.Context, control.WriteOptions, string) (control.Outcome, error) {
	return o.cluster()
}

func (o fakeNode) Recover(cluster string) error {
	if cluster != strings.Repeat("c", 32) {
		return &control.Failure{Code: control.Conflict, Text: "this is another cluster"}
	}
	_, err := o.cluster()
	return err
}

func (o fakeNode) Rotate(_ context.Context, _ control.WriteOptions, rings []string) (control.Outcome, error) {
	if len(rings) == 0 {
		rings = []string{"sticky", "ticket"}
	}
	return control.Outcome{Index: 44, Rings: rings}, nil
}
