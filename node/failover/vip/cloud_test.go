package vip

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/tick"
)

// simHookPath is a program that only simulated hosts have.
const simHookPath = "/nonexistent/move-address"

// simProvider is the API of a cloud provider in a simNetwork, which guards it.
type simProvider struct {
	latency time.Duration
	isDown  bool
	target  *simHost // where the address points
	moves   int
	calls   map[*simHost]int
}

// RunHook calls the provider. Without one, it runs the test's script.
func (h *simHost) RunHook(ctx context.Context, command hook.Command) (string, error) {
	if h.provider == nil {
		return command.Run(ctx)
	}
	var fails, hangs bool
	var latency time.Duration
	h.withLock(func() {
		h.provider.calls[h]++
		fails = h.hookFails || h.provider.isDown
		hangs = h.hookHangs
		latency = h.provider.latency
	})
	if hangs {
		tick.Sleep(ctx, command.Timeout)
		return "", errors.New("killed")
	}
	if !tick.Sleep(ctx, latency) || fails {
		return "access denied", errors.New("exit status 1")
	}
	if command.Args[0] != eventTake {
		h.t.Errorf("the hook was called with %q", command.Args[0])
	}
	h.withLock(func() { h.provider.pointAt(h) })
	return "", nil
}

func (p *simProvider) pointAt(h *simHost) {
	if p.target != h {
		p.moves++
	}
	p.target = h
}

// runCloud runs f in a network of three hosts with one address in "mode=cloud", once for each host as its first holder.
func runCloud(t *testing.T, f func(s *simNetwork, holder *simHost)) {
	t.Parallel()
	for i := range 3 {
		runSimulation(t, 3, 1, func(s *simNetwork) {
			holder := s.hosts[i]
			s.withLock(func() { holder.ready = true })
			s.awaitTarget("the start", 5*time.Second, holder)
			s.checkSettlesOn("the start", holder, 0)
			s.withLock(func() {
				for _, h := range s.hosts {
					h.ready = true
				}
			})
			s.checkSettlesOn("all are ready", holder, 0)
			f(s, holder)
		}, func(s *simNetwork) {
			s.provider = &simProvider{latency: 100 * time.Millisecond, calls: map[*simHost]int{}}
			s.addresses[0].Cloud = true
			s.addresses[0].Run = simHookPath
			for _, h := range s.hosts {
				h.ready = false
			}
		})
	}
}

// awaitTarget waits until the provider points at one of the hosts, and returns that.
func (s *simNetwork) awaitTarget(what string, limit time.Duration, hosts ...*simHost) (target *simHost) {
	s.t.Helper()
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		s.withLock(func() { target = s.provider.target })
		for _, h := range hosts {
			if h == target {
				return h
			}
		}
	}
	s.t.Fatalf("%s: the address has not moved within %v", what, limit)
	return nil
}

// checkSettlesOn checks that after 10 s, and at most a number of moves, the provider points at h and only h claims to hold the address.
func (s *simNetwork) checkSettlesOn(what string, h *simHost, maxMoves int) {
	s.t.Helper()
	s.withLock(func() { s.provider.moves = 0 })
	time.Sleep(10 * time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.provider.target != h || s.provider.moves > maxMoves {
		s.t.Errorf("%s: the address is on node %d after %d moves, want node %d", what, s.provider.target.id, s.provider.moves, h.id)
	}
	for _, o := range s.hosts {
		if holds := len(o.claims) > 0 && o.claims[0].Held; holds != (o == h) && o.frozen == nil {
			s.t.Errorf("%s: node %d claims %+v, but node %d has the address", what, o.id, o.claims, h.id)
		}
	}
}

func (s *simNetwork) others(h *simHost) []*simHost {
	return []*simHost{s.hosts[(h.id+1)%3], s.hosts[(h.id+2)%3]}
}

func TestCloudFailover(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		s.freeze(h, false)
		next := s.awaitTarget("frozen", gapDead, s.others(h)...)
		s.checkSettlesOn("frozen", next, 0)
		s.unfreeze(h)
		s.checkSettlesOn("thawed", next, 0)

		s.withLock(func() { next.ready = false })
		s.checkSettlesOn("drained", s.awaitTarget("drained", gapMoved, s.others(next)...), 0)
	})
}

// A process that resumes counts as alive, with its old claims, before its agent has withdrawn them.
func TestCloudHolderIgnoresTheOldClaimOfAReturningNode(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		s.freeze(h, false)
		next := s.awaitTarget("frozen", gapDead, s.others(h)...)
		s.checkSettlesOn("frozen", next, 0)
		s.withLock(func() { h.gossipsWhileFrozen = true })
		time.Sleep(350 * time.Millisecond)
		s.unfreeze(h)
		s.checkSettlesOn("thawed", next, 0)
	})
}

func TestCloudHookNeedsAMajority(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		s.withLock(func() {
			clear(s.provider.calls)
			h.partition = 1
		})
		next := s.awaitTarget("cut off", gapDead, s.others(h)...)
		time.Sleep(cloudRepeatInterval + time.Second)
		s.withLock(func() {
			if s.provider.calls[h] > 0 {
				s.t.Errorf("a node without a majority ran its hook %d times", s.provider.calls[h])
			}
			s.provider.pointAt(h) // a call from before the partition takes effect late
			h.partition = 0
		})
		s.awaitTarget("healed", time.Second, next)
		s.checkSettlesOn("healed", next, 0)
	})
}

func TestCloudHolderRepeatsItsHookAfterAPartition(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		for _, cutOff := range [][]*simHost{s.others(h)[:1], s.others(h)} {
			s.withLock(func() {
				for i, o := range cutOff {
					o.partition = 1 + i
				}
			})
			time.Sleep(15 * time.Second)
			s.withLock(func() {
				s.provider.pointAt(cutOff[0])
				for _, o := range cutOff {
					o.partition = 0
				}
			})
			s.checkSettlesOn("healed", h, 1)
		}
		s.withLock(func() { s.provider.pointAt(nil) })
		s.awaitTarget("moved by hand", cloudRepeatInterval+time.Second, h)
	})
}

func TestFailedCloudHookHandsTheAddressOn(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		var mostFailures uint64
		for _, broken := range s.others(h) {
			working := s.hosts[3-h.id-broken.id]
			s.withLock(func() {
				broken.hookFails = true
				working.ready = false
				h.ready = false
			})
			time.Sleep(100 * time.Millisecond)
			s.withLock(func() { working.ready = true })
			s.checkSettlesOn("a failed hook", s.awaitTarget("a failed hook", 2*time.Second, working), 0)
			s.withLock(func() {
				broken.hookFails = false
				broken.ready = false
				working.ready = false
				h.ready = true
			})
			s.checkSettlesOn("back", s.awaitTarget("back", gapMoved, h), 0)
			s.withLock(func() {
				broken.ready = true
				working.ready = true
			})
			time.Sleep(hookFailureBackoff)
			mostFailures = max(mostFailures, broken.agent.Status(0).HookFailures)
		}
		if mostFailures != maxHookAttempts { // one of the two nodes was the first choice
			s.t.Errorf("the hook has failed %d times, want %d", mostFailures, maxHookAttempts)
		}
		if h.id > 0 {
			return // once is enough for the slow part
		}
		time.Sleep(hookProblemLifetime)
		for _, o := range s.others(h) {
			if problem := o.agent.Status(0).HookProblem; problem != "" {
				s.t.Errorf("node %d still reports %s", o.id, problem)
			}
		}
	})
}

func TestHungCloudHookIsNotRetried(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		s.withLock(func() { h.hookHangs = true })
		s.putInDoubt(h)
		s.awaitTarget("a hung hook", hookTimeout+time.Second, s.others(h)...)
	})
}

// putInDoubt drains the holder for a moment, in which another node begins a call that may yet take effect.
func (s *simNetwork) putInDoubt(h *simHost) {
	s.withLock(func() {
		s.provider.latency += time.Second
		h.ready = false
	})
	time.Sleep(300 * time.Millisecond)
	s.withLock(func() {
		s.provider.latency -= time.Second
		h.ready = true
	})
}

func TestFailedRepeatMovesNothing(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		s.withLock(func() {
			h.hookFails = true
			h.hookHangs = h.id == 0
		})
		time.Sleep(cloudRepeatInterval + hookTimeout)
		s.checkSettlesOn("a periodic repeat", h, 0)
		if h.agent.Status(0).HookProblem == "" {
			s.t.Error("the failure is not reported")
		}
		state, _ := h.agent.HandOver(upgradeGracePeriod)
		s.startWith(h, func(o *Options) { o.Inherited = state })
		time.Sleep(hookTimeout)
		s.checkSettlesOn("a repeat after an upgrade", h, 0)
	})
}

func TestCloudHooksAreRetriedWhileAllFail(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		s.withLock(func() {
			s.provider.isDown = true
			clear(s.provider.calls)
		})
		s.putInDoubt(h)
		time.Sleep(3 * time.Minute)
		s.checkSettlesOn("the API is down", h, 0)
		for _, o := range s.hosts {
			status := o.agent.Status(0)
			if want := `take: exit status 1; output: "access denied"`; status.HookProblem != want {
				s.t.Errorf("node %d reports %q, want %q", o.id, status.HookProblem, want)
			}
			if status.HookFailures <= maxHookAttempts || status.HookFailures > 50 {
				s.t.Errorf("the hook of node %d has failed %d times in 3 minutes", o.id, status.HookFailures)
			}
		}

		// Whichever node is the last candidate, the one that works must get its turn.
		working := s.others(h)[0]
		s.withLock(func() {
			s.provider.isDown = false
			for _, o := range s.others(working) {
				o.hookFails = true
			}
		})
		s.awaitTarget("one hook works", hookFailureBackoff+2*time.Second, working)
		s.checkSettlesOn("one hook works", working, 0)
	})
}

func TestPreferredNodeWithAFailedHookInterruptsNothing(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		preferred := s.others(h)[0]
		preferred.agent.Close(func() {})
		s.withLock(func() { preferred.hookFails = true })
		s.startWith(preferred, func(o *Options) { o.NodeName = "" }) // the addresses have an empty "prefer="
		for range 4 {
			s.checkSettlesOn("the preferred node fails", h, 0)
		}
		s.withLock(func() { preferred.hookFails = false })
		s.awaitTarget("the preferred node works", hookFailureBackoff+time.Second, preferred)
	})
}

func TestCloudAddressStaysDuringAnUpgrade(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		handOver := func() Handover {
			state, err := h.agent.HandOver(upgradeGracePeriod)
			if err != nil {
				s.t.Fatal(err)
			}
			time.Sleep(200 * time.Millisecond) // unlike real gossip, the simulation spreads readiness faster than claims
			s.withLock(func() { h.ready = false })
			return state
		}
		state := handOver()
		time.Sleep(3 * time.Second)
		s.startWith(h, func(o *Options) { o.Inherited = state })
		s.checkSettlesOn("the new process starts", h, 0)
		s.withLock(func() { h.ready = true })
		s.checkSettlesOn("upgraded", h, 0)

		handOver()
		s.awaitTarget("both processes are gone", upgradeGracePeriod+time.Second, s.others(h)...)
	})
}

func TestShutdownWaitsUntilTheProviderHasMovedTheAddress(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		s.withLock(func() {
			s.provider.latency = 8 * time.Second
			h.ready = false
		})
		h.agent.Reconcile(nil)
		next := s.awaitTarget("drained", time.Millisecond, s.others(h)...)

		s.withLock(func() {
			for _, o := range s.hosts {
				o.ready = false
			}
		})
		time.Sleep(time.Second)
		began := time.Now()
		next.agent.Reconcile(nil)
		if took := time.Since(began); took > time.Second {
			s.t.Errorf("the last node has waited for %v", took)
		}
	})
}

func TestLoopbackAddressIsTrustedOnlyWhileItIsRenewed(t *testing.T) {
	t.Parallel()
	runSimulation(t, 0, 0, func(s *simNetwork) {
		addr := netip.MustParseAddr("203.0.113.10")
		var problem string
		var err error
		var calls int
		l := StartLoopback([]netip.Addr{addr}, func() ([]string, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			calls++
			if calls == 1 {
				return nil, errors.New("slow to start")
			}
			return []string{problem}, err
		}, nil)
		defer l.Close()
		check := func(after time.Duration, want string) {
			t.Helper()
			time.Sleep(after)
			if got := l.Problem(addr); (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		check(0, "")
		check(time.Minute+time.Second, "")
		s.withLock(func() { err = errors.New("no response") })
		check(loopbackTrustPeriod/2, "")
		check(loopbackTrustPeriod/2, "no response")
		s.withLock(func() { err = nil })
		check(loopbackRenewInterval, "")
		s.withLock(func() { problem = "denied" })
		check(loopbackRenewInterval, "denied")
	})
}

// A holder that repeats its hook just as another node takes the address may be the last to reach the provider.
func TestCloudHolderRepeatsItsHookAfterItsPredecessorReleases(t *testing.T) {
	runCloud(t, func(s *simNetwork, h *simHost) {
		s.withLock(func() { h.ready = false })
		next := s.awaitTarget("drained", gapMoved, s.others(h)...)
		s.withLock(func() { s.provider.pointAt(h) })
		s.checkSettlesOn("a late call of the former holder", next, 1)
	})
}
