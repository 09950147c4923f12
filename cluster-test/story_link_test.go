package clustertest

import (
	"time"

	"github.com/weir-lb/weir/cluster-test/network"
)

// cut are the stories of cables.
func cut() []story {
	return []story{
		{"T05", "the leader is cut off from the other nodes", 3, true, func(d *day) {
			leader := d.leader()
			d.split(leader)
			d.writes(d.others(leader)[0])
			d.refuses(leader)
			d.served(leader)
			d.net.Heal()
		}},
		{"T05b", "the cable of the leader is pulled", 3, true, func(d *day) {
			leader := d.leader()
			leader.unplug()
			d.writes(d.others(leader)[0])
			leader.plug()
		}},
		{"T06", "five nodes fall apart into two, two and one", 5, true, func(d *day) {
			d.split(d.nodes[0], d.nodes[1])
			d.split(d.nodes[4])
			for _, n := range d.nodes {
				d.refuses(n)
				d.served(n)
			}
			d.net.Heal()
		}},
		{"T07", "what the leader sends does not reach a node, and the reverse", 3, true, func(d *day) {
			leader := d.leader()
			n := d.others(leader)[0]
			d.net.Block(leader.host, n.host)
			d.served(n)
			d.writes(d.others(leader)[1])
			d.adds(n) // through the third
			d.net.Heal()
			d.awaitFormed()
			leader = d.leader()
			n = d.others(leader)[0]
			d.net.Block(n.host, leader.host)
			d.served(n)
			d.writes(d.others(leader)[1])
			d.net.Heal()
		}},
		{"T08", "two nodes do not reach each other, and a third reaches both", 3, true, func(d *day) {
			leader := d.leader()
			others := d.others(leader)
			d.net.Split(hosts(others[0]), hosts(others[1]))
			d.lasts(5 * time.Second)
			d.awaitFormed() // nobody is dead to anybody
			if now := d.leader(); now != leader {
				d.t.Errorf("%s leads, no longer %s", now.name, leader.name)
			}
			d.net.Heal()
		}},
		{"T09", "one node alone does not reach a server", 3, true, func(d *day) {
			n := d.nodes[0]
			n.shun() // who is signed in at that server would have to sign in again
			d.net.Split(hosts(n), []*network.Host{d.hosts["one"]})
			n.awaitSeen("two")
			for _, other := range d.others(n) {
				if state, err := other.state(d.apps["one"]); err != nil || state != "up" {
					d.t.Errorf("on %s it is %s, %v", other.name, state, err)
				}
			}
			d.net.Heal()
			d.everywhere("one two")
			n.arrive()
		}},
		{"T42", "a partition heals, and the same node is cut off again", 3, true, partitionTwice},
		{"T11", "a fifth of all packets of UDP is lost, then all", 3, true, func(d *day) {
			for _, percent := range []int{20, 100} {
				d.net.Lose(percent, true)
				d.lasts(5 * time.Second)
				d.awaitFormed()
				d.writes(d.nodes[0])
			}
			d.net.Heal()
		}},
	}
}

// partitionTwice checks that logins made during a partition are on all nodes before the next one.
func partitionTwice(d *day) {
	n := d.others(d.leader())[0]
	d.split(n)
	d.lasts(5 * time.Second) // until the others take it for dead
	d.net.Heal()
	d.lasts(reconnectTime + 2*propagationTime)
	d.split(n)
	d.lasts(2 * time.Second)
	d.net.Heal()
}
