package roll

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/idle"
)

// hashIn gives an upstream a hash without sticky sessions. hashesUsers is nil for a node of the last release.
func (f *fakeCluster) hashIn(upstream string, hashesUsers *bool) {
	f.describe = func(u *idle.UpstreamUsage) {
		if u.Name == upstream {
			u.Method = "hash"
			u.HashesUsers = hashesUsers
			u.Sticky = false
		}
	}
}

func TestRollRefusesHashOfUsers(t *testing.T) {
	const refusal = `nothing was changed: "hash" keeps no users on a draining server, so they would lose their logins`
	runCases(t, map[string]rollCase{
		"users":       {prepare: func(f *fakeCluster, _ *Options) { f.hashIn("app", new(true)) }, err: refusal, report: ":"},
		"unknown key": {prepare: func(f *fakeCluster, _ *Options) { f.hashIn("app", nil) }, err: refusal},
		"other key":   {prepare: func(f *fakeCluster, _ *Options) { f.hashIn("app", new(false)) }, restarts: "a b c", output: "!warning"},
		"forced": {
			prepare:  func(f *fakeCluster, o *Options) { f.hashIn("app", new(true)); o.Force = true },
			restarts: "a b c",
			output:   "!warning",
		},
		"second upstream": {
			prepare: func(f *fakeCluster, _ *Options) { f.add("api", "c", "d"); f.hashIn("api", new(true)) },
			err:     refusal + `; in upstream "api", add`,
		},
		"all servers are unhealthy": {
			prepare: func(f *fakeCluster, _ *Options) {
				f.hashIn("app", new(true))
				for _, s := range f.servers {
					s.unhealthy = true
				}
			},
			restarts: "a b c",
		},
		"sticky is removed meanwhile, and the revert goes on": {
			prepare: func(f *fakeCluster, o *Options) {
				f.after(time.Minute, func() { f.hashIn("app", new(true)) })
				o.Revert = f.revert
			},
			err:      "the changed servers were reverted",
			restarts: "a -a",
		},
	})
}

func TestRollCoversOtherUpstreams(t *testing.T) {
	addFailingPartner := func(f *fakeCluster) {
		f.add("api", "b", "d")
		f.serverIn("api", "d").unhealthy = true
	}
	runCases(t, map[string]rollCase{
		"by default": {
			prepare: func(f *fakeCluster, o *Options) {
				f.add("api", "a", "b")
				f.serverIn("api", "a").admin = AdminState{State: "up", Reason: "needed"}
				f.losesResponses = true
				o.Parallel = 2
			},
			restarts:    "a b c",
			adminStates: "a=up (needed)",
		},
		"only the named one": {
			prepare:  func(f *fakeCluster, o *Options) { f.add("api", "b", "d"); o.OnlyNamedUpstream = true },
			restarts: "a b! c",
		},
		"one that appears meanwhile": {
			prepare:  func(f *fakeCluster, _ *Options) { f.after(time.Minute, func() { f.add("api", "b", "d") }) },
			restarts: "a b c",
		},
		"one that is removed meanwhile": {
			prepare: func(f *fakeCluster, _ *Options) {
				f.add("api", "b", "d")
				f.after(time.Minute, func() { f.servers = f.servers[:3] })
			},
			restarts: "a b c",
		},
		"one with rare health checks": {
			prepare: func(f *fakeCluster, _ *Options) {
				f.add("api", "b", "d")
				f.describe = func(u *idle.UpstreamUsage) {
					if u.Name == "api" {
						view := idle.NodeView{State: u.Servers[0].Nodes["lb1"].State, RunsChecks: true}
						view.PassedCheckAgeMS = new(time.Hour.Milliseconds())
						u.Servers[0].Nodes = map[string]idle.NodeView{"lb1": view}
					}
				}
			},
			restarts: "a b c",
		},
		"its other server is failing": {
			prepare: func(f *fakeCluster, _ *Options) { addFailingPartner(f) },
			err:     `nothing was changed: b is the last available server of upstream "api"`,
		},
		"a repair goes as far as it can": {
			prepare:  func(f *fakeCluster, _ *Options) { addFailingPartner(f); f.server("c").unhealthy = true },
			err:      `b is the last available server of upstream "api"`,
			restarts: "c a",
		},
		"forced": {
			prepare: func(f *fakeCluster, o *Options) {
				addFailingPartner(f)
				f.describe = func(u *idle.UpstreamUsage) { u.Sticky = false }
				o.Force = true
			},
			restarts: "a b! c",
		},
	})
}

// serveOnlyServer makes a the only server of the upstream "admin". Monitoring keeps it in use, and sticky requests come for a time.
func serveOnlyServer(f *fakeCluster, o *Options, usedFor time.Duration, change func(*idle.UpstreamUsage)) {
	f.add("admin", "a")
	began := time.Now()
	var requests idle.StickyRequests
	f.describe = func(u *idle.UpstreamUsage) {
		if u.Name != "admin" {
			return
		}
		requests.WithoutSession++
		if time.Since(began) < usedFor {
			requests.WithSession++
		}
		u.StickyRequests = new(requests)
		change(u)
	}
	o.Restart = func(ctx context.Context, address string) error {
		if time.Since(began) < usedFor+untilIdle-time.Second {
			return errors.New("it has users")
		}
		return f.restart(ctx, address)
	}
}

func TestOnlyServerOfSecondUpstream(t *testing.T) {
	serve := func(usedFor time.Duration, change func(*idle.UpstreamUsage)) func(*fakeCluster, *Options) {
		return func(f *fakeCluster, o *Options) { serveOnlyServer(f, o, usedFor, change) }
	}
	setInFlight := func(u *idle.UpstreamUsage) {
		u.InFlight = 1
		u.Servers[0].InFlight = 1
	}
	const notIdle, left = "a is not idle", "a=drain (roll stopped)"
	runCases(t, map[string]rollCase{
		"its users leave": {
			prepare:  serve(100*time.Second, func(*idle.UpstreamUsage) {}),
			restarts: "a! b c",
			output:   `a: not drained in upstream "admin"`,
		},
		"its users stay":                {prepare: serve(time.Hour, func(*idle.UpstreamUsage) {}), err: notIdle, adminStates: left},
		"requests are always in flight": {prepare: serve(100*time.Second, setInFlight), restarts: "a! b c"},
		"a WebSocket": {
			prepare:     serve(0, func(u *idle.UpstreamUsage) { setInFlight(u); u.StickyStreams = 1 }),
			err:         notIdle,
			adminStates: left,
		},
		"a long download without other traffic": {
			prepare:     serve(time.Second, func(u *idle.UpstreamUsage) { setInFlight(u); u.StickyRequests.WithoutSession = 0 }),
			err:         notIdle,
			adminStates: left,
		},
		"no sticky sessions": {
			prepare:  serve(0, func(u *idle.UpstreamUsage) { setInFlight(u); u.Sticky = false }),
			restarts: "a! b c",
		},
	})
}

func TestRollRepairsWithoutWaiting(t *testing.T) {
	failRequests := func(f *fakeCluster, from time.Duration) {
		began := time.Now()
		f.server("a").polled = true
		f.onPoll = func() {
			if a := f.server("a"); !a.isNew && time.Since(began) >= from {
				a.counts.Errors = a.counts.Attempts - min(a.counts.Attempts, uint64(from/time.Second))
			}
		}
	}
	hang := func(s *fakeServer) {
		s.unhealthy = true
		s.webSocket = true
	}
	const left = "a=drain (roll stopped)"
	runCases(t, map[string]rollCase{
		"unhealthy":         {prepare: func(f *fakeCluster, _ *Options) { hang(f.server("a")) }, restarts: "a! b c"},
		"all requests fail": {prepare: func(f *fakeCluster, _ *Options) { failRequests(f, 0) }, restarts: "a! b c"},
		"one failed check": {
			prepare: func(f *fakeCluster, _ *Options) {
				hang(f.server("a"))
				f.after(checkInterval, func() { f.server("a").unhealthy = false })
			},
			err:         "a is not idle",
			adminStates: left,
		},
		"an outage that begins during the roll": {
			prepare:     func(f *fakeCluster, _ *Options) { failRequests(f, 10*time.Second) },
			err:         "a is not idle",
			adminStates: left,
		},
	})
}

func TestRevertForOtherReasonKeepsLogins(t *testing.T) {
	runCases(t, map[string]rollCase{
		"failed command": {
			prepare: func(f *fakeCluster, o *Options) {
				o.Revert = f.revert
				o.Restart = func(ctx context.Context, address string) error {
					if address == "a" {
						return f.restart(ctx, address)
					}
					f.mu.Lock()
					defer f.mu.Unlock()
					f.server("a").webSocket = true
					return errors.New("exit status 3")
				}
			},
			err:         "the revert has failed too: timed out: a is not idle",
			restarts:    "a -b",
			adminStates: "a=drain (roll stopped)",
		},
	})
}
