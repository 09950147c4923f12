package scenarios

import (
	"cmp"
	"os"
	"strconv"
)

// withoutLoss repeats maintenance ROUNDS times (an environment variable, 1 by default). Every write on a running node
// must succeed meanwhile.
func withoutLoss(maintain func(d *scenarioEnv)) func(d *scenarioEnv) {
	return func(d *scenarioEnv) {
		rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ROUNDS"), "1"))
		if err != nil {
			d.T.Fatalf("ROUNDS: %v", err)
		}
		d.workload.writesMustSucceed.Store(true)
		for range rounds {
			maintain(d)
		}
	}
}

// maintenanceScenarios returns the scenarios of planned maintenance.
func maintenanceScenarios() []scenario {
	return []scenario{
		{"T23", "a node is drained, and its machine reboots", 3, false, func(d *scenarioEnv) {
			n := d.Leader()
			n.MarkUnreachable()
			n.CLI("node", "drain", "--timeout", "5s")
			n.Kill()
			n.Start()
		}},
		{"T21b", "weir cluster restart replaces each node's process in turn", 3, false, withoutLoss(func(d *scenarioEnv) {
			if output, err := d.Nodes[0].Roll("restart"); err != nil {
				d.T.Errorf("%v: %s", err, output)
			}
		})},
		{"T21c", "weir upgrade runs on each node in turn", 3, false, withoutLoss(func(d *scenarioEnv) {
			for _, n := range d.Nodes {
				n.Upgrade()
			}
		})},
		{"T21", "each node is stopped and started in turn", 3, false, withoutLoss(func(d *scenarioEnv) {
			for _, n := range d.Nodes {
				n.Quit()
				if n.ExitStatus() != "exit status 0" {
					d.T.Errorf("%s: %s", n.Name, n.ExitStatus())
				}
				n.Start()
				d.AwaitFormed()
			}
		})},
		{"T29", "cookie keys rotate while a node hangs", 3, false, func(d *scenarioEnv) {
			hangs := d.Nodes[2]
			hangs.Freeze()
			d.rotateCookieKey(d.Nodes[0])
			d.rotateCookieKey(d.Nodes[1])
			d.summary.awaitDetection()
			hangs.Thaw()
			d.AwaitFormed()
			d.rotateCookieKey(hangs)
		}},
	}
}
