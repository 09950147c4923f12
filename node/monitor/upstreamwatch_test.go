package monitor

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
)

// watchedUpstream feeds an upstreamWatch with the attempts of servers that are named by their index.
type watchedUpstream struct {
	watch      upstreamWatch
	now        time.Time
	firstState upstream.State
}

func newWatchedUpstream() *watchedUpstream {
	return &watchedUpstream{now: time.Unix(1e9, 0), firstState: upstream.StateUp}
}

// second returns the IDs of the problems and notices after one more second.
func (u *watchedUpstream) second(counts ...outcome.Counts) string {
	a := activity.Upstream{Key: "app"}
	var states []upstream.PeerState
	for i, c := range counts {
		a.Servers = append(a.Servers, activity.Server{Addr: fmt.Sprint(i), Counts: c})
		states = append(states, upstream.PeerState{Addr: fmt.Sprint(i), State: upstream.StateUp})
	}
	states[0].State = u.firstState
	u.watch.take = func() []activity.Upstream { return []activity.Upstream{a} }
	u.watch.statesOf = func(string) []upstream.PeerState { return states }
	u.now = u.now.Add(time.Second)
	var ids []string
	for _, p := range withoutRedundantNotices(u.watch.check(u.now)) {
		ids = append(ids, p.ID)
	}
	return strings.Join(ids, " ")
}

func TestServersAreComparedWithPeers(t *testing.T) {
	failing := func(n uint64) outcome.Counts { return outcome.Counts{Attempts: 1000, Failures: n, Errors: n} }
	slow := func(n ...uint64) outcome.Counts { return outcome.Counts{Attempts: 1000, Slow: [5]uint64(n)} }
	for name, c := range map[string]struct {
		servers []outcome.Counts
		want    string
	}{
		"one of two":        {[]outcome.Counts{failing(100), failing(5)}, "server_errors/app/0"},
		"all alike":         {[]outcome.Counts{failing(100), failing(90)}, "failed_attempts/app"},
		"only server":       {[]outcome.Counts{failing(10)}, "failed_attempts/app"},
		"disabled at once":  {[]outcome.Counts{{Attempts: 1, Failures: 1, Errors: 1}, failing(0)}, "failed_attempts/app"},
		"stray failure":     {[]outcome.Counts{failing(2), failing(0)}, ""},
		"one slow path":     {[]outcome.Counts{failing(0), slow(10, 10, 10, 10, 0)}, "server_slow/app/1"},
		"slow on all":       {[]outcome.Counts{slow(9, 9, 9, 9, 0), slow(12, 12, 12, 12, 0)}, ""},
		"just over a bound": {[]outcome.Counts{slow(900, 900, 0, 0, 0), slow(900, 900, 900, 0, 0)}, ""},
	} {
		if got := newWatchedUpstream().second(c.servers...); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestServerWarningIsSteadyAndEnds(t *testing.T) {
	for _, perSecond := range []uint64{1, 10, 200} {
		random := rand.New(rand.NewPCG(1, 2))
		attempts := func(errorRate float64) outcome.Counts {
			c := outcome.Counts{Attempts: perSecond}
			for range perSecond {
				if random.Float64() < errorRate {
					c.Errors++
				}
			}
			return c
		}
		u := newWatchedUpstream()
		for _, phase := range []struct {
			own, others float64
			want        []bool
		}{{0.03, 0.03, []bool{false}}, {0.1, 0.002, []bool{false, true}}, {0.002, 0.002, []bool{true, false}}} {
			var warns []bool
			for range 1800 {
				ids := u.second(attempts(phase.own), attempts(phase.others), attempts(phase.others))
				warns = append(warns, strings.HasPrefix(ids, kindServerErrors))
			}
			if got := slices.Compact(warns); !slices.Equal(got, phase.want) {
				t.Errorf("%d attempts per second, %+v: the warning was %v", perSecond, phase, got)
			}
		}
	}
}

func TestServerReturnsWithCleanRecord(t *testing.T) {
	u := newWatchedUpstream()
	good := outcome.Counts{Attempts: 100}
	u.second(outcome.Counts{Attempts: 100, Errors: 100}, good)
	for _, state := range []upstream.State{upstream.StateDown, upstream.StateUp} {
		u.firstState = state
		if got := u.second(good, good); got != "" {
			t.Errorf("%v: got %q", state, got)
		}
	}
	u.watch.take = func() []activity.Upstream { return nil }
	u.watch.check(u.now.Add(longPeriod))
	if len(u.watch.upstreams) > 0 {
		t.Error("an idle upstream is still kept")
	}
}

func TestMixOfBuildsIsNotice(t *testing.T) {
	reports := []healthReport{{Version: "1", Build: "a"}, {Version: "1", Build: "a"}, {Version: "1", Build: "b"}, {Version: "2"}}
	nodes := []string{"n1", "n2", "n3", "n4"}
	if got := mixedBuildNotices(reports[:2], nodes); got != nil {
		t.Errorf("equal builds: got %v", got)
	}
	got := mixedBuildNotices(reports, nodes)
	if len(got) != 1 || got[0].Severity != admin.Notice || got[0].Cause != "1 build a on n1, n2; 1 build b on n3; 2 on n4" {
		t.Errorf("got %v", got)
	}
}

func TestProblemIsLoggedOncePerChange(t *testing.T) {
	log := problemLog{}
	var got []string
	for i, severity := range []admin.Severity{admin.Warning, admin.Warning, admin.Warning, admin.Critical, admin.Notice, admin.Notice} {
		p := admin.Problem{ID: "k/x", Kind: "k", Component: "node", Severity: severity, Text: "x", Cause: fmt.Sprint(i)}
		got = append(got, log.update(time.Unix(int64(i), 0), []admin.Problem{p, p}, i > 0)...)
	}
	want := []string{"health problem began (k, warning): x: 1", "health problem changed (k, critical): x: 3", "health problem ended (k, after 3s): x"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
