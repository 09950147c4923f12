package matrix

import (
	"slices"
	"sync"

	"github.com/weir-lb/weir/node/admin"
)

// trial is one run of a cell.
type trial struct {
	*cluster
	cell     cell
	impaired []*node // empty before the condition, after its repair, and if it is harmless
	attempts []*attempt
}

// attempt is a prepared operation and what has become of it.
type attempt struct {
	*operation
	change
	via     *node
	result  result
	outcome outcome

	sawElection bool // via has lost its leader during the command, as it can on a busy machine
}

// outcome is what the cluster must show of an attempt.
type outcome int

const (
	noEffect  outcome = iota // it has not run, or has failed
	undecided                // the nodes must agree in the end
	inEffect                 // it has succeeded
)

// runTrial runs a cell on a healthy cluster, and leaves the cluster healthy.
func runTrial(c *cluster, cell cell) {
	t := &trial{cluster: c, cell: cell}
	affected := t.chooseAffected()
	t.validateAt(c.nodes[0])
	t.prepare()

	c.record.logf("%s on %v", cell.condition.name, affected)
	repair := sync.OnceFunc(cell.condition.impair(c, affected))
	defer repair() // no process could be stopped on a hung disk
	if !cell.condition.harmless {
		t.impaired = affected
	}
	defer t.watchService()()
	t.awaitDetection()
	t.run(t.attempts)
	t.awaitTruthfulness()
	t.repeatOnWorkingNode()

	c.record.logf("repair")
	repair()
	t.impaired = nil
	t.awaitRecovery()
	t.repeatOnWorkingNode()
}

// chooseAffected returns the nodes that get the condition.
func (t *trial) chooseAffected() []*node {
	scope := t.cell.scope()
	switch {
	case scope == onAll:
		return t.nodes
	case t.cell.condition.startsWithRelease:
		t.arrangeLeader(t.nodes[0], scope == onLeader)
		return t.nodes[:1]
	case scope == onLeader:
		return []*node{t.awaitLeader()}
	}
	followers := t.withRole(t.awaitLeader(), admin.RoleVoter)
	if len(followers) == 0 {
		t.fatalf("the cluster has no follower")
	}
	return []*node{followers[t.cell.choose("follower", len(followers))]}
}

// prepare prepares the operations of the row, each for another node.
func (t *trial) prepare() {
	// The seed counts from the leader, so that it selects the same roles in every run.
	via := t.awaitLeader()
	for range t.cell.choose("receiver", len(t.nodes)) {
		via = t.nodeAfter(via)
	}
	for i, op := range t.cell.row.operations {
		a := &attempt{operation: op, via: via}
		if i > 0 && t.cell.row.sameChange {
			a.change = t.attempts[0].change
		} else {
			a.change = op.prepare(t.cluster, via)
		}
		t.attempts = append(t.attempts, a)
		via = t.nodeAfter(via)
	}
	if !t.cell.row.conflicting {
		t.awaitRecovery()
	}
}

// working returns the members that are not impaired. They are none or a majority.
func (t *trial) working() []*node {
	return slices.DeleteFunc(slices.Clone(t.nodes), t.isImpaired)
}

func (t *trial) isImpaired(n *node) bool { return slices.Contains(t.impaired, n) }

// validateAt makes the CA send its requests to a node, as an external load balancer would.
func (t *trial) validateAt(n *node) { t.services.validatedAt.Store(&n.ip) }

// run runs the attempts at once and judges their results.
func (t *trial) run(attempts []*attempt) {
	if working := t.working(); len(working) > 0 {
		t.validateAt(working[t.cell.choose("validation", len(working))])
	}
	var commands sync.WaitGroup
	for _, a := range attempts {
		commands.Go(func() {
			leadership := a.via.leadership()
			if t.isImpaired(a.via) {
				a.result = a.run(a.via)
			} else {
				a.result = repeatWithoutQuorum(a.run, a.via)
			}
			a.sawElection = a.via.leadership() != leadership
		})
	}
	commands.Wait()
	for _, n := range t.allMachines() {
		n.trackUpgrade()
	}
	t.judge(attempts)
}

// repeatOnWorkingNode runs the attempts again that have failed on an impaired node, or before the repair.
func (t *trial) repeatOnWorkingNode() {
	if len(t.working()) == 0 || t.cell.row.conflicting {
		return
	}
	repaired := len(t.impaired) == 0
	for _, a := range t.attempts {
		movable := t.isImpaired(a.via) && !a.local
		if a.outcome != noEffect || (!repaired && !movable) {
			continue
		}
		if movable {
			a.via = t.working()[0]
		}
		t.run([]*attempt{a})
		if repaired {
			t.awaitRecovery()
		} else {
			t.awaitTruthfulness()
		}
	}
}
