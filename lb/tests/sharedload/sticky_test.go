package sharedload

import (
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

func TestStickyRequestPassesQueueOfOthers(t *testing.T) {
	t.Parallel()
	for _, withoutSync := range []bool{false, true} {
		simulate(t, setup{nodes: 3, servers: 2, maxConns: 2, queue: true, drainsFirst: true, withoutSync: withoutSync}, func(c *cluster) {
			elsewhere := []*request{c.members[1].mustOpen("0"), c.members[1].mustOpen("0")} // the slots are on another node
			var strangers sync.WaitGroup
			for range 8 {
				strangers.Go(func() { c.members[0].serve(8 * time.Second) })
			}
			time.Sleep(time.Second) // simulated
			for _, r := range elsewhere {
				r.close()
			}
			time.Sleep(time.Second) // simulated
			start := time.Now()
			r := c.members[0].mustOpen("0")
			if waited := time.Since(start); r.server != 0 || waited > 50*time.Millisecond {
				t.Errorf("withoutSync=%v: got server %d after %v", withoutSync, r.server, waited)
			}
			r.close()
			strangers.Wait()
		})
	}
}

// A page makes six calls at once through all nodes, and its server takes four.
func TestHeldRequestsGetSlotsOfTheirServer(t *testing.T) {
	t.Parallel()
	for _, queue := range []bool{false, true} {
		s := setup{nodes: 3, servers: 2, maxConns: 4, queue: queue, hold: config.StickyHold{On: true, Time: 5 * time.Second}}
		simulate(t, s, func(c *cluster) {
			for _, nodes := range []int{1, 2, 3} {
				start := time.Now()
				var calls sync.WaitGroup
				for i := range 6 {
					calls.Go(func() {
						r := c.members[i%nodes].open("1")
						if r == nil || r.server != 1 {
							t.Errorf("queue=%v, %d nodes: call %d did not get its server", queue, nodes, i)
							return
						}
						time.Sleep(300 * time.Millisecond) // simulated
						r.close()
					})
				}
				time.Sleep(100 * time.Millisecond) // simulated
				if waited := c.members[0].serve(0); waited > 20*time.Millisecond {
					t.Errorf("queue=%v, %d nodes: a new client waits %v for the other server", queue, nodes, waited)
				}
				calls.Wait()
				if took := time.Since(start); took > 650*time.Millisecond {
					t.Errorf("queue=%v, %d nodes: the page took %v", queue, nodes, took)
				}
				c.checkPeak(4)
			}
		})
	}
}

func TestExpiredHoldBorrowsSlotOfOtherServer(t *testing.T) {
	t.Parallel()
	simulate(t, setup{nodes: 3, servers: 2, maxConns: 1, hold: config.StickyHold{On: true, Time: 2 * time.Second}}, func(c *cluster) {
		c.members[1].mustOpen("0").close()
		c.members[2].mustOpen("1")
		start := time.Now()
		r := c.members[0].mustOpen("1")
		if waited := time.Since(start); r.server != 0 || waited.Round(100*time.Millisecond) != 2*time.Second {
			t.Errorf("got server %d after %v", r.server, waited)
		}
	})
}

// Under a load that keeps both servers nearly full, no request waits out its hold.
func TestHeldRequestsDoNotStarve(t *testing.T) {
	t.Parallel()
	simulate(t, setup{nodes: 3, servers: 2, maxConns: 2, queue: true, hold: config.StickyHold{On: true, Time: time.Second}}, func(c *cluster) {
		var clients sync.WaitGroup
		for i := range 18 {
			clients.Go(func() {
				server := i / 3 % 3
				for range 30 {
					r := c.members[i%3].open([]string{"0", "1", ""}[server])
					if r == nil || (server < 2 && r.server != server) {
						t.Errorf("client %d did not get its server", i)
						return
					}
					time.Sleep(20 * time.Millisecond) // simulated
					r.close()
				}
			})
		}
		clients.Wait()
		c.checkPeak(2)
	})
}
