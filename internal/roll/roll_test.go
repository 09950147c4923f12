package roll

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/idle"
)

// rollCase is a roll of the servers a, b and c.
type rollCase struct {
	prepare                    func(f *fakeUpstream, o *Options)
	err, restarts, adminStates string
}

func runCases(t *testing.T, cases map[string]rollCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeUpstream(t, "a", "b", "c")
				o := f.options()
				c.prepare(f, &o)
				_, err := Run(t.Context(), f, o)
				f.expect(err, c.err, c.restarts, c.adminStates)
			})
		})
	}
}

func TestRollRestartsIdleServers(t *testing.T) {
	runCases(t, map[string]rollCase{
		"health checks":    {prepare: func(*fakeUpstream, *Options) {}, restarts: "a b c"},
		"no health checks": {prepare: func(f *fakeUpstream, _ *Options) { f.hasNoChecks = true }, restarts: "a b c"},
		"lost responses":   {prepare: func(f *fakeUpstream, _ *Options) { f.losesResponses = true }, restarts: "a b c"},
		"unhealthy first":  {prepare: func(f *fakeUpstream, _ *Options) { f.server("c").unhealthy = true }, restarts: "c a b"},
		"short outage": {
			prepare: func(f *fakeUpstream, _ *Options) {
				f.after(time.Minute, func() { f.outageEnd = time.Now().Add(maxOutage / 2) })
			},
			restarts: "a b c",
		},
		"restart of all nodes": {
			prepare: func(f *fakeUpstream, _ *Options) {
				f.after(time.Minute, func() { f.portsOpenAt = time.Now().Add(5 * time.Second) })
			},
			restarts: "a b c",
		},
		"former states": {
			prepare: func(f *fakeUpstream, _ *Options) {
				f.server("a").admin = AdminState{State: "up"}
				f.server("c").admin = AdminState{State: "drain", Reason: "disk; was down: x"}
			},
			restarts:    "c a b",
			adminStates: "a=up (), c=drain (disk; was down: x)",
		},
		"down is skipped": {
			prepare:     func(f *fakeUpstream, _ *Options) { f.server("b").admin = AdminState{State: "down", Reason: "broken"} },
			restarts:    "a c",
			adminStates: "b=down (broken)",
		},
		"withdrawn is skipped": {prepare: func(f *fakeUpstream, _ *Options) { f.server("a").withdrawn = true }, restarts: "b c"},
		"listed now and then": {
			prepare: func(f *fakeUpstream, _ *Options) {
				f.server("a").withdrawn = true
				f.after(time.Minute, func() { f.server("a").withdrawn = false })
				f.after(2*time.Minute, func() { f.server("a").withdrawn = true })
			},
			restarts: "b c a",
		},
		"going on at the timeout": {
			prepare: func(f *fakeUpstream, o *Options) {
				f.server("b").webSocket = true
				o.ContinueOnTimeout = true
			},
			restarts: "a b! c",
		},
		"one primary and backups": {
			prepare: func(f *fakeUpstream, _ *Options) {
				f.server("b").backup = true
				f.server("c").backup = true
			},
			restarts: "a b c",
		},
		"after a killed roll": {
			prepare: func(f *fakeUpstream, _ *Options) {
				f.server("b").admin = AdminState{State: "down", Reason: "roll 0123abcd; was up"}
			},
			restarts:    "b a c",
			adminStates: "b=up ()",
		},
	})
}

func TestRollStopsAtFirstFailure(t *testing.T) {
	runCases(t, map[string]rollCase{
		"open WebSocket": {
			prepare:     func(f *fakeUpstream, _ *Options) { f.server("b").webSocket = true },
			err:         "b is not idle after 3m0s: 1 request or connection is in flight",
			restarts:    "a",
			adminStates: "b=drain (roll stopped)",
		},
		"silent node": {
			prepare:     func(f *fakeUpstream, _ *Options) { f.unknown = []string{"node lb2 does not respond"} },
			err:         "its use is unknown, because node lb2 does not respond",
			adminStates: "a=drain (roll stopped)",
		},
		"failed command beside a draining server": {
			prepare: func(f *fakeUpstream, o *Options) {
				f.server("b").webSocket = true
				o.Parallel = 2
				o.Restart = func(context.Context, string) error { return errors.New("exit status 3") }
			},
			err:         "the command failed for a: exit status 3",
			adminStates: "a=down (roll stopped)",
		},
		"slow server": {
			prepare:     func(_ *fakeUpstream, o *Options) { o.ReadyTimeout = time.Second },
			err:         "a is not ready 1s after the command: it has not passed a new health check on lb1",
			restarts:    "a",
			adminStates: "a=down (roll stopped)",
		},
		"an operator intervenes": {
			prepare: func(f *fakeUpstream, _ *Options) {
				f.after(time.Minute, func() { f.server("a").admin = AdminState{State: "up"} })
			},
			err:         "someone else has changed the admin state of a",
			adminStates: "a=up ()",
		},
	})
}

func TestRollKeepsLastAvailableServer(t *testing.T) {
	runCases(t, map[string]rollCase{
		"single server": {
			prepare: func(f *fakeUpstream, _ *Options) { f.servers = f.servers[:1] },
			err:     "a is the last available server",
		},
		"maintenance page": {
			prepare: func(f *fakeUpstream, _ *Options) {
				f.server("b").admin.State = "down"
				f.server("c").backup = true
			},
			err:         "a is the last available server",
			adminStates: "b=down ()",
		},
		"the others fail meanwhile": {
			prepare: func(f *fakeUpstream, _ *Options) {
				f.after(time.Minute, func() {
					f.server("b").unhealthy = true
					f.server("c").unhealthy = true
				})
			},
			err: "a is needed again",
		},
	})
}

func TestParallelRollLeavesOneServer(t *testing.T) {
	for parallel, want := range map[int]int{2: 2, 10: 3} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeUpstream(t, "a", "b", "c", "d")
			o := f.options()
			o.Parallel = parallel
			_, err := Run(t.Context(), f, o)
			slices.Sort(f.restarts)
			f.expect(err, "", "a b c d", "")
			if f.maxTaken != want {
				t.Errorf("with %d allowed, %d servers were taken at once, want %d", parallel, f.maxTaken, want)
			}
		})
	}
}

func TestSecondRollIsRefused(t *testing.T) {
	for delay := time.Duration(0); delay < 3*time.Minute; delay += 1700 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeUpstream(t, "a", "b")
			second := make(chan error)
			time.AfterFunc(delay, func() {
				_, err := Run(t.Context(), f, f.options())
				second <- err
			})
			_, err := Run(t.Context(), f, f.options())
			f.expect(errors.Join(err, <-second), `another roll of upstream "app" is running`, "a b", "")
		})
	}
}

func TestInterruptedRollCanBeRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeUpstream(t, "a", "b", "c")
		f.server("b").admin = AdminState{State: "up", Reason: "needed"}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		result, err := Run(ctx, f, f.options())
		f.expect(err, "interrupted", "a", "b=drain (roll stopped; was up: needed)")
		if got := fmt.Sprint(result); got != "{[a] [] [b c] map[b:drain]}" {
			t.Errorf("the result is %s", got)
		}
		_, err = Run(t.Context(), f, f.options())
		f.expect(err, "", "a b a c", "b=up (needed)")
	})
}

func TestAwaitIdleOutlastsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeUpstream(t, "a")
		o := f.options().WaitOptions
		f.expect(AwaitIdle(t.Context(), f, "a", o), "it still gets new clients on lb1", "", "")
		f.server("a").admin.State = "drain"
		f.outageEnd = time.Now().Add(time.Minute)
		began := time.Now()
		f.expect(AwaitIdle(t.Context(), f, "a", o), "", "", "a=drain ()")
		if waited := time.Since(began).Round(time.Second); waited != sessionLength+untilIdle {
			t.Errorf("the wait took %v", waited)
		}
	})
}

func FuzzMarker(f *testing.F) {
	f.Add("roll 0123abcd; was drain: roll stopped")
	f.Add("roll stopped")
	f.Add("roll back")
	f.Fuzz(func(t *testing.T, reason string) {
		m := markerOf(&idle.ServerUsage{AdminState: "drain", AdminStateReason: reason})
		if m.rollID == "" && m.former.Reason != reason {
			t.Errorf("an operator's reason has become %q", m.former.Reason)
		}
		again := markerOf(&idle.ServerUsage{AdminState: "down", AdminStateReason: m.String()})
		if m.rollID != "" && (again.rollID != m.rollID || again.former.State != m.former.State) {
			t.Errorf("%+v has become %+v", m, again)
		}
	})
}
