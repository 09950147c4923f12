package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/lb/idle"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/rolls"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// fakeNode is a node in a cluster of three. The upstream name in a request selects the outcome of a change.
type fakeNode struct {
	standalone  bool
	raftStopped bool
	healthy     bool
}

func (fakeNode) AppliedIndex() uint64 { return 0 }

func (o fakeNode) Status() monitor.Status {
	s := monitor.Status{ID: strings.Repeat("1", 32), Version: "0.1", DataDir: "/var/lib/weir", Applied: 42, KeyRings: []members.KeyRing{
		{Name: "sticky", Keys: []members.KeyInfo{{ID: 1, State: "retiring"}, {ID: 2, State: "active"}}}}}
	at := time.Unix(0, 0)
	s.Traffic = monitor.TrafficStatus{Accepted: 9, Active: 4, Idle: 3, Requests: 1000, InFlight: 1}
	s.Certificates = []certs.Info{{File: "/etc/weir/shop.pem", Names: []string{"shop.example"}, NotBefore: at, NotAfter: at.AddDate(5000, 0, 0)}}
	s.Upstreams = &servers.Counts{Total: 2, Servers: 4, ServersUp: 1}
	if o.healthy {
		s.Upstreams.Servers = 1
	}
	if o.standalone {
		return s
	}
	s.Certificates = append(s.Certificates, certs.Info{File: "old.pem", Names: []string{"a", "b", "c", "d"}, NotBefore: at, NotAfter: at})
	s.Node = "lb1"
	s.Checks = &monitor.HealthCheckSummary{Peers: 5, ProbedHere: 3, Unhealthy: 1, Probes: 120, Fails: 7}
	s.Cluster = &monitor.ClusterStatus{
		Sessions: &monitor.StickySessionStats{
			Stored:         900,
			Capacity:       11000,
			Evicted:        1,
			UpdatesSent:    1800,
			UpdatesPending: 3,
			UpdatesDropped: 4,
			Lookups:        20,
			LookupHits:     18,
			LookupsSkipped: 2,
		},
		Gossip: monitor.GossipErrorCounts{
			Unauthenticated: 5,
			Disallowed:      9,
			Malformed:       4,
			Oversized:       3,
			UnknownSender:   2,
			Replayed:        1,
			Dropped:         6,
			OverCapacity:    1,
			TCPOnly:         8,
		},
		Name: "shop", ID: strings.Repeat("c", 32), Role: "follower", Leader: &admin.NodeName{ID: strings.Repeat("2", 32), Name: "lb2"},
		Quorum: true, Voters: 3, Unreachable: []admin.NodeName{{ID: strings.Repeat("3", 32), Name: "lb3"}},
		VirtualIPs: []failover.VirtualIP{
			{Address: "10.0.0.9", Nodes: []admin.NodeName{{ID: strings.Repeat("2", 32), Name: "lb2"}}}, {Address: "10.0.0.10"},
		},
		OutOfSync:   []string{"lb2: another cluster secret"},
		ConfigDiffs: []string{"lb2: upstream app"}, Outdated: []admin.NodeName{{ID: strings.Repeat("3", 32), Name: "lb3"}},
	}
	if o.raftStopped {
		s.Cluster.Leader = nil
		s.Cluster.Quorum = false
		s.RaftStopped = "the disk is almost full: 4 MiB are left"
		s.PortsClosed = "refused by the cluster"
		s.Cluster.WaitingFor = "cluster not formed: found 1 of 3 nodes, waiting for 2 more"
	}
	return s
}

func (o fakeNode) Health() monitor.Health {
	h := monitor.Health{Coverage: admin.Coverage{Nodes: []string{"lb1"}, Missing: []admin.MissingNode{}}}
	if o.healthy {
		h.Healthy = true
		h.Severity = admin.OK
		return h
	}
	h.Severity = admin.Critical
	h.Problems = []admin.Problem{
		{
			Severity:  admin.Critical,
			Component: "certificate",
			Since:     time.Unix(0, 0).UTC(),
			Text:      "old.pem (a, b, c) has expired",
			Action:    "replace the certificate",
		},
		{Severity: admin.Warning, Component: "cluster", Text: "node lb3 is unreachable", Cause: "no response", Action: "start weir"},
		{Severity: admin.Warning, Component: "cluster", Text: "node lb4 is unreachable", Cause: "no response", Action: "start weir"},
	}
	h.Notices = []admin.Problem{{Severity: admin.Notice, Component: "upstream", Text: "app: 10.0.1.2:80 is draining"}}
	return h
}

func (o fakeNode) Members() []members.Member {
	return []members.Member{
		{
			Node: admin.Node{
				NodeName: admin.NodeName{ID: strings.Repeat("1", 32), Name: "lb1"},
				Addr:     "10.0.0.1:7946",
				Role:     "voter",
				Alive:    true,
				Ready:    true,
				Applied:  42,
				Self:     true,
			},
		},
		{
			Node: admin.Node{
				NodeName:   admin.NodeName{ID: strings.Repeat("2", 32), Name: "lb2"},
				Addr:       "10.0.0.2:7946",
				Role:       "leader",
				Alive:      true,
				Draining:   true,
				Applied:    42,
				Problem:    "another cluster secret",
				VirtualIPs: []string{"10.0.0.9"},
			},
		},
		{Node: admin.Node{NodeName: admin.NodeName{ID: strings.Repeat("3", 32), Name: "lb3"}, Role: "voter", Applied: 7}},
	}
}

func (o fakeNode) Upstreams(name string) []servers.Upstream {
	two := 2
	on := true
	at := time.Unix(0, 0)
	list := []servers.Upstream{
		{Name: "app", Changeable: true, Servers: []servers.Server{
			{Server: "10.0.1.1:80", ID: "0000000000000001", Source: "file", Parameters: servers.Parameters{Weight: &two, Backup: &on},
				Peers: []servers.Peer{{Addr: "10.0.1.1:80", State: "up", Active: 1, Requests: 1000, Fails: 2}}},
			{
				Server:     "app.example:80",
				ID:         "0000000000000002",
				Source:     "added",
				AdminState: &servers.AdminStateInfo{State: "drain", Actor: "root on lb2", Reason: "new disk", Since: at},
				Peers: []servers.Peer{
					{Addr: "10.0.1.2:80", State: "draining"},
					{Addr: "10.0.1.3:80", State: "down", AdminState: &servers.AdminStateInfo{State: "down", Since: at}},
					{Addr: "10.0.1.4:80", State: "unhealthy", HoldDownSeconds: 4, Reason: "the answer has status 503"},
				},
			},
			{Server: "new.example:80", ID: "0000000000000003", Source: "added"},
		}},
		{Name: "fixed", Servers: []servers.Server{}},
	}
	if o.healthy {
		list[0].Servers = list[0].Servers[:1]
	}
	return slices.DeleteFunc(list, func(u servers.Upstream) bool { return name != "" && u.Name != name })
}

func (o fakeNode) RecentChanges() []servers.ServerChangeRecord {
	two := 2
	three := 3
	on := true
	at := time.Unix(0, 0)
	return []servers.ServerChangeRecord{
		{
			Index:    45,
			Time:     at,
			Actor:    "root",
			Node:     "lb1",
			Action:   "undo",
			Upstream: "app",
			Server:   "10.0.1.1:80",
			Undoes:   44,
			Before: &servers.ServerSnapshot{
				Server:     "10.0.1.1:80",
				Parameters: servers.Parameters{Weight: &three, Backup: &on},
				AdminState: "drain",
			},
			After: &servers.ServerSnapshot{Server: "10.0.1.1:80"},
		},
		{
			Index:    44,
			Time:     at,
			Actor:    "root",
			Node:     "lb2",
			Action:   "edit",
			Upstream: "app",
			Server:   "10.0.1.1:80",
			Reason:   "new disk",
			Before:   &servers.ServerSnapshot{Server: "10.0.1.1:80", Parameters: servers.Parameters{Weight: &two}},
			After:    &servers.ServerSnapshot{Server: "10.0.1.1:80", Parameters: servers.Parameters{Weight: &three}},
		},
		{
			Index:    43,
			Time:     at,
			Actor:    "api: 10.0.0.9",
			Action:   "add",
			Upstream: "app",
			Server:   "10.0.1.9:80",
			After:    &servers.ServerSnapshot{Server: "10.0.1.9:80", Parameters: servers.Parameters{Backup: &on}},
			CanUndo:  true,
		},
		{
			Index:    42,
			Time:     at,
			Actor:    "root",
			Action:   "remove",
			Upstream: "other",
			Server:   "10.0.1.8:80",
			Before:   &servers.ServerSnapshot{Server: "10.0.1.8:80", Parameters: servers.Parameters{Weight: &two}},
		},
	}
}

func (o fakeNode) Undo(_ context.Context, w admin.WriteOptions, index uint64) (admin.Result, error) {
	if index == 43 {
		return o.outcomeFor(w, "app")
	}
	return admin.Result{}, &admin.Error{Code: admin.ChangeNotFound, Text: fmt.Sprintf("there is no change %d among the last ones, %s", index, w.Reason)}
}

func (o fakeNode) CatchUp(context.Context) error { return nil }

func (o fakeNode) TryCatchUp(context.Context) bool { return true }

func (o fakeNode) WriteResult(string) (admin.Result, bool) { return admin.Result{}, false }

func (o fakeNode) outcomeFor(w admin.WriteOptions, upstream string) (admin.Result, error) {
	switch upstream {
	case "app":
		if o.raftStopped {
			return admin.Result{Index: 43, Note: "this node does not apply it yet, since it takes no part in Raft: the disk is almost full"}, nil
		}
		return admin.Result{Index: 43}, nil
	case "lonely":
		return admin.Result{}, &admin.Error{Code: admin.NoQuorum, Text: "no quorum: 2 of 3 voters cannot be reached (lb2, lb3); the change was not accepted"}
	case "misty":
		return admin.Result{}, &admin.Error{
			Code:      admin.OutcomeUnknown,
			Text:      fmt.Sprintf("outcome of request %s is unknown", w.RequestID),
			RequestID: w.RequestID,
		}
	}
	return admin.Result{}, admin.UnknownUpstreamError(upstream, []string{"app", "fixed"})
}

func (o fakeNode) AddServer(_ context.Context, w admin.WriteOptions, upstream string, _ servers.AddServerRequest) (admin.Result, error) {
	return o.outcomeFor(w, upstream)
}

func (o fakeNode) EditServer(_ context.Context, w admin.WriteOptions, upstream, _ string, _ servers.ServerEdit) (admin.Result, error) {
	return o.outcomeFor(w, upstream)
}

func (o fakeNode) RemoveServer(_ context.Context, w admin.WriteOptions, upstream, _ string) (admin.Result, error) {
	return o.outcomeFor(w, upstream)
}

func (o fakeNode) cluster() (admin.Result, error) {
	if o.standalone {
		return admin.Result{}, &admin.Error{Code: admin.NoCluster, Text: `there is no cluster: the configuration has no "cluster" block`}
	}
	return admin.Result{Index: 44}, nil
}

func (o fakeNode) TransferLeadership(context.Context) (admin.Result, error) {
	_, err := o.cluster()
	return admin.Result{Leader: "lb2"}, err
}

func (o fakeNode) Leave(context.Context, admin.WriteOptions) (admin.Result, error) {
	return o.cluster()
}

func (o fakeNode) RemoveNode(context.Context, admin.WriteOptions, string) (admin.Result, error) {
	return o.cluster()
}

func (o fakeNode) Recover(cluster string) error {
	if cluster != strings.Repeat("c", 32) {
		return &admin.Error{Code: admin.Conflict, Text: "this is another cluster"}
	}
	_, err := o.cluster()
	return err
}

func (o fakeNode) RotateKeys(_ context.Context, _ admin.WriteOptions, rings []string) (admin.Result, error) {
	if len(rings) == 0 {
		rings = []string{"sticky", "ticket"}
	}
	return admin.Result{Index: 44, Rings: rings}, nil
}

// table returns the operations of o.
func (o fakeNode) table() *admin.Table {
	return controltest.NewTable(o,
		controltest.Reply(monitor.HealthEndpoint, o.Health),
		controltest.Reply(monitor.ActivityEndpoint, func() monitor.ClusterActivity { return monitor.ClusterActivity{} }),
		controltest.Reply(rolls.ListEndpoint, func() []rollreport.Progress { return nil }),
		controltest.Reply(servers.AllUsageEndpoint, func() []idle.UpstreamUsage { return nil }),
		controltest.Reply(servers.UsageEndpoint, func() idle.UpstreamUsage { return idle.UpstreamUsage{} }),
		controltest.Reply(servers.OverridesEndpoint, func() []servers.Override { return nil }),
		controltest.Reply(lifecycle.ConfigEndpoint, func() lifecycle.ConfigIdentity { return lifecycle.ConfigIdentity{} }),
	)
}
