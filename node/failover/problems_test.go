package failover

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/bgp"
)

func expectProblems(t *testing.T, list []admin.Problem, want ...string) {
	t.Helper()
	var got []string
	for _, p := range list {
		got = append(got, fmt.Sprintf("%s %s: %s", p.Severity, p.ID, p.Text))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestVirtualIPProblems(t *testing.T) {
	t.Parallel()
	list := []VirtualIP{
		{Address: "a", Nodes: make([]admin.NodeName, 1), Hook: &HookStatus{Failures: 1}},
		{Address: "b", Problem: "no interface", Hook: &HookStatus{Problem: "exit status 1"}},
		{Address: "c", Nodes: make([]admin.NodeName, 2), Warning: "no gateway"},
	}
	expectProblems(t, problemsOf("lb1", list, nil),
		"critical virtual_ip_unassigned/b: virtual IP b is not assigned to any node",
		"warning virtual_ip_unavailable/lb1/b: node lb1 cannot hold virtual IP b",
		"warning virtual_ip_hook_failed/lb1/b: the hook of virtual IP b has failed on node lb1",
		"critical virtual_ip_conflict/c: virtual IP c is assigned to several nodes",
		"notice virtual_ip_risk/c: virtual IP c",
	)
}

func TestAddressOfOtherHostSuggestsKeepalived(t *testing.T) {
	t.Parallel()
	for reason, want := range map[string]bool{"host 02:00:00:00:00:01 already uses this IP": true, "no interface": false} {
		problems := problemsOf("lb1", []VirtualIP{{Address: "a", Nodes: make([]admin.NodeName, 1), Problem: reason}}, nil)
		if len(problems) != 1 || strings.Contains(problems[0].Action, "keepalived") != want {
			t.Errorf("%s: %+v", reason, problems)
		}
	}
}

func TestLostSessionIsCriticalWithoutAnyRoute(t *testing.T) {
	t.Parallel()
	const lost = "bgp_session_down/weir/r1: this node has no BGP session with r1"
	status := &BGPStatus{Sessions: []bgp.SessionStatus{{Neighbor: "r1", LastError: &bgp.SessionError{}}}}
	expectProblems(t, problemsOf("", nil, status), "warning "+lost)
	status.NoOtherAnnouncer = true
	expectProblems(t, problemsOf("", nil, status), "critical "+lost)
	status.Sessions = append(status.Sessions, bgp.SessionStatus{State: bgp.StateEstablished, Announced: make([]netip.Addr, 1)})
	expectProblems(t, problemsOf("", nil, status), "warning "+lost)
}
