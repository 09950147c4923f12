package scenarios

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// crashScenarios returns the scenarios in which nodes die, hang and come back.
func crashScenarios() []scenario {
	return []scenario{
		{"T01", "the leader is killed, and then the next leader", 3, false, func(d *scenarioEnv) {
			for range 2 {
				leader := d.Leader()
				leader.Kill()
				d.awaitWritable(d.Running()[0])
				leader.Start()
				d.AwaitFormed()
			}
		}},
		{"T02", "two of five nodes are killed, then a third", 5, false, func(d *scenarioEnv) {
			d.Nodes[0].Kill()
			d.Nodes[1].Kill()
			d.awaitWritable(d.Nodes[2])
			d.Nodes[2].Kill()
			d.checkRejectsWrites(d.Nodes[3])
			d.Nodes[0].Start()
			d.awaitWritable(d.Nodes[3])
			d.Nodes[1].Start()
			d.Nodes[2].Start()
		}},
		{"T03", "all nodes are killed and restart in random order", 3, false, func(d *scenarioEnv) {
			d.ForEachNode((*harness.Node).Kill)
			order := rand.Perm(len(d.Nodes))
			d.Nodes[order[0]].Start()
			d.checkServes(d.Nodes[order[0]]) // even without a leader
			d.Nodes[order[1]].Start()
			d.awaitWritable(d.Nodes[order[1]])
			d.Nodes[order[2]].Start()
		}},
		{"T04", "the leader hangs for 300 ms, then for 7 s", 3, false, func(d *scenarioEnv) {
			for _, lasting := range []time.Duration{300 * time.Millisecond, 7 * time.Second} {
				leader := d.Leader()
				leader.Freeze()
				d.sleep(lasting)
				var read sync.WaitGroup // the leader finds this request waiting when it resumes, and must not answer from its old state
				read.Go(func() { d.history.read(d.T.Context(), leader, scenarioOperators, scenarioServers) })
				d.sleep(50 * time.Millisecond)
				leader.Thaw()
				read.Wait()
				d.AwaitFormed()
				if harness.CheckLogged("disk operation timed out", leader) == nil {
					d.T.Errorf("%s reports its own pause as a hung disk", leader.Name)
				}
			}
		}},
		{"T41", "a follower stops, misses many writes and restarts", 3, false, func(d *scenarioEnv) {
			n := d.others(d.Leader())[0]
			n.Quit()
			d.sleep(5 * time.Second)
			n.Start()
			d.sleep(time.Second)
		}},
		{"T37", "all nodes are throttled to 20% of a CPU", 3, false, func(d *scenarioEnv) {
			leader := d.Leader()
			d.throttleCPU(8 * time.Second)
			if now := d.Leader(); now != leader {
				d.T.Errorf("leader is %s, want it to remain %s", now.Name, leader.Name)
			}
		}},
	}
}
