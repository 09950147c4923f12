//go:build !race

package release

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/outcome"
)

// simulatedRoute is a route of an application. ID and NAME in its path stand for a random number and word.
type simulatedRoute struct {
	path                       string
	medianMS, errors, rejected float64
}

type simulatedUser struct {
	side       canary.Side
	favorite   simulatedRoute
	hasSession bool
}

// simulatedSite has sticky users who come and go and each favor a route, beside clients without cookies who have routes of their own.
type simulatedSite struct {
	rng    *rand.Rand
	split  *canary.Split
	users  []simulatedUser
	defect func(*simulatedRoute) // of the canary
}

func (s *simulatedSite) request(side canary.Side, route simulatedRoute, hasSession bool) {
	if side == canary.Canary {
		s.defect(&route)
	}
	path := strings.Replace(route.path, "ID", fmt.Sprint(s.rng.IntN(1e6)), 1)
	path = strings.Replace(path, "NAME", string(rune('a'+s.rng.IntN(8))), 1)
	counters := s.split.ClassCounters(side, []byte("GET"), []byte(path), hasSession)
	latency := time.Duration(route.medianMS * math.Exp(s.rng.NormFloat64()/2) * float64(time.Millisecond))
	switch {
	case s.rng.Float64() < route.rejected:
		counters.Record(outcome.Rejected, latency)
	case s.rng.Float64() < route.errors:
		counters.Record(outcome.Failed, latency)
	default:
		counters.Record(outcome.Served, latency)
	}
}

func (s *simulatedSite) sideOfNewClient() canary.Side {
	return s.split.SideForClientKey(fmt.Append(nil, s.rng.Uint32()))
}

func (s *simulatedSite) runSecond() {
	routes := []simulatedRoute{
		{path: "/", medianMS: 10},
		{path: "/api/items/ID", medianMS: 20, errors: 0.005},
		{path: "/api/items/ID/export", medianMS: 500},
		{path: "/api/flaky", medianMS: 30, errors: 0.3},
		{path: "/avatars/ID", medianMS: 5, rejected: 0.9},
		{path: "/wiki/NAME", medianMS: 120},
	}
	for i := range s.users {
		u := &s.users[i]
		if !u.hasSession || s.rng.IntN(60) == 0 {
			*u = simulatedUser{side: s.sideOfNewClient(), favorite: routes[s.rng.IntN(len(routes))], hasSession: true}
			s.request(u.side, simulatedRoute{path: "/login", medianMS: 200}, false)
		} else if s.rng.IntN(3) == 0 {
			s.request(u.side, routes[s.rng.IntN(2)], true)
		} else {
			s.request(u.side, u.favorite, true)
		}
	}
	for range 8 {
		s.request(s.sideOfNewClient(), routes[0], false)
	}
	for range 1 + s.rng.IntN(2) {
		s.request(s.sideOfNewClient(), simulatedRoute{path: "/report", medianMS: 300}, false)
	}
	s.request(s.sideOfNewClient(), simulatedRoute{path: "/feed", medianMS: 10, errors: 0.9}, false)
	s.request(s.sideOfNewClient(), simulatedRoute{path: "/api/items/ID", medianMS: 2, rejected: 1}, false)
}

// simulateMix runs a release for at most 15 minutes. The seed also selects the number of users, and the length of the earlier traffic.
func simulateMix(t *testing.T, seed int, steps []int, defect func(*simulatedRoute)) *Release {
	s := &simulatedSite{
		rng:    rand.New(rand.NewPCG(uint64(seed), 0)),
		split:  canary.NewSplit(canary.Plan{}),
		users:  make([]simulatedUser, []int{6, 30}[seed%2]),
		defect: defect,
	}
	s.runSecond()
	s.split = canary.NewSplit(canary.Plan{})
	for range []int{0, 3, 120}[seed%3] {
		s.runSecond()
	}
	_, r := newRelease(t, Spec{Steps: steps, IntervalMS: 60000})
	r.Baseline = new(s.split.Samples()[canary.Stable])
	s.split = canary.NewSplit(r.trafficSplitPlan())
	for elapsed := time.Second; r.InProgress() && elapsed < 15*time.Minute; elapsed += time.Second {
		s.runSecond()
		var report mergedCanaryReport
		report.addCounts(&Report{Samples: s.split.Samples(), Classes: s.split.Classes()})
		report.decideNextStep(time.Time{}.Add(elapsed), r)
		if plan := r.trafficSplitPlan(); plan != s.split.Plan {
			s.split = s.split.NextStep(plan)
		}
	}
	return r
}

func TestSimulatedUnevenRoutes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	fails := func(r *simulatedRoute) { r.errors = max(r.errors, 0.5) }
	isSlow := func(r *simulatedRoute) { r.medianMS *= 6 }
	onItems := func(defect func(*simulatedRoute)) func(*simulatedRoute) {
		return func(r *simulatedRoute) {
			if r.path == "/api/items/ID" {
				defect(r)
			}
		}
	}
	for _, c := range []struct {
		name      string
		defect    func(*simulatedRoute)
		want      State
		min, runs int
	}{
		{"identical", func(*simulatedRoute) {}, Promoted, 99, 100},
		{"errors", fails, RolledBack, 18, 18},
		{"404", func(r *simulatedRoute) { r.rejected = 1 }, RolledBack, 18, 18},
		{"slow", isSlow, RolledBack, 17, 18},
		{"errors on one route", onItems(fails), RolledBack, 17, 18},
		{"one slow route", onItems(isSlow), RolledBack, 16, 18}, // six users may hardly request the route
	} {
		for _, steps := range [][]int{{100}, {5, 25, 50, 100}} {
			var others []string
			for seed := range c.runs {
				if r := simulateMix(t, seed, steps, c.defect); r.State != c.want {
					others = append(others, fmt.Sprintf("seed %d: %s", seed, r.LastLogEntry().Text))
				}
			}
			t.Logf("%s, steps %v: %d of %d %s", c.name, steps, c.runs-len(others), c.runs, c.want)
			if c.runs-len(others) < c.min {
				t.Errorf("want at least %d:\n%s", c.min, strings.Join(others, "\n"))
			}
		}
	}
}
