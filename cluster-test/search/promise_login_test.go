package search

import (
	"cmp"
	"slices"
	"time"
)

// updateNodeStates notes which nodes may lack a change of the servers or the keys.
func (p *promises) updateNodeStates() {
	r := p.r
	r.deployment.mayOverlookUsers = cmp.Or(r.deployment.mayOverlookUsers, p.mayOverlookNode(), quorumRecovered.when(r.recovered))
	if !p.mustReplicate() {
		p.outOfStepAt = time.Now()
	}
	if !r.allHave(reachPeers) {
		p.cutOffAt = time.Now()
	}
	if r.pool.misled != nil && !p.outvotesMisledNode() {
		p.poolUncertainUntil = time.Now().Add(spreadTime + lookupRetryTime)
	}
	isDelayed := !r.allHave(resolveNames) && slices.ContainsFunc(r.running(), func(n *node) bool { return n.isBehind })
	switch {
	case isDelayed:
		p.stateChanges(lookupRetryTime)
	case r.waitsForUsers() || time.Now().Before(p.poolUncertainUntil):
		p.stateChanges(0)
	}
	for _, n := range r.running() {
		switch {
		case !p.mustReplicate():
			n.mayBeStale = n.isBehind
		case p.isInStep() && !n.starting:
			n.mayBeStale = false
			n.isBehind = time.Since(p.stateChangedAt) < spreadTime
		}
	}
	for _, n := range filter(r.nodes, func(n *node) bool { return !r.has(n, store) }) {
		r.forgetSightings(n, time.Now().Add(-saveTime))
	}
}

// outvotesMisledNode reports whether another node's lookups must count.
func (p *promises) outvotesMisledNode() bool {
	canLookUp := func(n *node) bool { return n != p.r.pool.misled && !n.starting && !n.drained }
	return p.isInStep() && len(p.r.faults) == 0 && slices.ContainsFunc(p.r.running(), canLookUp)
}

// mayHaveOldPool returns why a node may have other servers than the DNS lists.
func (p *promises) mayHaveOldPool() exception {
	r := p.r
	resolvers := filter(r.running(), func(n *node) bool { return !n.starting && !n.drained && r.has(n, resolveNames) })
	isCleanCut := func(f *fault) bool { return f.name == "peers" && f.mode == "dead" }
	looksUpItself := r.allHave(resolveNames) && len(filter(r.faults, isCleanCut)) == len(r.faults)
	return cmp.Or(
		exception("the change is on its way").when(time.Since(r.pool.changedAt) < spreadTime),
		failingOver.when(time.Since(p.changedAt) < spreadTime || time.Since(p.repairedAt) < lookupRetryTime),
		exception("a wrong DNS answer may apply").when(r.pool.misled != nil || time.Now().Before(p.poolUncertainUntil)),
		exception("too few nodes can look up").when(len(resolvers) == 0 || (len(resolvers) == 1 && 2*len(r.pool.listed) < len(r.pool.all))),
		notReplicating.unless(p.isInStep() || looksUpItself),
	)
}

// stateChanges notes that the servers or the keys change, now or within a delay.
func (p *promises) stateChanges(delay time.Duration) {
	if at := time.Now().Add(delay); at.After(p.stateChangedAt) {
		p.stateChangedAt = at
	}
	for _, n := range p.r.nodes {
		n.isBehind = true
	}
}

func (p *promises) keysChanged() {
	p.stateChanges(0)
	p.updateNodeStates()
}

// poolChanged notes a change of the backends.
func (p *promises) poolChanged() {
	p.stateChanges(0)
	p.updateNodeStates()
	for _, u := range filter(p.r.users, func(u *user) bool { return u.server != nil }) {
		u.mayMove = cmp.Or(u.mayMove, p.mayLeaveServer(u.server), hashChanged.unless(keepsSessions(p.r.settings)))
	}
}

func (p *promises) nodeAdded(n *node) { n.isBehind = !p.stateChangedAt.IsZero() }

// quorumRecovered notes that all nodes may return to earlier servers and keys.
func (p *promises) quorumRecovered() {
	if !p.stateChangedAt.IsZero() {
		p.stateChanges(0)
		p.excuseUsers(quorumRecovered)
	}
	p.r.deployment.mayHaveLeftServers = p.r.deployment.mayHaveLeftServers || !p.stateChangedAt.IsZero()
}

func (p *promises) excuseUsers(e exception) {
	for _, u := range p.r.users {
		if u.server != nil {
			u.mayMove = cmp.Or(u.mayMove, e)
		}
	}
}

const (
	hashChanged     exception = "the servers of a hash have changed"
	serverUnreached exception = "the node has failed to reach the server"
	triesOneRequest exception = "a node that has found the server dead tries one request at a time"
)

// mayLeaveServer returns why the nodes may send the users of a server elsewhere.
func (p *promises) mayLeaveServer(b *backend) exception {
	if slices.Contains(p.r.release.servers, b) {
		return cmp.Or(releaseAborted.when(p.r.release.mayAbort), exception("the release may be rolled back").when(p.r.release.mayMisread() != promised))
	}
	isGone := !slices.Contains(p.r.pool.listed, b) && !drainsRemovedServers(p.r.settings)
	return cmp.Or(
		serverFailed.when(isGone || b.isBroken() || time.Now().Before(b.unstableUntil)),
		triesOneRequest.when(b.wasBroken && p.r.settings.is("checks", "off") && !holdsClients(p.r.settings)),
		exception("the server is set down").when(b.mayBeDown),
		exception("a wrong DNS answer may apply").when(time.Now().Before(p.poolUncertainUntil)),
	)
}

// mayHaveUnstableServers returns why a deployment may find a server unavailable.
func (p *promises) mayHaveUnstableServers() exception {
	return serverFailed.when(slices.ContainsFunc(p.r.pool.all, func(b *backend) bool { return !b.unstableUntil.IsZero() }))
}

// userLogsIn notes what is promised to a new session.
func (p *promises) userLogsIn(v *visit) {
	r := p.r
	u := v.user
	isHashUnstable := slices.ContainsFunc(r.running(), func(n *node) bool { return n.isBehind || p.avoidsServers(n) }) ||
		slices.ContainsFunc(r.pool.all, func(b *backend) bool { return slices.Contains(r.pool.listed, b) && p.mayLeaveServer(b) != promised })
	u.mayMove = cmp.Or(
		p.mayLeaveServer(u.server),
		hashChanged.when(!keepsSessions(r.settings) && isHashUnstable),
		staleNode.when(slices.ContainsFunc(v.nodes, func(n *node) bool { return n.mayBeStale })),
		notAdmitted.when(slices.ContainsFunc(v.nodes, p.cannotJoin)),
	)
	if r.settings.is("sticky", "learn") {
		p.noteUnsharedUse(v)
	}
}

// noteUnsharedUse notes that only one node may know of a learned session, or of its latest use.
func (p *promises) noteUnsharedUse(v *visit) {
	switch {
	case time.Since(p.cutOffAt) > spreadTime && !slices.ContainsFunc(p.r.running(), p.cannotJoin):
	case len(v.nodes) == 1 && v.nodes[0].isUp() && !v.wasDelayed:
		v.user.onlyNode = v.nodes[0]
	default:
		v.user.mayMove = cmp.Or(v.user.mayMove, cutOff)
	}
}

// userClicks notes a request of a user who is logged in, and returns why it may reach another server.
func (p *promises) userClicks(v *visit) exception {
	r := p.r
	u := v.user
	if time.Since(p.cutOffAt) > 2*spreadTime && !slices.ContainsFunc(r.running(), p.cannotJoin) {
		u.onlyNode = nil
	}
	isLearned := r.settings.is("sticky", "learn")
	isShort := r.settings.is("sessions", "short")
	isUntried := slices.ContainsFunc(v.nodes, func(n *node) bool { return slices.Contains(n.untried, u.server) })
	p.notePause(u)
	u.mayMove = cmp.Or(
		u.mayMove,
		p.mayLeaveServer(u.server),
		exception("the session may have expired").when(isShort && time.Since(u.usedAt) > shortSessionTime/2-requestTimeout),
		cutOff.when(u.onlyNode != nil && !slices.Equal(v.nodes, []*node{u.onlyNode})),
		cutOff.when(p.hasSessionOwners() && !r.allHave(reachPeers)),
		notAdmitted.when(slices.ContainsFunc(v.nodes, p.cannotJoin)),
		triesOneRequest.when(isUntried && !holdsClients(r.settings)),
	)
	if isLearned && isShort {
		p.noteUnsharedUse(v)
	}
	mayBeStale := staleNode.when(slices.ContainsFunc(v.nodes, func(n *node) bool { return n.mayBeStale }))
	if !isFromBackend(v.response) {
		u.mayMove = cmp.Or(u.mayMove, mayBeStale)
	}
	return cmp.Or(u.mayMove, mayBeStale, serverUnreached.when(p.mayDetour(v) && !holdsClients(r.settings)))
}

// mayDetour reports whether another server may answer a request of a user, who must then return to the right one.
func (p *promises) mayDetour(v *visit) bool { return slices.ContainsFunc(v.nodes, p.avoidsServers) }

// givesUpWithoutMovingSessions reports whether a new fault cuts one node of a healthy cluster off from the servers.
func (p *promises) givesUpWithoutMovingSessions(f *fault) bool {
	isAlone := len(f.nodes) == 1 && len(p.r.running()) > 1 && len(p.r.drainedNodes()) == 0
	isHealthy := p.hasHealed() && p.isIntact()
	return p.r.settings.is("sticky", "learn") && f.name == "backends" && f.mode == "dead" && isAlone && isHealthy
}

// excuseStalledUsers notes that a node may have to keep its traffic, and then passes the stalled requests to other servers.
func (p *promises) excuseStalledUsers() {
	for _, u := range filter(p.r.users, func(u *user) bool { return u.hasStalled && !holdsClients(p.r.settings) }) {
		u.mayMove = cmp.Or(u.mayMove, "a stalled request may have moved the session")
	}
}

// serversResponded notes the servers that have worked in a round of requests.
func (p *promises) serversResponded(visits []*visit) {
	for _, v := range filter(visits, func(v *visit) bool { return len(v.nodes) == 1 && !p.avoidsServers(v.nodes[0]) }) {
		v.nodes[0].hasDropped = false
		v.nodes[0].untried = without(v.nodes[0].untried, []*backend{p.r.backendNamed(v.server())})
	}
}

// notePause notes that a deployment need not wait for a user.
func (p *promises) notePause(u *user) {
	if !p.r.waitsForUsers() || u.server == nil {
		return
	}
	e := cmp.Or(
		exception("the user has paused for the idle time").when(time.Since(u.usedAt) >= idleTime),
		p.mayOverlookNode(),
		quorumRecovered.when(p.r.recovered),
	)
	u.mayMove = cmp.Or(u.mayMove, e)
	u.mayBeForgotten = cmp.Or(u.mayBeForgotten, e)
}

// hasSessionOwners reports whether only some nodes may store each learned session.
func (p *promises) hasSessionOwners() bool {
	return len(p.r.nodes) > 5 && p.r.settings.is("sticky", "learn")
}

// avoidsServers reports whether a node may send a user to another server because it has failed to reach the right one.
func (p *promises) avoidsServers(n *node) bool {
	return !p.r.has(n, reachBackends) || time.Now().Before(p.avoidsServersUntil[n])
}
