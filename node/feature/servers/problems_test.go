package servers

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

func TestUpstreamProblems(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		peers       int
		unavailable []string
		want        string
	}{
		"no servers":       {0, nil, ""},
		"a failing server": {2, []string{"unavail"}, "warning app: s0 is unavail: timeout"},
		"the last one": {2, []string{"down", "unhealthy"},
			"warning app: s1 is unhealthy: timeout\ncritical app: no server is up: 1 of 2 servers are failing"},
		"all marked down":   {1, []string{"down"}, "notice app: no server is up: all servers are drained or marked down"},
		"a draining server": {2, []string{"draining"}, "notice app: s0 is draining: it receives only requests of existing sessions"},
		"many failing":      {99, slices.Repeat([]string{"unhealthy"}, 11), "warning app: 11 of 99 servers are failing: for example s0: timeout"},
	} {
		u := upstreamHealth{name: "app", peerCount: tt.peers}
		for i, s := range tt.unavailable {
			u.unavailablePeers = append(u.unavailablePeers, Peer{Addr: fmt.Sprint("s", i), State: s, Reason: "timeout"})
		}
		problems := findProblems([]upstreamHealth{u}, nil)
		if got := describeProblems(problems); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
		if slices.ContainsFunc(problems, func(p admin.Problem) bool { return p.Action == "" || p.Component == "" }) {
			t.Errorf("%s: no action or component in %+v", name, problems)
		}
	}
}

func describeProblems(list []admin.Problem) string {
	var lines []string
	for _, p := range list {
		lines = append(lines, fmt.Sprint(p.Severity, " ", p.Description()))
	}
	return strings.Join(lines, "\n")
}

// Problems of Consul and Kubernetes do not refer to DNS, and a terminating endpoint is no problem.
func TestDiscoveryFindings(t *testing.T) {
	t.Parallel()
	dnsProblems := []string{"app: discovery lookup of web (discovery=consul) fails on lb1: 403 Forbidden"}
	upstreams := []upstreamHealth{{
		name: "app", peerCount: 2, unavailablePeers: []Peer{{Addr: "10.0.0.1:80", State: "draining", Reason: terminatingReason}},
		unresolvedNames: []string{"web"}, emptyDiscoveryServices: map[string]bool{"web": true},
	}}
	var got []string
	for _, f := range findProblems(upstreams, dnsProblems) {
		got = append(got, f.Text+": "+f.Action)
	}
	want := `app: web has no servers: check the service's name and the health of its instances
app: discovery lookup of web (discovery=consul) fails on lb1: check Consul or Kubernetes, and the "discovery" block; the last known servers stay in use`
	if text := strings.Join(got, "\n"); text != want {
		t.Error(text)
	}
}

func TestDNSFailureIsProblem(t *testing.T) {
	t.Parallel()
	const text = "app: DNS lookup of app.example fails on lb1: 2: Server failure"
	if got := describeProblems(findProblems(nil, []string{text})); got != "warning "+text {
		t.Errorf("got %q", got)
	}
}
