package search

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// The time limits of the invariants.
const (
	handoverTime    = time.Second             // a node has stopped cleanly
	failoverTime    = 3 * time.Second         // a node has failed
	probeOrderTime  = 1600 * time.Millisecond // more than three nodes may need this in addition to notice that
	detectionTime   = 8 * time.Second         // several nodes have failed at once
	giveUpTime      = 10 * time.Second        // a node runs, but cannot serve
	hookTimeout     = 30 * time.Second
	announceTime    = 30 * time.Second // a holder repeats its gratuitous ARP
	voterSettleTime = 45 * time.Second // votes have moved to the working nodes
	reportTime      = 10 * time.Second // the status shows an outage
	healingTime     = 90 * time.Second // it is healthy again
	maxFlapDelay    = 5 * time.Minute  // a node that has flapped takes traffic again

	// serverErrorsTime is how long the status may report the errors of a server that works again.
	serverErrorsTime = 2 * time.Minute
	// serverRetryTime is how long a node avoids a server that it could not reach: fail_timeout and a health check.
	serverRetryTime = 15 * time.Second
	// serverReturnTime is how long the nodes may differ about a server that works again, with flap damping.
	serverReturnTime = 45 * time.Second
	// healthCheckTime is how long a node may use a server that fails its checks: the results of lost nodes expire, and it checks itself.
	healthCheckTime = 25 * time.Second
	// spreadTime is how long a change may take to reach all nodes, with reconnections and an election.
	spreadTime = 15 * time.Second
	// lookupRetryTime is how long a node may wait after a failed lookup.
	lookupRetryTime = 30 * time.Second
	// saveTime is how long a node may take to save its state, and to catch up with it.
	saveTime = 10 * time.Second
	// maxFlapOutages is how often a flapping node may interrupt clients.
	maxFlapOutages = 3
	// maxQuickReturns is the number of failures after which a node still takes traffic again within healingTime.
	maxQuickReturns = 3
)

// The exceptions that several checks have.
const (
	cutOff             exception = "nodes are cut off"
	failingOver        exception = "a failover is in progress"
	flapping           exception = "a dependency flaps"
	killedWhileLoading exception = "a node was killed while it loaded a version"
	noNodeCanServe     exception = "no node can serve"
	noQuorum           exception = "no quorum is promised"
	noSuccessor        exception = "a node has no successor that it reaches and that is as good"
	notAdmitted        exception = "no quorum admits a new node"
	notReplicating     exception = "nodes are cut off, or have no quorum"
	ownersLost         exception = "all nodes that store the session may have failed"
	quorumRecovered    exception = "the quorum was recovered"
	releaseAborted     exception = "the release was aborted"
	serverFailed       exception = "the server has failed or left"
	staleNode          exception = "the node may have missed a change"
	startedAlone       exception = "a node has started without the others"
	undetectable       exception = "no node can notice the fault"
)

// promises derives from the steps of a history which invariants must hold. It does not ask the nodes who votes or who is ready, because
// they may be wrong. The invariants have these exceptions.
//
// clientsServed:
//   - A node gives up its traffic only for the faults that it can detect. Except for a virtual IP, it must reach its successor.
//   - A node detects that clients cannot reach it only by the link, the gateway or the route of a virtual IP. A firewall moves nothing.
//   - If one of two holders fails while they do not get each other's frames, clients find the other by its next announcement.
//   - A node that restarts and still cannot serve finds that out only when it gets clients, so the time limit applies once more.
//   - A node whose local check fails leaves its traffic even to one that misses an upstream.
//   - A drained node takes no traffic, even if all others fail. A cloud address moves only with a majority.
//   - A node does not finish its startup while its disk hangs. One that was killed while it loaded a version waits for a reload.
//   - A node that has failed to reach a server, and has kept its traffic, avoids it for serverRetryTime. Without health checks, it then
//     sends one request first.
//
// loginsKept:
//   - A node that has failed to reach a user's server may pass a request to another. Only with "sticky_hold off" does the user stay there.
//   - A node avoids a server that has really failed for up to serverReturnTime after its repair.
//   - A node that is cut off lacks the sessions, cookie keys and servers that were added since. If it starts then, it lacks all learned
//     sessions. A new node that no quorum admits counts as cut off.
//   - Learned sessions end when all nodes that store them fail or are cut off. The newest ones can be lost while those nodes are slow,
//     or if two nodes fail in the same second.
//   - With hash and ip_hash, some users move when the usable servers change. On a node without other clients, dropped requests fail
//     a server, because no success lies between them.
//
// changesKept:
//   - A quorum recovery loses the changes that its node lacks.
//   - A failure within voterSettleTime of another counts as simultaneous with it.
//
// truthfulStatus:
//   - A firewall is reported only if it also closes a port to the other nodes.
//   - A node that has flapped stays out for up to maxFlapDelay, and a failed server is reported for up to serverErrorsTime. A failed hook
//     is reported for 10 minutes on a node that does not hold the address.
//   - A node that is gone and not replaced is a warning until it is removed. One that is cut off while another joins can count as
//     replaced, and the status and the drains of servers then ignore its clients.
//
// slotsKept:
//   - While nodes fail or are cut off, requests can wait for slots, and exceed the limit.
type promises struct {
	r          *run
	changes    int       // the steps that have changed a node or a fault
	changedAt  time.Time // of the last one
	repairedAt time.Time // of the last fault
	servedFrom time.Time // requests may fail until then

	settled     []*node // the nodes that worked when the votes last had time to settle
	failed      []*node // the nodes that have been unable to vote at some time since
	votesSpread bool    // over the localities

	fixedHolders         map[string][]*node // by address; nil once something has happened that may move one
	avoidsServersUntil   map[*node]time.Time
	hasFlapped           bool
	mayHaveTwoMajorities bool // most nodes have started while some were cut off, so both sides may count a majority

	outOfStepAt        time.Time // when mustReplicate was last false
	cutOffAt           time.Time // when a link between nodes last failed
	stateChangedAt     time.Time // when the servers or the keys last changed
	poolUncertainUntil time.Time // a wrong DNS answer may apply until then
}

func (p *promises) start(r *run) {
	*p = promises{
		r:                  r,
		changedAt:          time.Now(),
		settled:            r.votingMembers(),
		avoidsServersUntil: map[*node]time.Time{},
	}
	p.fixHolders()
}

// update notes the nodes that have finished their startup, and whether the votes have settled.
func (p *promises) update() {
	for _, n := range filter(p.r.running(), func(n *node) bool { return n.starting }) {
		if role := p.r.clusterStatus(n).Role; role != "" && role != admin.RoleNone && getLocally(n, "/flag") == "" {
			n.starting = false
			p.nodesChangedAsPlanned()
		}
	}
	p.updateNodeStates()
	if time.Since(p.changedAt) >= voterSettleTime && p.mustReplicate() {
		p.settled = p.r.votingMembers()
		p.failed = nil
		p.votesSpread = true
		if p.fixedHolders == nil && p.hasHealed() && p.hasUnpreferredAddress() {
			p.fixHolders()
		}
	}
}

// healingLimit returns how long after a repair all nodes must be in service again.
func (p *promises) healingLimit() time.Duration {
	limit := healingTime
	if p.hasFlapped || slices.ContainsFunc(p.r.nodes, func(n *node) bool { return n.failures > maxQuickReturns }) {
		limit += maxFlapDelay
	}
	if slices.ContainsFunc(p.r.pool.all, func(b *backend) bool { return b.wasBroken || b.hadErrors }) {
		limit += serverErrorsTime
	}
	return limit
}

// hasHealed reports whether no fault can still keep a node out of service.
func (p *promises) hasHealed() bool {
	return len(p.r.faults) == 0 && time.Since(p.repairedAt) > p.healingLimit()
}

// nodesChanged notes a step that may move addresses, and the nodes that it keeps from voting.
func (p *promises) nodesChanged(failed ...*node) {
	p.excuseStalledUsers()
	p.failed = append(without(p.failed, failed), failed...)
	for _, n := range failed {
		n.failedAt = time.Now()
	}
	if !p.keepsHolder() {
		p.fixedHolders = nil
	}
	mayLoseAllCopies := len(p.failed) >= 3 && (countLocalities(p.failed) > 1 || countLocalities(p.settled) == 1)
	if mayLoseAllCopies && p.hasSessionOwners() {
		p.excuseUsers(ownersLost)
	}
	p.noteChange()
	p.allowForSecondHolder()
}

// nodesChangedAsPlanned is nodesChanged for a step that by itself lets no request fail.
func (p *promises) nodesChangedAsPlanned(failed ...*node) {
	servedFrom := p.servedFrom
	p.nodesChanged(failed...)
	if p.hasHealed() && time.Now().After(servedFrom) {
		p.servedFrom = servedFrom
	}
}

func (p *promises) noteChange() {
	mostAreStarting := 2*len(filter(p.r.running(), func(n *node) bool { return n.starting })) >= len(p.settled)
	p.mayHaveTwoMajorities = !p.r.allHave(reachPeers) && (p.mayHaveTwoMajorities || mostAreStarting)
	p.changes++
	p.changedAt = time.Now()
	p.r.outage.count = 0
	p.r.forgetMoves()
	p.r.disturbActivation()
	p.r.updatePaths()
	p.updateNodeStates()
	p.allowFailover()
}

func (p *promises) faultAdded(f *fault) {
	p.excuseStalledUsers()
	p.hasFlapped = p.hasFlapped || f.mode == "flapping"
	for _, n := range f.nodes {
		n.failures++
	}
	isShared := len(f.nodes) == len(p.r.nodes)
	releasesAnyway := f.provides == accept || f.mode == "unplugged" // only a node with clients notices that it cannot accept
	switch {
	case f.provides&vote != 0:
		p.nodesChanged(f.nodes...)
	case f.provides&(serve|reachMinor|passCheck) != 0 && (!isShared || releasesAnyway):
		p.nodesChanged()
	default:
		p.noteChange()
	}
	// Clients may come to these nodes at any time if an address has yet to move back, or if a fault shows only at a write.
	if time.Since(p.repairedAt) <= p.healingLimit() || !p.r.allHave(store) {
		for _, n := range filter(p.r.running(), func(n *node) bool { return !p.r.has(n, accept) }) {
			n.unaware = true
		}
	}
	if p.r.settings.is("sticky", "learn") {
		for _, u := range filter(p.r.users, (*user).isNew) {
			p.noteUnsharedUse(u.login)
		}
		if f.provides&reachPeers != 0 && slices.ContainsFunc(p.r.running(), func(n *node) bool { return n.starting }) {
			p.excuseUsers(startedAlone)
		}
	}
}

func (p *promises) faultEnds(f *fault) {
	p.repairedAt = time.Now()
	p.noteChange()
	if f.provides&reachMinor != 0 {
		p.minorUpstreamFailed() // it may be avoided for a while
	}
	if f.provides&reachBackends == 0 {
		return
	}
	for _, n := range f.nodes {
		if n.drained || getLocally(n, "/ready") == "ready" { // one that has given up its traffic must wait until it can use all servers
			p.mayFindServersDead(n)
			p.allowFailures(serverRetryTime)
		}
	}
}

// mayFindServersDead notes that a node may avoid all servers for a while.
func (p *promises) mayFindServersDead(n *node) {
	p.avoidsServersUntil[n] = time.Now().Add(serverRetryTime)
	if p.r.settings.is("checks", "off") {
		n.untried = slices.Concat(p.r.pool.all, p.r.release.servers)
	}
}

// nodeStops notes what a node may take with it.
func (p *promises) nodeStops(n *node) {
	n.failures++
	p.r.forgetSightings(n, time.Now().Add(-saveTime))
	if n == p.r.slots.occupier {
		p.r.slots.mayExceed = "a server may still be working for a stopped node"
	}
	for _, u := range filter(p.r.users, func(u *user) bool { return u.onlyNode == n }) {
		u.mayMove = cutOff
	}
	isSecond := slices.ContainsFunc(p.r.nodes, func(other *node) bool { return time.Since(other.stoppedAt) < time.Second })
	if isSecond {
		p.r.slots.mayExceed = "two nodes have failed at once"
	}
	if p.r.settings.is("sticky", "learn") && isSecond { // at first, only two nodes have a session
		for _, u := range filter(p.r.users, (*user).isNew) {
			u.mayMove = cmp.Or(u.mayMove, ownersLost)
		}
	}
	hasSessions := func(other *node) bool { return other != n && !other.starting }
	if p.r.settings.is("sticky", "learn") && !slices.ContainsFunc(p.r.running(), hasSessions) {
		p.excuseUsers(ownersLost)
	}
}

// nodeStarts notes that a node needs the sessions of the others.
func (p *promises) nodeStarts(n *node) {
	p.nodesChangedAsPlanned()
	n.unaware = p.mustGiveUpTraffic(n)
	hasSource := slices.ContainsFunc(p.r.running(), func(other *node) bool { return other != n && !other.starting })
	canFetch := hasSource && p.r.allHave(reachPeers)
	hasKeys := n.Log() != "" && !n.starting
	if sticky := p.r.settings.get("sticky"); !canFetch && (sticky == "learn" || (sticky == "cookie" && !hasKeys)) {
		p.excuseUsers(startedAlone)
	}
}
