package main

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/control"
)

func TestReasonText(t *testing.T) {
	t.Parallel()
	since := time.Date(2026, 12, 18, 14, 3, 7, 0, time.Local)
	drain := &control.AdminState{Kind: "drain", Who: "root", Why: "new disk", Since: since.Add(time.Hour)}
	for _, c := range []struct {
		order *control.AdminState
		peer  control.Peer
		want  string
	}{
		{nil, control.Peer{}, "- -"},
		{nil, control.Peer{Since: since.UTC(), Why: "status 503"}, "2026-12-18 14:03:07 status 503"},
		{drain, control.Peer{}, "2026-12-18 15:03:07 drain by root: new disk"},
		{drain, control.Peer{Since: since, Why: "status 503"}, "2026-12-18 14:03:07 status 503; drain by root: new disk"},
	} {
		if got := sinceText(c.order, c.peer.Since) + " " + reasonText(c.order, c.peer.Why); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

// TestControlCharactersAreEscaped checks that names in tables and errors cannot inject terminal control sequences.
func TestControlCharactersAreEscaped(t *testing.T) {
	t.Parallel()
	bad := "\x1b[31m\u009bK\n\x7f\u202e\xff"
	var out strings.Builder
	order := &control.AdminState{Kind: bad, Who: bad, Why: bad}
	writeUpstreams(&out, []control.Upstream{
		{Name: bad, Servers: []control.Server{{Server: bad, Source: bad, Order: order, Parameters: control.Parameters{Route: &bad}, Peers: []control.Peer{{Addr: bad, State: bad, Why: bad, Since: time.Unix(0, 0)}}}}},
		{Name: bad, Changeable: true},
	})
	writeMembers(&out, []control.Member{{NodeName: control.NodeName{Name: bad, ID: bad}, Addr: bad, Part: bad, Alive: true}}, time.Unix(0, 0))
	name := control.NodeName{Name: bad}
	writeStatus(&out, &control.Status{Node: bad, ID: bad, Version: bad, Data: bad, Stopped: bad, Cluster: &control.ClusterStatus{
		Name: bad, ID: bad, Part: bad, Leader: &name, Missing: []control.NodeName{name}, Differing: []string{bad}, Older: []control.NodeName{name}}})
	now := sample{statusReport: statusReport{Status: control.Status{Node: bad, ID: bad, Version: bad, Cluster: &control.ClusterStatus{Name: bad, Part: bad, Leader: &name, Straying: []string{bad}},
		Certificates: []control.CertificateStatus{{File: bad, Names: []string{bad}}}},
		members:   []control.Member{{NodeName: name}},
		upstreams: []control.Upstream{{Name: bad, Servers: []control.Server{{Server: bad, Peers: []control.Peer{{Addr: bad, State: "unhealthy", Why: bad}}}, {Server: bad}}}}}}
	now.findProblems(time.Now())
	now.write(&out)
	f := diffSamples(&sample{}, &now)
	out.WriteString(strings.Join(append(f.headerLines(), f.table(0)...), "\n") + "\n")
	e := &nodeCommand{out: &out}
	e.reportError(&control.Failure{Code: control.OutcomeUnknown, Text: bad, Known: []string{bad}, Request: "1"}, &out)
	if err := e.printOutcome(control.Outcome{Note: bad}, nil, "node %s is the leader", bad); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(out.String()) {
		if line = strings.TrimSuffix(line, "\n"); line != printable(line) {
			t.Errorf("%q", line)
		}
	}
	if want := 3 + 2 + 10; strings.Count(out.String(), "\n") < want {
		t.Errorf("fewer than %d lines: %s", want, out.String())
	}
	if got := printable(bad); got != `\x1b[31m\u009bK\n\x7f\u202e`+"\ufffd" {
		t.Errorf("shown as %s", got)
	}
	if got := printable("größer …"); got != "größer …" {
		t.Errorf("what can be shown is shown as %s", got)
	}
}
