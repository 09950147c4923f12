package clustertest

import (
	"math/rand/v2"
	"sync"
	"time"
)

// crashScenarios returns the scenarios in which nodes die, hang and come back.
func crashScenarios() []scenario {
	return []scenario{
		{"T01", "the leader is killed, and then the next leader", 3, false, func(d *scenarioEnv) {
			for range 2 {
				leader := d.leader()
				leader.kill()
				d.awaitWritable(d.running()[0])
				leader.start()
				d.awaitFormed()
			}
		}},
		{"T02", "two of five nodes are killed, then a third", 5, false, func(d *scenarioEnv) {
			d.nodes[0].kill()
			d.nodes[1].kill()
			d.awaitWritable(d.nodes[2])
			d.nodes[2].kill()
			d.checkRejectsWrites(d.nodes[3])
			d.nodes[0].start()
			d.awaitWritable(d.nodes[3])
			d.nodes[1].start()
			d.nodes[2].start()
		}},
		{"T03", "all nodes are killed and restart in random order", 3, false, func(d *scenarioEnv) {
			d.forEachNode((*clusterNode).kill)
			order := rand.Perm(len(d.nodes))
			d.nodes[order[0]].start()
			d.checkServes(d.nodes[order[0]]) // even without a leader
			d.nodes[order[1]].start()
			d.awaitWritable(d.nodes[order[1]])
			d.nodes[order[2]].start()
		}},
		{"T04", "the leader hangs for 300 ms, then for 7 s", 3, false, func(d *scenarioEnv) {
			for _, lasting := range []time.Duration{300 * time.Millisecond, 7 * time.Second} {
				leader := d.leader()
				leader.freeze()
				d.sleep(lasting)
				var read sync.WaitGroup // the leader finds this request waiting when it resumes, and must not answer from its old state
				read.Go(func() { d.history.read(d.t.Context(), leader, scenarioOperators, scenarioServers) })
				d.sleep(50 * time.Millisecond)
				leader.thaw()
				read.Wait()
				d.awaitFormed()
				if checkLogged("disk operation timed out", leader) == nil {
					d.t.Errorf("%s reports its own pause as a hung disk", leader.name)
				}
			}
		}},
		{"T41", "a follower stops, misses many writes and restarts", 3, false, func(d *scenarioEnv) {
			n := d.others(d.leader())[0]
			n.quit()
			d.sleep(5 * time.Second)
			n.start()
			d.sleep(time.Second)
		}},
		{"T37", "all nodes are throttled to 20% of a CPU", 3, false, func(d *scenarioEnv) {
			leader := d.leader()
			d.throttleCPU(8 * time.Second)
			if now := d.leader(); now != leader {
				d.t.Errorf("leader is %s, want it to remain %s", now.name, leader.name)
			}
		}},
	}
}
