package search

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/node/admin"
)

// The times of "Guarantees" in docs/reference/clustering.md.
const (
	failoverTime    = 3 * time.Second  // a node has failed
	detectionTime   = 8 * time.Second  // the same, if no other node can confirm it
	giveUpTime      = 10 * time.Second // a node runs, but cannot serve
	hookTimeout     = 30 * time.Second
	voterSettleTime = 45 * time.Second // votes have moved to the working nodes
	reportTime      = 10 * time.Second // the status shows an outage
	healingTime     = 90 * time.Second // it is healthy again
	maxFlapDelay    = 5 * time.Minute  // a node that has flapped takes traffic again

	// serverRetryTime is how long a node avoids a server that it could not reach: fail_timeout and a health check.
	serverRetryTime = 15 * time.Second
	// maxFlapOutages is how often a flapping node may interrupt clients.
	maxFlapOutages = 3
)

// promises derives from the steps of a history what "Guarantees" in docs/reference/clustering.md promises. Each exception here is stated
// there. It does not ask the nodes who votes or who is ready, because they may be wrong.
type promises struct {
	r          *run
	changedAt  time.Time // of the last step that has changed a node or a fault
	repairedAt time.Time // of the last fault
	servedFrom time.Time // requests may fail until then

	settled     []*node // the nodes that worked when the votes last had time to settle
	failed      []*node // the nodes that have been unable to vote at some time since
	votesSpread bool    // over the localities

	fixedHolders       map[string][]*node // by address; nil once something has happened that may move one
	avoidsServersUntil map[*node]time.Time
	hasFlapped         bool
	poolHasChanged     bool
	keysHaveChanged    bool
}

func (p *promises) start(r *run) {
	*p = promises{
		r:                  r,
		changedAt:          time.Now(),
		settled:            r.running(),
		fixedHolders:       map[string][]*node{},
		avoidsServersUntil: map[*node]time.Time{},
	}
	for _, address := range r.addresses {
		p.fixedHolders[address] = r.nodesAt(address)
	}
}

// update notes the nodes that have finished their startup, and whether the votes have settled.
func (p *promises) update() {
	for _, n := range filter(p.r.running(), func(n *node) bool { return n.starting }) {
		if role := p.r.clusterStatus(n).Role; role != "" && role != admin.RoleNone && getLocally(n, "/flag") == "" {
			n.starting = false
			p.nodesChanged()
		}
	}
	if time.Since(p.changedAt) < voterSettleTime || !p.r.allHave(vote) {
		return
	}
	if p.keepsQuorumWithout() || p.allRun() {
		p.settled = p.r.running()
		p.failed = nil
		p.votesSpread = true
	}
}

func (p *promises) allRun() bool {
	return !slices.ContainsFunc(p.r.nodes, func(n *node) bool { return !n.replaced && (!n.isUp() || n.starting) })
}

// isIntact reports whether all nodes run and vote.
func (p *promises) isIntact() bool { return len(p.failed) == 0 && p.allRun() }

// healingLimit returns how long after a repair all nodes must be in service again.
func (p *promises) healingLimit() time.Duration {
	if p.hasFlapped {
		return healingTime + maxFlapDelay
	}
	return healingTime
}

// hasHealed reports whether no fault can still keep a node out of service.
func (p *promises) hasHealed() bool {
	return len(p.r.faults) == 0 && time.Since(p.repairedAt) > p.healingLimit()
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

// couldServe reports whether nothing keeps a node from taking clients and serving them.
func (p *promises) couldServe(n *node) bool {
	if !n.isUp() || n.starting || n.drained {
		return false
	}
	if p.r.entry == "cloud" {
		return p.r.has(n, serve|runHook) && p.hasQuorum(n)
	}
	return p.r.has(n, serve)
}

// mustServe reports whether all requests must succeed, once there has been time for a failover.
func (p *promises) mustServe() bool {
	if !slices.ContainsFunc(p.r.nodes, p.couldServe) || p.isUndetectable() {
		return false
	}
	// A node gives up its traffic only to nodes that it can reach.
	isConnected := func(n *node) bool { return p.r.has(n, reachPeers) }
	hasSuccessor := slices.ContainsFunc(p.r.nodes, func(n *node) bool { return p.couldServe(n) && isConnected(n) })
	return !slices.ContainsFunc(p.r.running(), func(n *node) bool {
		return p.mustGiveUpTraffic(n) && !(hasSuccessor && isConnected(n))
	})
}

// mustGiveUpTraffic reports whether a node cannot serve the clients that it attracts.
func (p *promises) mustGiveUpTraffic(n *node) bool {
	isOffline := func(f *fault) bool {
		return f.provides&reachClients != 0 && f.mode != "slow" && f.mode != "flapping" && slices.Contains(f.nodes, n)
	}
	if slices.ContainsFunc(p.r.faults, isOffline) {
		return false
	}
	lacksServers := n.starting && !p.r.has(n, resolveNames)
	return lacksServers || slices.ContainsFunc(p.r.faults, func(f *fault) bool {
		return (f.provides == reachBackends || f.provides == accept) && slices.Contains(f.nodes, n)
	})
}

// isUndetectable reports whether only the link to the clients fails on a node that has no virtual IP, and so watches no gateway.
func (p *promises) isUndetectable() bool {
	isClientLink := func(f *fault) bool { return f.provides == reachClients }
	noneIsReachable := !slices.ContainsFunc(p.r.running(), func(n *node) bool { return p.r.has(n, reachClients) })
	switch p.r.entry {
	case "dns":
		return slices.ContainsFunc(p.r.faults, isClientLink) || (noneIsReachable && len(p.r.running()) == 1)
	case "ready":
		// An impaired node leaves its traffic to the others, which do not notice that clients cannot reach them.
		staysReady := func(n *node) bool { return p.r.has(n, reachClients|vote) && !p.r.isAtEndOfBrokenLink(n) }
		hasOnlyImpaired := slices.ContainsFunc(p.r.faults, isClientLink) && !slices.ContainsFunc(p.r.running(), staysReady)
		return noneIsReachable || hasOnlyImpaired
	}
	return false
}

// allowFailover lets requests fail for the time of a failover. It is longer for each node that may be tried in vain.
func (p *promises) allowFailover() {
	limit := failoverTime
	if p.r.entry == "dns" || len(p.failed) > 1 || !p.r.allHave(reachPeers) {
		limit = detectionTime
	}
	if 2*len(p.failed) > len(p.settled) {
		limit += time.Duration(len(p.failed)) * time.Second
	}
	for _, n := range p.r.running() {
		if p.mustGiveUpTraffic(n) {
			limit += giveUpTime
		}
		if p.r.entry == "cloud" && !p.r.has(n, runHook) {
			limit += hookTimeout
		}
	}
	p.allowFailures(limit)
}

func (p *promises) allowFailures(limit time.Duration) {
	if end := time.Now().Add(limit); end.After(p.servedFrom) {
		p.servedFrom = end
	}
}

// nodesChanged notes a step that may move addresses, and the nodes that it keeps from voting.
func (p *promises) nodesChanged(failed ...*node) {
	p.failed = append(without(p.failed, failed), failed...)
	p.fixedHolders = nil
	mayLoseAllCopies := len(p.failed) >= 3 && (countLocalities(p.failed) > 1 || countLocalities(p.settled) == 1)
	if mayLoseAllCopies && p.hasSessionOwners() {
		p.excuseUsers(nil)
	}
	p.noteChange()
}

func (p *promises) noteChange() {
	p.changedAt = time.Now()
	p.r.outage.count = 0
	p.allowFailover()
}

func (p *promises) faultAdded(f *fault) {
	p.hasFlapped = p.hasFlapped || f.mode == "flapping"
	isShared := len(f.nodes) == len(p.r.nodes)
	switch {
	case f.provides&vote != 0:
		p.nodesChanged(f.nodes...)
		if p.keysHaveChanged {
			p.keysChanged()
		}
	case f.provides&serve != 0 && (!isShared || f.provides == accept): // only a node with clients notices that it cannot accept
		p.nodesChanged()
	default:
		p.noteChange()
	}
}

func (p *promises) faultEnds(f *fault) {
	p.repairedAt = time.Now()
	p.noteChange()
	if f.provides&reachBackends == 0 {
		return
	}
	for _, n := range f.nodes {
		if n.drained || getLocally(n, "/ready") == "ready" { // one that has given up its traffic must wait until it can use all servers
			p.avoidsServersUntil[n] = time.Now().Add(serverRetryTime)
			p.allowFailures(serverRetryTime)
		}
	}
}

// nodeStarts notes that a node needs the sessions and keys of the others.
func (p *promises) nodeStarts(n *node) {
	p.nodesChanged()
	n.unaware = p.mustGiveUpTraffic(n)
	hasSource := slices.ContainsFunc(p.r.running(), func(other *node) bool { return other != n && !other.starting })
	canFetch := hasSource && p.r.allHave(reachPeers)
	hasState := n.Log() != "" && !n.starting && !p.keysHaveChanged
	if sticky := p.r.settings.get("sticky"); !canFetch && (sticky == "learn" || (sticky == "cookie" && !hasState)) {
		p.excuseUsers(nil)
	}
}

// requestFailed gives a restarted node its time to find a fault again. An address may return to it long after the start.
func (p *promises) requestFailed(nodes []*node, sentAt time.Time) {
	unaware := filter(nodes, func(n *node) bool { return n.unaware && p.mustGiveUpTraffic(n) })
	if len(unaware) > 0 && sentAt.After(p.servedFrom) {
		unaware[0].unaware = false
		p.allowFailover()
	}
}

// keysChanged notes that a node that is cut off may not know the key of a cookie.
func (p *promises) keysChanged() {
	p.keysHaveChanged = true
	if p.r.settings.get("sticky") == "cookie" && !p.r.allHave(reachPeers) {
		p.excuseUsers(nil)
	}
}

// poolChanged notes a change of the backends. lost is nil if one is added.
func (p *promises) poolChanged(lost *nodetest.Backend) {
	p.poolHasChanged = true
	if lost != nil || p.r.settings.get("sticky") == "hash" {
		p.excuseUsers(lost)
	}
}

// excuseUsers lets the users of a backend lose their logins, or all users if it is nil.
func (p *promises) excuseUsers(b *nodetest.Backend) {
	for _, u := range p.r.users {
		u.mayLoseLogin = u.mayLoseLogin || b == nil || u.Backend == b.Name
	}
}

// isLoginRisky reports whether a new session, its key or its server may be unknown to some node, or a hash may select another server later.
func (p *promises) isLoginRisky() bool {
	avoidsServers := slices.ContainsFunc(p.r.nodes, p.avoidsServers)
	return p.poolHasChanged || avoidsServers || !p.isIntact()
}

// hasSessionOwners reports whether only some nodes may store each learned session.
func (p *promises) hasSessionOwners() bool {
	return len(p.r.nodes) > 5 && p.r.settings.get("sticky") == "learn"
}

// mayMissSessionOwners reports whether a node may be cut off from all nodes that store a session.
func (p *promises) mayMissSessionOwners() bool {
	return p.hasSessionOwners() && !p.r.allHave(reachPeers)
}

// cannotJoin reports whether a new node may lack the sessions and keys because no quorum admits it.
func (p *promises) cannotJoin(n *node) bool {
	return n.starting && !p.keepsQuorumWithout() && !slices.Contains(p.settled, n)
}

// sharesSlots reports whether all nodes must have the same load coordinator.
func (p *promises) sharesSlots() bool {
	isConnected := p.r.allHave(reachPeers) && time.Since(p.repairedAt) > detectionTime
	return isConnected && !slices.ContainsFunc(p.r.running(), p.cannotJoin)
}

// avoidsServers reports whether a node may send a user to another server because it has failed to reach the right one.
func (p *promises) avoidsServers(n *node) bool {
	return !p.r.has(n, reachBackends) || time.Now().Before(p.avoidsServersUntil[n])
}
