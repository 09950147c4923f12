package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

func TestReasonText(t *testing.T) {
	t.Parallel()
	since := time.Date(2026, 12, 18, 14, 3, 7, 0, time.Local)
	drain := &servers.AdminStateInfo{State: "drain", Actor: "root", Reason: "new disk", Since: since.Add(time.Hour)}
	for _, c := range []struct {
		state *servers.AdminStateInfo
		peer  servers.Peer
		want  string
	}{
		{nil, servers.Peer{}, "- -"},
		{nil, servers.Peer{Since: since.UTC(), Reason: "status 503"}, "2026-12-18 14:03:07 status 503"},
		{drain, servers.Peer{}, "2026-12-18 15:03:07 drain by root: new disk"},
		{drain, servers.Peer{Since: since, Reason: "status 503"}, "2026-12-18 14:03:07 status 503; drain by root: new disk"},
	} {
		if got := stateChangeTimeText(c.state, c.peer.Since) + " " + peerStateReasonText(c.state, c.peer.Reason); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

// TestControlCharactersAreEscaped checks that names in tables and errors cannot inject terminal control sequences.
func TestControlCharactersAreEscaped(t *testing.T) {
	t.Parallel()
	bad := "\x1b[31m\u009bK\n\x7f\u202e\xff"
	var out strings.Builder
	order := &servers.AdminStateInfo{State: bad, Actor: bad, Reason: bad}
	writeUpstreams(&out, []servers.Upstream{
		{
			Name: bad,
			Servers: []servers.Server{
				{
					Server:     bad,
					Source:     bad,
					AdminState: order,
					Parameters: servers.Parameters{Route: &bad},
					Peers:      []servers.Peer{{Addr: bad, State: bad, Reason: bad, Since: time.Unix(0, 0)}},
				},
			},
		},
		{Name: bad, Changeable: true},
	})
	writeMembers(&out, []members.Member{{Node: admin.Node{NodeName: admin.NodeName{Name: bad, ID: bad}, Addr: bad, Role: bad, Alive: true}}}, time.Unix(0, 0))
	name := admin.NodeName{Name: bad}
	writeClusterStatus(&out, &monitor.Status{Node: bad, ID: bad, Version: bad, DataDir: bad, RaftStopped: bad, Cluster: &monitor.ClusterStatus{
		Name: bad, ID: bad, Role: bad, Leader: &name, Unreachable: []admin.NodeName{name}, ConfigDiffs: []string{bad}, Outdated: []admin.NodeName{name}}})
	now := statusReport{
		StatusReport: monitor.StatusReport{
			Status: monitor.Status{
				Node:         bad,
				ID:           bad,
				Version:      bad,
				Cluster:      &monitor.ClusterStatus{Name: bad, Role: bad, Leader: &name, OutOfSync: []string{bad}},
				Certificates: []certs.Info{{File: bad, Names: []string{bad}}},
			},
		},
		members: []members.Member{{Node: admin.Node{NodeName: name}}},
		upstreams: []servers.Upstream{
			{
				Name:    bad,
				Servers: []servers.Server{{Server: bad, Peers: []servers.Peer{{Addr: bad, State: "unhealthy", Reason: bad}}}, {Server: bad}},
			},
		},
	}
	problem := admin.Problem{Severity: admin.Warning, Component: bad, Nodes: []string{bad}, Text: bad, Cause: bad, Action: bad}
	now.setHealth(monitor.Health{
		Coverage: admin.Coverage{Nodes: []string{bad, bad}, Missing: []admin.MissingNode{{Node: bad, Reason: bad}}},
		Problems: []admin.Problem{problem, problem, problem},
		Notices:  []admin.Problem{problem},
	})
	now.write(&out)
	f := ratesBetweenSamples(&monitor.Snapshot{}, new(now.snapshot(time.Time{})))
	out.WriteString(strings.Join(append(f.headerLines(), f.upstreamTable(0)...), "\n") + "\n")
	e := &commandInvocation{out: &out}
	e.reportError(&admin.Error{Code: admin.OutcomeUnknown, Text: bad, Known: []string{bad}, RequestID: "1"}, &out)
	if err := e.printChangeResult(admin.Result{Note: bad}, nil, "leadership transferred to node %s", bad); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(out.String()) {
		line = strings.TrimSuffix(line, "\n")
		if line != escapeUnprintable(line) {
			t.Errorf("%q", line)
		}
	}
	if want := 3 + 2 + 10; strings.Count(out.String(), "\n") < want {
		t.Errorf("fewer than %d lines: %s", want, out.String())
	}
	if got := escapeUnprintable(bad); got != `\x1b[31m\u009bK\n\x7f\u202e`+"\ufffd" {
		t.Errorf("shown as %s", got)
	}
	if got := escapeUnprintable("größer …"); got != "größer …" {
		t.Errorf("printable text was changed to %s", got)
	}
}

func TestLongCellDoesNotWidenTable(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("größer ", 70) + "end"
	var table textTable
	table.addRow("SINCE", "PROBLEM", "SEVERITY")
	table.addRow("12:00", long, "critical")
	table.addRow("12:01", "short", "warning")

	piped := strings.Split(table.format(0), "\n")
	if len(piped) != 4 || len(piped[0]) > 100 || len(piped[2]) > 100 || piped[1] != "12:00  "+long+"  critical" {
		t.Errorf("in a pipe, want one line per row and only the long one wide:\n%s", table.format(0))
	}
	screen := table.format(50)
	want := "SINCE  PROBLEM                      SEVERITY\n12:00  größer größer größer größer  critical\n"
	want += strings.Repeat("       größer größer größer größer\n", 16) + "       größer größer end\n12:01  short                        warning\n"
	if screen != want {
		t.Errorf("on a terminal, got\n%s\nwant\n%s", screen, want)
	}
}
