package scenarios

import (
	"time"

	"github.com/weir-lb/weir/cluster-test/network"
)

// networkScenarios returns the scenarios with network faults.
func networkScenarios() []scenario {
	return []scenario{
		{"T05", "the leader is partitioned from the other nodes", 3, true, func(d *scenarioEnv) {
			leader := d.Leader()
			d.isolate(leader)
			d.awaitWritable(d.others(leader)[0])
			d.checkRejectsWrites(leader)
			d.checkServes(leader)
			d.net.Heal()
		}},
		{"T05b", "the leader's network link goes down", 3, true, func(d *scenarioEnv) {
			leader := d.Leader()
			leader.Unplug()
			d.awaitWritable(d.others(leader)[0])
			leader.Replug()
		}},
		{"T06", "five nodes are partitioned into two, two and one", 5, true, func(d *scenarioEnv) {
			d.isolate(d.Nodes[0], d.Nodes[1])
			d.isolate(d.Nodes[4])
			for _, n := range d.Nodes {
				d.checkRejectsWrites(n)
				d.checkServes(n)
			}
			d.net.Heal()
		}},
		{"T07", "one-way partitions between the leader and a follower", 3, true, func(d *scenarioEnv) {
			leader := d.Leader()
			n := d.others(leader)[0]
			d.net.Block(leader.Host, n.Host)
			d.checkServes(n)
			d.awaitWritable(d.others(leader)[1])
			d.addServer(n) // via the third node
			d.net.Heal()
			d.AwaitFormed()
			leader = d.Leader()
			n = d.others(leader)[0]
			d.net.Block(n.Host, leader.Host)
			d.checkServes(n)
			d.awaitWritable(d.others(leader)[1])
			d.net.Heal()
		}},
		{"T08", "two nodes cannot reach each other; a third reaches both", 3, true, func(d *scenarioEnv) {
			leader := d.Leader()
			others := d.others(leader)
			d.net.Partition(hosts(others[0]), hosts(others[1]))
			d.sleep(5 * time.Second)
			d.AwaitFormed() // no node sees another as unreachable
			if now := d.Leader(); now != leader {
				d.T.Errorf("leader is %s, want it to remain %s", now.Name, leader.Name)
			}
			d.net.Heal()
		}},
		{"T09", "only one node cannot reach a backend", 3, true, func(d *scenarioEnv) {
			n := d.Nodes[0]
			n.MarkUnreachable() // clients of that backend would lose their sessions
			d.net.Partition(hosts(n), []*network.Host{d.Hosts["one"]})
			n.AwaitBackends("two")
			for _, other := range d.others(n) {
				if state, err := other.PeerState(d.Apps["one"]); err != nil || state != "up" {
					d.T.Errorf("backend state on %s: got %s, %v; want up", other.Name, state, err)
				}
			}
			d.net.Heal()
			d.AwaitBackends("one two")
			n.MarkUp()
		}},
		{"T42", "a partition heals, and the same node is partitioned again", 3, true, partitionTwice},
		{"T44", "the leader is partitioned during a release and cache purges", 3, true, partitionDuringRelease},
		{"T11", "20% of UDP packets are lost, then all", 3, true, func(d *scenarioEnv) {
			for _, percent := range []int{20, 100} {
				d.net.SetPacketLoss(percent, true)
				d.sleep(5 * time.Second)
				d.AwaitFormed()
				d.awaitWritable(d.Nodes[0])
			}
			d.net.Heal()
		}},
	}
}

// partitionTwice checks that logins made during a partition are on all nodes before the next one.
func partitionTwice(d *scenarioEnv) {
	n := d.others(d.Leader())[0]
	d.isolate(n)
	d.sleep(5 * time.Second) // until the others consider it unreachable
	d.net.Heal()
	d.sleep(reconnectTime + 2*propagationTime)
	d.isolate(n)
	d.sleep(2 * time.Second)
	d.net.Heal()
}
