package sharedload

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

var leastConn = config.BalancingMethod{Kind: config.LeastConn}

// measure returns the latency of 12 backends at 80 % load. Half of them have the slowdown.
func measure(t *testing.T, s setup, meanWork, slowdown time.Duration) (l latency) {
	requests := 1500
	if program.Measuring() {
		requests = 20_000
	}
	s.servers = 12
	s.method = leastConn
	simulate(t, s, func(c *cluster) {
		for _, b := range c.backends[:6] {
			b.slowdown = slowdown
		}
		l = c.sendPoisson(requests, meanWork)
	})
	return l
}

func TestFiveNodesBalanceLikeOne(t *testing.T) {
	t.Parallel()
	one := measure(t, setup{nodes: 1, withoutSync: true}, 50*time.Millisecond, 0)
	five := measure(t, setup{nodes: 5}, 50*time.Millisecond, 0)
	if five.mean > one.mean*115/100 {
		t.Errorf("five nodes have %v, and one has %v", five, one)
	}
}

func TestSyncIsNoWorseThanLocalCounts(t *testing.T) {
	testtier.Slow(t)
	for name, test := range map[string]struct {
		setup
		meanWork, slowdown time.Duration
	}{
		"1 ms backends":    {setup: setup{nodes: 5}, meanWork: time.Millisecond},
		"unequal backends": {setup: setup{nodes: 5}, meanWork: 25 * time.Millisecond, slowdown: 2},
		"25 nodes":         {setup: setup{nodes: 25}, meanWork: 50 * time.Millisecond},
		"20 ms each way":   {setup: setup{nodes: 5, delay: 20 * time.Millisecond}, meanWork: 50 * time.Millisecond},
		"100 ms each way":  {setup: setup{nodes: 5, delay: 100 * time.Millisecond}, meanWork: 50 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			with := measure(t, test.setup, test.meanWork, test.slowdown)
			test.withoutSync = true
			without := measure(t, test.setup, test.meanWork, test.slowdown)
			t.Logf("with sync: %v; without: %v", with, without)
			if with.mean > without.mean*120/100 { // the margin is for chance; trusting stale counts doubles the latency
				t.Fail()
			}
		})
	}
}

func TestLastingRequestsCountAmongShortOnes(t *testing.T) {
	t.Parallel()
	for _, method := range []config.BalancingMethod{
		leastConn,
		{Kind: config.LeastTime, Time: config.LeastTimeHeader},
		{Kind: config.Random, Two: true},
	} {
		simulate(t, setup{nodes: 3, servers: 2, method: method}, func(c *cluster) {
			saturate(c.members, 3, 100*time.Microsecond, 20*time.Millisecond)
			for range 10 {
				c.members[1].mustOpen("0")
			}
			late := c.addNode()
			time.Sleep(time.Second) // simulated
			for _, n := range slices.Repeat([]*node{c.members[0], c.members[2], late}, 3) {
				if n.mustOpen("").server == 0 {
					c.t.Errorf("with %v, %s chooses the busy server", method.Kind, n.name)
				}
			}
		})
	}
}

func TestCountsOfSilentCoordinatorExpire(t *testing.T) {
	t.Parallel()
	simulate(t, setup{nodes: 2, servers: 2, method: leastConn}, func(c *cluster) {
		c.members[0].mustOpen("0")
		time.Sleep(time.Second) // simulated
		c.members[0].side.Store(1)
		n := c.members[1]
		for range 10 {
			if elapsed := n.serve(50 * time.Millisecond); elapsed != 50*time.Millisecond {
				c.t.Errorf("a request takes %v", elapsed)
			}
		}
		if c.backends[0].peak != 2 {
			c.t.Error("after half a second, the node still avoids the server that was busy")
		}
	})
}

func TestMessageRateIsBounded(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 25} {
		simulate(t, setup{nodes: nodes, servers: 12, method: leastConn, maxConns: 2, queue: true}, func(c *cluster) {
			before := c.messages()
			start := time.Now()
			saturate(c.members, 50, 5*time.Millisecond, 500*time.Millisecond)
			for i, sent := range c.messages() {
				limit := 1000.0
				if i == 0 {
					limit += 4000
				}
				if rate := float64(sent-before[i]) / time.Since(start).Seconds(); rate > limit*1.02 {
					c.t.Errorf("node %d of %d sends %.0f messages per second", i, nodes, rate)
				}
			}
			c.members[1].mustOpen("")
			time.Sleep(time.Second) // simulated
			before = c.messages()
			time.Sleep(10 * time.Second) // simulated
			if after := c.messages(); !slices.Equal(before, after) {
				c.t.Errorf("without new requests, the messages rise from %v to %v", before, after)
			}
		})
	}
}
