package clustertest

import (
	"cmp"
	"os"
	"strconv"
)

// withoutLoss repeats maintenance as often as the environment variable ROUNDS says, once by default. Meanwhile every
// write must succeed at a node that runs.
func withoutLoss(maintain func(d *day)) func(d *day) {
	return func(d *day) {
		rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ROUNDS"), "1"))
		if err != nil {
			d.t.Fatalf("ROUNDS: %v", err)
		}
		d.workload.writesMustSucceed.Store(true)
		for range rounds {
			maintain(d)
		}
	}
}

// upkept are the stories of what an operator does to nodes on a good day.
func upkept() []story {
	return []story{
		{"T23", "a node is drained, and its machine starts anew", 3, false, func(d *day) {
			n := d.leader()
			n.shun()
			n.order("node", "drain", "--timeout", "5s")
			n.kill()
			n.start()
		}},
		{"T21b", "all nodes get a new program in place, one after the other", 3, false, withoutLoss(func(d *day) {
			if told, err := d.nodes[0].roll("restart"); err != nil {
				d.t.Errorf("%v: %s", err, told)
			}
		})},
		{"T21c", "weir upgrade runs on each node, one after the other", 3, false, withoutLoss(func(d *day) {
			for _, n := range d.nodes {
				n.upgrade()
			}
		})},
		{"T21", "all nodes are restarted, one after the other", 3, false, withoutLoss(func(d *day) {
			for _, n := range d.nodes {
				n.quit()
				if n.State() != "exit status 0" {
					d.t.Errorf("%s: %s", n.name, n.State())
				}
				n.start()
				d.awaitFormed()
			}
		})},
		{"T29", "keys of cookies change while a node hangs", 3, false, func(d *day) {
			hangs := d.nodes[2]
			hangs.freeze()
			d.rotates(d.nodes[0])
			d.rotates(d.nodes[1])
			hangs.thaw()
			d.awaitFormed()
			d.rotates(hangs)
		}},
	}
}
