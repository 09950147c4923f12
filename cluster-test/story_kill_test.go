package clustertest

import (
	"math/rand/v2"
	"time"
)

// killed are the stories of nodes that die, hang, and come back.
func killed() []story {
	return []story{
		{"T01", "the leader is killed, and the next one", 3, false, func(d *day) {
			for range 2 {
				leader := d.leader()
				leader.kill()
				d.writes(d.running()[0])
				leader.start()
				d.awaitFormed()
			}
		}},
		{"T02", "two of five nodes are killed, then a third", 5, false, func(d *day) {
			d.nodes[0].kill()
			d.nodes[1].kill()
			d.writes(d.nodes[2])
			d.nodes[2].kill()
			d.refuses(d.nodes[3])
			d.nodes[0].start()
			d.writes(d.nodes[3])
			d.nodes[1].start()
			d.nodes[2].start()
		}},
		{"T03", "all nodes are killed, and start in another order", 3, false, func(d *day) {
			d.each((*clusterNode).kill)
			order := rand.Perm(len(d.nodes))
			d.nodes[order[0]].start()
			d.served(d.nodes[order[0]]) // though nobody leads
			d.nodes[order[1]].start()
			d.writes(d.nodes[order[1]])
			d.nodes[order[2]].start()
		}},
		{"T04", "the leader hangs for a moment, and for seven seconds", 3, false, func(d *day) {
			for _, lasting := range []time.Duration{300 * time.Millisecond, 7 * time.Second} {
				leader := d.leader()
				leader.freeze()
				d.lasts(lasting)
				leader.thaw()
				d.awaitFormed()
				if logged("the disk has not answered", leader) == nil {
					d.t.Errorf("%s takes its own pause for a disk that hangs", leader.name)
				}
			}
		}},
		{"T41", "a follower is stopped, misses many writes, and starts again", 3, false, func(d *day) {
			n := d.others(d.leader())[0]
			n.quit()
			d.lasts(5 * time.Second)
			n.start()
			d.lasts(time.Second)
		}},
		{"T37", "all nodes get but a fifth of a processor", 3, false, func(d *day) {
			leader := d.leader()
			d.starve(8 * time.Second)
			if now := d.leader(); now != leader {
				d.t.Errorf("%s leads, no longer %s", now.name, leader.name)
			}
		}},
	}
}
