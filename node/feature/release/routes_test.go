package release

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/node/admin"
)

func TestFailedRouteIsHiddenFromViewers(t *testing.T) {
	t.Parallel()
	const route = "GET /users/alice"
	good := &classSamples{Class: canary.Class{Route: "GET /"}}
	good.stable.Latency.Record(time.Millisecond, 100_000)
	good.candidate = good.stable
	bad := &classSamples{Class: canary.Class{Route: route}, candidate: canary.Sample{Errors: 50}}
	bad.stable.Latency.Record(time.Millisecond, 50)
	totals := [2]canary.Sample{good.stable, good.candidate}
	totals[canary.Stable].Add(&bad.stable)
	totals[canary.Canary].Add(&bad.candidate)
	_, r := newRelease(t, Spec{Steps: []int{50}})
	r.decideNextStep(time.Time{}, &totals, good, bad)

	for role, want := range map[admin.Role]string{admin.RoleViewer: "", admin.RoleOperator: route} {
		s := r.status()
		s.hideRoutesFrom(&admin.Request{Caller: admin.Caller{Role: role}})
		if last := s.LastLogEntry(); last.State != RolledBack || last.Route != want || strings.Contains(last.Text, "alice") {
			t.Errorf("the %s gets %+v", role, last)
		}
	}
}
