package sharedload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func (c *cluster) checkPeak(want int) {
	c.t.Helper()
	if peak := c.takePeak(); peak != want {
		c.t.Errorf("a server has had %d requests at once, want %d", peak, want)
	}
}

// checkAllSlots checks that each node can use all slots without much delay.
func (c *cluster) checkAllSlots(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		var requests []*request
		for range c.servers * c.maxConns {
			start := time.Now()
			requests = append(requests, n.mustOpen(""))
			if waited := time.Since(start); waited > 20*time.Millisecond+10*c.delay {
				c.t.Errorf("%s waits %v for a free slot", n.name, waited)
			}
		}
		for _, r := range requests {
			r.close()
		}
	}
}

func TestAnyNodeCanUseAllSlotsAndNoMore(t *testing.T) {
	t.Parallel()
	for _, maxConns := range []int{1, 2, 50} {
		simulate(t, setup{nodes: 3, servers: 2, maxConns: maxConns}, func(c *cluster) {
			c.checkAllSlots(c.members...)
			for i := range 2 * maxConns {
				c.members[i%3].mustOpen("")
			}
			start := time.Now()
			for _, n := range c.members {
				if n.open("") != nil || time.Since(start) > 100*time.Millisecond {
					c.t.Errorf("%s does not refuse a further request quickly", n.name)
				}
			}
			c.checkPeak(maxConns)
		})
	}
}

// Each request begins before its node can know that the previous one has ended.
func TestFreeSlotOnAnotherNodeMovesNoClient(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		setup
		route string
	}{
		"sticky":            {setup: setup{servers: 3}, route: "1"},
		"sticky with queue": {setup: setup{servers: 3, queue: true}, route: "1"},
		"sticky and far":    {setup: setup{servers: 3, delay: 50 * time.Millisecond}, route: "1"},
		"hash":              {setup: setup{servers: 3, method: config.BalancingMethod{Kind: config.IPHash}}},
		"backup":            {setup: setup{servers: 2, backups: 1, queue: true}},
	} {
		test.nodes = 3
		test.maxConns = 1
		simulate(t, test.setup, func(c *cluster) {
			r := c.members[0].mustOpen(test.route)
			home := r.server
			for i := range 8 {
				time.Sleep(time.Second) // simulated
				r.close()
				r = c.members[i%3].mustOpen(test.route)
				if r.server != home {
					c.t.Errorf("%s: request %d gets server %d instead of %d", name, i, r.server, home)
				}
			}
			if c.members[2].mustOpen(test.route).server == home {
				c.t.Errorf("%s: a second request gets the full server", name)
			}
		})
	}
}

func TestQueueKeepsOrderAcrossNodes(t *testing.T) {
	t.Parallel()
	simulate(t, setup{nodes: 3, servers: 1, maxConns: 1, queue: true}, func(c *cluster) {
		nodes := []int{1, 1, 2, 1, 0, 0, 2, 1, 2, 0}
		endedAt := make([]int64, len(nodes))
		var running sync.WaitGroup
		for i, n := range nodes {
			running.Go(func() {
				c.members[n].serve(time.Second)
				endedAt[i] = c.now()
			})
			time.Sleep(20 * time.Millisecond) // simulated
		}
		running.Wait()
		if !slices.IsSorted(endedAt) {
			c.t.Errorf("the requests end at %v", endedAt)
		}
	})
}

func TestSaturatedNodesShareThroughput(t *testing.T) {
	t.Parallel()
	for _, work := range []time.Duration{2 * time.Millisecond, 50 * time.Millisecond} {
		var one, five []int
		s := setup{nodes: 5, servers: 2, maxConns: 1, queue: true}
		simulate(t, s, func(c *cluster) {
			one = saturate(c.members[:1], 20, work, 500*work)
			five = saturate(c.members, 20, work, 500*work)
			c.checkPeak(1)
		})
		if sum(five) < sum(one)*90/100 || slices.Min(five) < slices.Min(one)/2 {
			t.Errorf("with %v of work, the clients of five nodes send %v requests, and those of one %v", work, five, one)
		}
	}
}

func TestSlotsOfSilentNodeReturn(t *testing.T) {
	t.Parallel()
	// The failure detector notices nothing, as when only the connections fail.
	for silent, limit := range []time.Duration{7 * time.Second, 3 * time.Second} {
		simulate(t, setup{nodes: 3, servers: 1, maxConns: 1, queue: true}, func(c *cluster) {
			held := c.members[silent].mustOpen("")
			time.Sleep(time.Second) // simulated
			c.members[silent].side.Store(1)
			held.close()
			if elapsed := c.members[2].serve(0); elapsed > limit {
				c.t.Errorf("the slot of node %d returns after %v", silent, elapsed)
			}
		})
	}
}

func TestUnreachedLimitNeedsNoCoordinator(t *testing.T) {
	t.Parallel()
	simulate(t, setup{nodes: 3, servers: 2, maxConns: 100}, func(c *cluster) {
		c.members[0].side.Store(1)
		for range 100 {
			if elapsed := c.members[2].serve(100 * time.Millisecond); elapsed != 100*time.Millisecond {
				c.t.Fatalf("a request takes %v", elapsed)
			}
		}
	})
}

func TestEachSideOfPartitionHasTheLimit(t *testing.T) {
	t.Parallel()
	simulate(t, setup{nodes: 4, servers: 1, maxConns: 2, queue: true}, func(c *cluster) {
		var clients sync.WaitGroup
		clients.Go(func() { saturate(c.members, 12, 50*time.Millisecond, 10*time.Second) })
		for _, phase := range []struct{ side, peak int }{{side: 1, peak: 4}, {side: 0, peak: 2}} {
			for _, n := range c.members[2:] {
				n.side.Store(int32(phase.side))
				n.seenSide.Store(int32(phase.side))
			}
			time.Sleep(3 * time.Second) // simulated
			c.takePeak()
			time.Sleep(2 * time.Second) // simulated
			c.checkPeak(phase.peak)
		}
		clients.Wait()
		c.checkAllSlots(c.members...)
	})
}

func TestOpenRequestsCountAcrossReloadsAndCoordinators(t *testing.T) {
	t.Parallel()
	simulate(t, setup{nodes: 3, servers: 1, maxConns: 3, withoutSync: true}, func(c *cluster) {
		first := c.members[1].mustOpen("")
		second := c.members[1].mustOpen("")
		expect := func(event string, hasSlot bool) {
			time.Sleep(time.Second) // simulated
			r := c.members[2].open("")
			if (r != nil) != hasSlot {
				c.t.Fatalf("after %s, the request has a slot: %v", event, !hasSlot)
			}
			if r != nil {
				r.close()
			}
		}
		for _, maxConns := range []int{2, 3, 1} {
			for _, n := range c.members {
				n.reload(setup{servers: 1, maxConns: maxConns})
			}
			expect(fmt.Sprint("max_conns=", maxConns), maxConns == 3)
		}
		first.close()
		c.members[0].cancel()
		expect("the stop of the coordinator", false)
		second.close()
		expect("the last request", true)
	})
}

// TestChangesLoseNoSlot mixes sticky, retried and canceled requests with reloads and with replacements of the coordinator.
func TestChangesLoseNoSlot(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for seed := range 8 {
		s := setup{nodes: 6, servers: 3, method: leastConn, maxConns: 1 + seed%2, queue: seed&2 != 0, delay: lanDelay << (seed & 4)}
		simulate(t, s, func(c *cluster) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			var running sync.WaitGroup
			for i := range 600 {
				n := c.members[3+random.IntN(len(c.members)-3)]
				if i%200 == 100 {
					c.members[i/200].cancel()
					c.addNode()
				}
				if random.IntN(20) == 0 {
					changed := s
					changed.servers = 1 + random.IntN(3)
					n.reload(changed)
				}
				choices := rand.New(rand.NewPCG(uint64(seed), uint64(i)))
				running.Go(func() { n.sendErratically(choices) })
				time.Sleep(exponential(random, 10*time.Millisecond)) // simulated
			}
			running.Wait()
			for _, n := range c.members {
				n.reload(s)
			}
			time.Sleep(time.Second) // simulated
			c.checkAllSlots(c.members[3:]...)
			c.checkPeak(s.maxConns)
		})
	}
}

func (n *node) sendErratically(random *rand.Rand) {
	r := &request{node: n}
	r.args.PlainStickyID = []byte([]string{"", "", "0", "2"}[random.IntN(4)])
	canceled := make(chan struct{})
	time.AfterFunc(time.Millisecond<<random.IntN(10), func() { close(canceled) })
	for attempts := 1 + random.IntN(2); attempts > 0 && r.pick(canceled); attempts-- {
		time.Sleep(exponential(random, 30*time.Millisecond)) // simulated
		r.close()
	}
}

func TestSharedPickDoesNotAllocate(t *testing.T) {
	simulate(t, setup{nodes: 2, servers: 3, method: leastConn, maxConns: 100}, func(c *cluster) {
		r := &request{node: c.members[1]}
		allocations := testing.AllocsPerRun(1000, func() {
			r.args.Reset()
			r.pick(nil)
			r.close()
		})
		if allocations != 0 {
			c.t.Errorf("a request has %v allocations", allocations)
		}
	})
}
