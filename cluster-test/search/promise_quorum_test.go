package search

import (
	"cmp"
	"slices"
	"time"
)

func (p *promises) allRun() bool {
	lacksWitness := len(without(p.r.witnesses, p.r.votingMembers())) > 0
	return !lacksWitness && !slices.ContainsFunc(p.r.nodes, func(n *node) bool { return !n.replaced && (!n.isUp() || n.starting) })
}

// isIntact reports whether all nodes run and vote.
func (p *promises) isIntact() bool { return len(p.failed) == 0 && p.allRun() }

// isSettledPair reports whether either of two nodes can stop cleanly, and leave the quorum to the other.
func (p *promises) isSettledPair() bool {
	return len(p.r.members()) == 2 && len(p.settled) == 2 && p.isIntact() && p.hasHealed() && !p.r.recovered
}

// keepsQuorumWithout reports whether the cluster tolerates its failures so far, and those of further nodes.
func (p *promises) keepsQuorumWithout(further ...*node) bool {
	failed := append(without(p.failed, further), further...)
	if len(failed) <= min(2, (len(p.settled)-1)/2) {
		return true
	}
	return p.votesSpread && countLocalities(failed) == 1 && p.canSpreadVotes()
}

// canSpreadVotes reports whether there is a choice of voters in which no locality has a majority.
func (p *promises) canSpreadVotes() bool {
	tolerance := min(2, (len(p.settled)-1)/2)
	sizes := map[string]int{}
	voters := 0
	for _, n := range p.settled {
		sizes[n.locality]++
		if sizes[n.locality] <= tolerance {
			voters++
		}
	}
	return voters > 2*tolerance
}

func countLocalities(nodes []*node) int {
	found := map[string]bool{}
	for _, n := range nodes {
		found[n.locality] = true
	}
	return len(found)
}

// hasQuorum reports whether a node must be able to commit changes.
func (p *promises) hasQuorum(n *node) bool {
	return !n.starting && p.r.has(n, vote) && !p.r.isAtEndOfBrokenLink(n) && p.keepsQuorumWithout()
}

// mustReplicate reports whether changes must reach all running nodes, once there has been time to reconnect and to elect a leader.
func (p *promises) mustReplicate() bool {
	return p.r.allHave(vote) && (p.keepsQuorumWithout() || p.allRun())
}

// isInStep reports whether there has been that time.
func (p *promises) isInStep() bool {
	return p.mustReplicate() && time.Since(p.outOfStepAt) > spreadTime
}

// mayLagBehind returns why a running node may lack an acknowledged change.
func (p *promises) mayLagBehind() exception {
	return cmp.Or(notReplicating.unless(p.isInStep()), failingOver.when(time.Since(p.changedAt) < reportTime), p.mayKeepOldVersion())
}

// mayStartStale returns why a starting node may open its ports without the changes and sessions of the others.
func (p *promises) mayStartStale() exception {
	return cmp.Or(notReplicating.unless(p.isInStep()), exception("a dependency fails").when(len(p.r.faults) > 0), p.mayKeepOldVersion())
}

func (p *promises) mayKeepOldVersion() exception {
	return killedWhileLoading.when(hasSharedConfig(p.r.settings) && slices.ContainsFunc(p.r.nodes, wasKilledWhileLoading))
}

// mayLosePurges returns why a purge that a command has reported may never reach the other nodes.
func (p *promises) mayLosePurges() exception {
	isGone := func(n *node) bool { return n.replaced }
	return cmp.Or(quorumRecovered.when(p.r.recovered), exception("its node may be gone").when(slices.ContainsFunc(p.r.nodes, isGone)))
}

// mayDisturbCommand returns a function that says why a command that has begun now may have failed.
func (p *promises) mayDisturbCommand() func() exception {
	isHealthy := p.hasHealed() && p.isIntact() && !p.r.recovered
	changes := p.changes
	return func() exception {
		return cmp.Or(exception("the cluster has failed recently").unless(isHealthy), exception("a fault has struck").when(p.changes != changes))
	}
}

// cannotJoin reports whether a new node may lack the sessions and keys because no quorum admits it.
func (p *promises) cannotJoin(n *node) bool {
	return n.starting && !p.keepsQuorumWithout() && !slices.Contains(p.settled, n)
}

// maySplitSlots returns why the nodes may have different load coordinators.
func (p *promises) maySplitSlots() exception {
	isConnected := p.r.allHave(reachPeers) && time.Since(p.repairedAt) > detectionTime
	return cmp.Or(cutOff.unless(isConnected), notAdmitted.when(slices.ContainsFunc(p.r.running(), p.cannotJoin)))
}

// mayOverlookNode returns why commands may ignore a node that still has clients.
func (p *promises) mayOverlookNode() exception {
	hasNewNodes := len(p.r.nodes) > p.r.settings.number("nodes")
	return exception("a node that is cut off may count as replaced").when(hasNewNodes && !p.r.allHave(reachPeers))
}
