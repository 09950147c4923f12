package monitor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/transport"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func describeProblems(list []admin.Problem) string {
	var lines []string
	for _, p := range list {
		lines = append(lines, fmt.Sprint(p.Severity, " ", p.Description()))
	}
	return strings.Join(lines, "\n")
}

func errorsOf(kind stats.SeriesKind, location string, errors, requests uint64) history.ErrorCount {
	return history.ErrorCount{Key: stats.Key{Kind: kind, Protocol: "http", Name: "shop:80", Location: location}, Errors: errors, Requests: requests}
}

func TestHealthRules(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	certificate := func(lifetime, left time.Duration) nodeHealthSnapshot {
		c := certs.Info{File: "a.pem", Names: []string{"a"}, NotBefore: noon.Add(left - lifetime), NotAfter: noon.Add(left)}
		return nodeHealthSnapshot{featureProblems: certs.ProblemsOf(noon, []certs.Info{c})}
	}
	errors := func(list ...history.ErrorCount) nodeHealthSnapshot { return nodeHealthSnapshot{errorCounts: list} }
	for name, tt := range map[string]struct {
		nodeHealthSnapshot
		want string
	}{
		"rare errors": {errors(errorsOf(stats.Server, "", 4, 100), errorsOf(stats.Location, "/", 4, 100)), ""},
		"some errors": {errors(errorsOf(stats.Server, "", 5, 100)), "warning shop:80: requests fail with 5xx: 5 of the last 100 requests failed"},
		"only errors": {errors(errorsOf(stats.Server, "", 1, 1)), "critical shop:80: requests fail with 5xx: 1 of the last 1 requests failed"},
		"scattered errors": {errors(errorsOf(stats.Server, "", 8, 18), errorsOf(stats.Location, "/", 1, 3)),
			"warning shop:80: requests fail with 5xx: 8 of the last 18 requests failed"},
		"a failing location": {errors(errorsOf(stats.Server, "", 9, 9000), errorsOf(stats.Location, "/pay", 9, 9)),
			"warning shop:80: requests fail with 5xx: 9 of the last 9000 requests failed, most in location /pay"},
		"a voter that the last known state lacks": {
			nodeHealthSnapshot{status: Status{Cluster: &ClusterStatus{Quorum: true, Unreachable: []admin.NodeName{{ID: "2f"}}}}},
			"warning node 2f is unreachable: that node has not been seen since this node started",
		},
		"short-lived certificate": {certificate(6*day, 2*day), ""},
		"its renewal is overdue":  {certificate(6*day, day), "warning a.pem (a) expires in 24 hours: it is valid until 2026-01-02 12:00:00 UTC"},
		"long-lived certificate":  {certificate(365*day, 15*day), ""},
		"expired certificate":     {certificate(day, 0), "critical a.pem (a) has expired: it was valid until 2026-01-01 12:00:00 UTC"},
		"certificate of tomorrow": {certificate(day, 2*day), "critical a.pem (a) is not valid yet: it is valid from 2026-01-02 12:00:00 UTC"},
		"low disk space":          {nodeHealthSnapshot{diskSpaceWarning: "little free"}, "warning this node is low on disk space: little free"},
		"standalone node draining": {
			nodeHealthSnapshot{status: Status{Draining: true}},
			"warning this node is draining: an operator has drained it, or it is shutting down",
		},
	} {
		tt.now = noon
		h := summarizeHealth(noon, "lb1", []healthReport{{Findings: tt.evaluate()}}, admin.Coverage{Nodes: []string{"lb1"}}, nil)
		all := slices.Concat(h.Problems, h.Notices)
		if got := describeProblems(all); got != tt.want || h.Healthy != (got == "" || strings.HasPrefix(got, "notice")) {
			t.Errorf("%s: got %q, healthy %t; want %q", name, got, h.Healthy, tt.want)
		}
		if slices.ContainsFunc(all, func(p admin.Problem) bool { return p.Action == "" || p.Component == "" }) {
			t.Errorf("%s: no action or component in %+v", name, all)
		}
	}
}

// TestSummaryMergesNodes has lb1 differ in its configuration, lb2 serve an old certificate, lb2 and lb3 see errors, and lb4
// time out.
func TestSummaryMergesNodes(t *testing.T) {
	t.Parallel()
	report := func(expiry time.Time, errors uint64, diffs ...string) healthReport {
		o := nodeHealthSnapshot{now: noon.Add(-time.Duration(errors) * time.Second), status: Status{Cluster: &ClusterStatus{Quorum: true, ConfigDiffs: diffs}}}
		o.errorCounts = []history.ErrorCount{errorsOf(stats.Server, "", errors, 10)}
		findings := o.evaluate()
		new(problemTracker).update(&o, findings, true)
		files := []certs.FileCertificate{{File: "a.pem", Names: []string{"a"}, NotAfter: expiry}}
		return healthReport{Findings: findings, FileReport: certs.FileReport{Certificates: files}}
	}
	renewed := noon.AddDate(0, 2, 0)
	h := summarizeHealth(noon, "lb1", []healthReport{report(renewed, 0, "lb2: x", "lb3: x"), report(noon, 1, "lb1: x"), report(renewed, 9, "lb1: x")},
		admin.Coverage{
			Nodes:   []string{"lb1", "lb2", "lb3"},
			Missing: []admin.MissingNode{{Node: "lb4", Reason: admin.ReasonUnreachable}},
		}, nil)
	const want = `critical shop:80: requests fail with 5xx: 10 of the last 20 requests failed
warning node lb2 serves an older certificate in a.pem (a): this certificate is valid until 2026-01-01 12:00:00 UTC, while the one on node lb1 is valid until 2026-03-01 12:00:00 UTC
warning configuration differs on node lb1: x
warning node lb4 is unreachable: the node has not responded to the health query`
	if got := describeProblems(slices.Concat(h.Problems, h.Notices)); got != want || h.Severity != admin.Critical {
		t.Fatalf("got %s:\n%s\nwant:\n%s", h.Severity, got, want)
	}
	if p := h.Problems[0]; fmt.Sprint(p.Nodes) != "[lb2 lb3]" || !p.Since.Equal(noon.Add(-9*time.Second)) {
		t.Errorf("errors seen by %v since %v", p.Nodes, p.Since)
	}
}

// TestClockSkew runs successive queries, a minute apart, in which the clock of lb2 is wrong and lb4 reports none.
func TestClockSkew(t *testing.T) {
	t.Parallel()
	var m observer
	nodes := []string{"lb1", "lb2", "lb3", "lb4"}
	for i, step := range []struct {
		skew, took time.Duration
		want       string
		since      int // the step that first found it
	}{
		{maxClockSkew, 0, "", 0},
		{time.Minute, time.Minute, "", 0}, // the querying node was paused
		{7 * time.Second, time.Second, "warning clock skew: node lb2 is 7s ahead of node lb1", 2},
		{-time.Hour, 0, "warning clock skew: node lb1 is 1h0m0s ahead of node lb2", 2},
		{0, 0, "", 0},
		{time.Hour, 0, "warning clock skew: node lb2 is 1h0m0s ahead of node lb1", 5},
	} {
		now := noon.Add(time.Duration(i) * time.Minute)
		reports := []healthReport{{Clock: now}, {Clock: now.Add(step.skew)}, {Clock: now}, {}}
		h := summarizeHealth(now, "lb1", reports, admin.Coverage{Nodes: nodes}, m.clockSkewProblems(now, step.took, reports, nodes))
		got := describeProblems(h.Problems)
		if got != step.want || (got != "" && h.Problems[0].Since.Sub(noon) != time.Duration(step.since)*time.Minute) {
			t.Errorf("step %d: got %+v, want %q since step %d", i, h.Problems, step.want, step.since)
		}
	}
}

// A node that has just rejoined knows no leader yet, although the cluster has one.
func TestNoQuorumOnlyIfNoNodeHasOne(t *testing.T) {
	t.Parallel()
	for _, quorum := range []bool{true, false} {
		rejoined := nodeHealthSnapshot{status: Status{Cluster: &ClusterStatus{Voters: 3}}}
		h := summarizeHealth(noon, "lb1", []healthReport{{Findings: rejoined.evaluate()}, {Quorum: quorum}}, admin.Coverage{Nodes: []string{"lb1", "lb2"}}, nil)
		if h.Healthy != quorum || (!quorum && h.Problems[0].Kind != KindNoQuorum) {
			t.Errorf("lb2 has a quorum: %t; got %q", quorum, describeProblems(h.Problems))
		}
	}
}

func TestRaftStoppedEverywhereIsCritical(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		second string // why Raft is stopped on lb2
		want   admin.Severity
	}{
		"lb2 runs Raft":     {"", admin.Warning},
		"no node runs Raft": {"disk full", admin.Critical},
	} {
		one := nodeHealthSnapshot{status: Status{Node: "lb1", RaftStopped: "disk full"}}
		two := nodeHealthSnapshot{status: Status{Node: "lb2", RaftStopped: tt.second}}
		reports := []healthReport{{Findings: one.evaluate()}, {Findings: two.evaluate()}}
		missing := []admin.MissingNode{{Node: "lb3", Reason: admin.ReasonUnreachable}}
		coverage := admin.Coverage{Nodes: []string{"lb1", "lb2"}, Missing: missing}
		escalateRaftStopped(reports)
		if h := summarizeHealth(noon, "lb1", reports, coverage, nil); h.Severity != tt.want {
			t.Errorf("%s: got %s, want %s", name, describeProblems(h.Problems), tt.want)
		}
	}
}

func TestTrackerRecordsEachChangeOnce(t *testing.T) {
	t.Parallel()
	var tr problemTracker
	unhealthy := admin.Problem{
		ID:        "server_failing/app/s",
		Kind:      servers.KindServerFailing,
		Severity:  admin.Warning,
		Component: "upstream",
		Object:    "app",
		Text:      "app: s is unhealthy",
		Cause:     "timeout",
	}
	failing := []admin.Problem{unhealthy, unhealthy} // two lines
	draining := []admin.Problem{{ID: "server_draining/app/s", Kind: servers.KindServerDraining, Severity: admin.Notice, Object: "app"}}
	for i, tt := range []struct {
		leader   string
		lb2Alive bool
		problems []admin.Problem
		want     string
	}{
		{"lb2", false, nil, ""}, // still joining
		{"lb2", true, failing, "app: s is unhealthy: timeout"},
		{"lb2", true, failing, ""},
		{"lb1", false, draining,
			"node lb2 is unreachable: it does not respond to gossip pings; app: s is no longer failing; " +
				"node lb1 is the leader; virtual IP v moved to node lb1"},
		{"lb1", true, nil, "node lb2 is up"},
	} {
		leader := admin.NodeName{ID: "1", Name: tt.leader}
		o := nodeHealthSnapshot{
			now: noon.Add(time.Duration(i) * time.Second), members: []admin.Node{{NodeName: admin.NodeName{Name: "lb2"}, Alive: tt.lb2Alive}},
			status: Status{
				Node: "lb1",
				Cluster: &ClusterStatus{
					Quorum:     true,
					Leader:     &leader,
					VirtualIPs: []failover.VirtualIP{{Address: "v", Nodes: []admin.NodeName{leader}}},
				},
			},
			featureProblems: tt.problems,
		}
		var texts []string
		findings := o.evaluate()
		for _, e := range tr.update(&o, findings, i > 0) {
			texts = append(texts, e.Text)
		}
		if got := strings.Join(texts, "; "); got != tt.want {
			t.Errorf("step %d: got %q, want %q", i, got, tt.want)
		}
		if i == 2 && !findings[0].Since.Equal(noon.Add(time.Second)) {
			t.Errorf("the server fails since %v, want step 1", findings[0].Since)
		}
	}
}

// A node that was known only by its ID is not reported as recovered when its name becomes known.
func TestNoEventWhenUnreachableNodeGetsItsName(t *testing.T) {
	t.Parallel()
	o := nodeHealthSnapshot{members: []admin.Node{{NodeName: admin.NodeName{ID: "7f", Name: "lb2"}}}}
	if e, ok := o.problemEndedEvent(o.addFinding(KindNodeUnreachable, "7f", "node 7f is unreachable", "")); ok {
		t.Errorf("got the event %q", e.Text)
	}
}

// Percentiles come from the sum of the nodes' histograms, and a step in progress is scaled.
func TestMergeSeries(t *testing.T) {
	t.Parallel()
	end := noon.Add(2 * time.Second)
	w := history.NewWindow(end, time.Hour)
	lists := [][]history.Series{}
	for latency, requests := range map[time.Duration]uint64{time.Millisecond: 90, time.Second: 10} {
		c := stats.Counts{Classes: [6]uint64{2: requests}}
		c.Latency.Record(latency, requests)
		var h history.History
		h.Record(noon, fixedCounts{{Kind: stats.Total}: c})
		lists = append(lists, h.Series(history.Query{Window: w, Histograms: true}, 1))
	}
	reports := []historyReport{{nodeID: "a", series: lists[0], archived: archivedTotals{}}, {nodeID: "b", series: lists[1]}}
	nodes := historiesByNode([]admin.Node{member("a"), member("b")}, reports)
	s := mergeSeries(newTimeline(w, end), nodes, SeriesQuery{}).Series[0]
	if got := fmt.Sprint(s.Total.Requests, *s.Requests[358], *s.Requests[359], s.P50[358], *s.P50[359], *s.P95[359]); got != "100 0 50 <nil> 0.957 957" {
		t.Errorf("got %s", got)
	}
	got := mergeSeries(newTimeline(w, end), nodes, SeriesQuery{ByNode: true}).Series
	if len(got) != 2 || got[1].Node != "b" || got[0].Total.Requests+got[1].Total.Requests != 100 {
		t.Errorf("by node: got %d series", len(got))
	}
}

// During a rolling upgrade, a node that compares its configuration with nobody's must not hide the drift among the others.
func TestSummaryReportsDriftWithinEachFingerprintVersion(t *testing.T) {
	t.Parallel()
	report := func(version int, diffs ...string) healthReport {
		o := nodeHealthSnapshot{now: noon, status: Status{Cluster: &ClusterStatus{Quorum: true, ConfigDiffs: diffs}}}
		return healthReport{Findings: o.evaluate(), FingerprintVersion: version}
	}
	reports := []healthReport{report(0), report(1, "lb3: x"), report(1, "lb2: x")}
	h := summarizeHealth(noon, "lb1", reports, admin.Coverage{Nodes: []string{"lb1", "lb2", "lb3"}}, nil)
	if got := describeProblems(h.Problems); got != "warning configuration differs on node lb3: x" {
		t.Errorf("got %q", got)
	}
}

func TestNodeShortOfCPUDoesNotBlameOthers(t *testing.T) {
	t.Parallel()
	report := func(node string, isShort bool) healthReport {
		o := nodeHealthSnapshot{status: Status{Node: node}, isShortOfCPU: isShort, recentPacketLoss: true}
		return healthReport{Findings: o.evaluate()}
	}
	reports := []healthReport{report("lb1", true), report("lb2", false)}
	coverage := admin.Coverage{Nodes: []string{"lb1", "lb2"}, Missing: []admin.MissingNode{{Node: "lb3", Reason: admin.ReasonUnreachable}}}
	for asked, want := range map[string]string{
		"lb1": "warning node lb1 is short of CPU time: its timers keep running late",
		"lb2": "warning node lb3 is unreachable: the node has not responded to the health query\n" +
			"notice node lb1 is short of CPU time: its timers keep running late",
	} {
		h := summarizeHealth(noon, asked, reports, coverage, nil)
		if got := describeProblems(slices.Concat(h.Problems, h.Notices)); got != want {
			t.Errorf("asking %s:\n%s\nwant:\n%s", asked, got, want)
		}
	}
}

func TestReportsOfTroubledClusterStaySmallAndComplete(t *testing.T) {
	t.Parallel()
	var members []admin.Node
	for i := range 40 {
		members = append(members, admin.Node{NodeName: admin.NodeName{Name: fmt.Sprint("lb", i)}, Alive: true, Capabilities: capability.Member})
	}
	var reports []healthReport
	var coverage admin.Coverage
	for _, m := range members {
		o := nodeHealthSnapshot{status: Status{Node: m.Name, Cluster: &ClusterStatus{Quorum: true}}, members: members}
		findings := limitFindingsAboutOthers(o.evaluate(), m.Name)
		if len(findings) != 1+transport.MaxFullMeshPeers {
			t.Fatalf("%s reports %d findings", m.Name, len(findings))
		}
		reports = append(reports, healthReport{Findings: findings})
		coverage.Nodes = append(coverage.Nodes, m.Name)
	}
	if h := summarizeHealth(noon, "lb0", reports, coverage, nil); len(h.Problems) != len(members) {
		t.Errorf("the summary has %d problems, want one per node", len(h.Problems))
	}
}

func TestNoQuorumBlamesNoVotersBeforeAnyAreKnown(t *testing.T) {
	t.Parallel()
	joining := nodeHealthSnapshot{status: Status{Cluster: &ClusterStatus{}}}
	h := summarizeHealth(noon, "lb1", []healthReport{{Findings: joining.evaluate()}}, admin.Coverage{Nodes: []string{"lb1"}}, nil)
	if len(h.Problems) != 1 || h.Problems[0].Cause != "no leader is elected" {
		t.Errorf("problems: %+v", h.Problems)
	}
}
