package search

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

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

// mayFailRequests returns why requests may fail, even after the time for a failover.
func (p *promises) mayFailRequests() exception {
	// A node gives up its traffic only to nodes that it can reach, and that reach all the upstreams that it does.
	keepsTraffic := func(n *node) bool {
		isSuccessor := func(other *node) bool {
			lacksUpstream := slices.ContainsFunc(p.r.minor, func(u *minorUpstream) bool { return !p.r.has(other, u.needs) })
			return p.couldServe(other) && p.r.has(other, reachPeers) && !lacksUpstream
		}
		return p.mustGiveUpTraffic(n) && !(p.r.has(n, reachPeers) && slices.ContainsFunc(p.r.nodes, isSuccessor))
	}
	return cmp.Or(
		noNodeCanServe.unless(slices.ContainsFunc(p.r.nodes, p.couldServe)),
		undetectable.when(p.isUndetectable()),
		exception("the other servers have failed during a deployment").when(p.mayLackServers()),
		noSuccessor.when(slices.ContainsFunc(p.r.running(), keepsTraffic)),
	)
}

// mayLackServers reports whether only the first server works, and a deployment may have taken it out of service.
func (p *promises) mayLackServers() bool {
	mayFail := func(b *backend) bool { return b.isBroken() || time.Now().Before(b.unstableUntil) }
	others := p.r.pool.listed[1:]
	return p.r.deployment.hasLostServers && len(filter(others, mayFail)) == len(others)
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
		return f.provides&(reachBackends|accept) != 0 && f.provides&reachClients == 0 && slices.Contains(f.nodes, n)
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
		staysReady := func(n *node) bool { return p.r.has(n, reachClients|reachMinor|vote) && !p.r.isAtEndOfBrokenLink(n) }
		hasOnlyImpaired := slices.ContainsFunc(p.r.faults, isClientLink) && !slices.ContainsFunc(p.r.running(), staysReady)
		return noneIsReachable || hasOnlyImpaired
	}
	return false
}

// allowFailover lets requests fail for the time of a failover.
func (p *promises) allowFailover() { p.allowFailures(p.failoverLimit()) }

// failoverLimit follows the tables of docs/reference/failover.md and clustering.md. It is longer for each node that may be tried in vain.
// It leaves out the TTL of DNS failover, because the clients look the name up for each request.
func (p *promises) failoverLimit() time.Duration {
	failing := len(filter(p.r.members(), p.isFailing))
	unable := len(filter(p.r.running(), p.mustGiveUpTraffic))
	limit := time.Duration(unable) * giveUpTime // it includes the move
	switch {
	case failing > 1 && 2*len(p.failed) > len(p.settled):
		limit += detectionTime + time.Duration(failing)*time.Second
	case failing > 1:
		limit += detectionTime
	case failing == 1 || unable == 0 || !p.r.allHave(reachClients):
		limit += failoverTime
	}
	if p.r.entry == "dns" { // its clients do not wait for the move, but fail
		limit += p.probeOrderLimit()
	}
	return limit + p.hookLimit()
}

// probeOrderLimit returns the time that an unlucky order of probes adds to a failover.
func (p *promises) probeOrderLimit() time.Duration {
	if len(p.r.members()) <= 3 {
		return 0
	}
	return probeOrderTime
}

// isFailing reports whether the other nodes may not yet agree that a node has failed.
func (p *promises) isFailing(n *node) bool {
	return time.Since(n.failedAt) < detectionTime || (n.isUp() && !p.r.has(n, reachPeers))
}

// hookLimit returns the time that the provider's API adds to the move of a cloud address.
func (p *promises) hookLimit() time.Duration {
	if p.r.entry != "cloud" {
		return 0
	}
	lacksHook := func(n *node) bool { return !p.r.has(n, runHook) }
	return hookTime + time.Duration(len(filter(p.r.running(), lacksHook)))*hookTimeout
}

// allowForSecondHolder allows for the loss of a holder that the other one knows nothing of.
func (p *promises) allowForSecondHolder() {
	hasTwoHolders := func(address string) bool { return len(p.r.nodesAt(address)) > 1 }
	if p.r.isSegmentSplit() && slices.ContainsFunc(p.r.addresses, hasTwoHolders) {
		p.allowFailures(p.failoverLimit() + announceTime)
	}
}

func (p *promises) allowFailures(limit time.Duration) {
	if end := time.Now().Add(limit); end.After(p.servedFrom) {
		p.servedFrom = end
	}
}

// requestFailed gives a restarted node its time to find a fault again, and a repaired one its time to try the servers. An address may
// return to either much later.
func (p *promises) requestFailed(v *visit) {
	triesServers := slices.ContainsFunc(v.nodes, func(n *node) bool { return len(n.untried) > 0 })
	if (triesServers && strings.HasPrefix(v.response, "502")) || p.wasCutByMove(v) {
		p.allowFailures(0)
	}
	unaware := filter(v.nodes, func(n *node) bool { return n.unaware && p.mustGiveUpTraffic(n) })
	if len(unaware) > 0 && v.sentAt.After(p.servedFrom) {
		unaware[0].unaware = false
		p.allowFailover()
	}
}

// mayCloseOnMove reports whether a node may close the connections of an address that it releases.
func (p *promises) mayCloseOnMove() bool { return p.r.entry == "cloud" || !p.hasHealed() }

// wasCutByMove reports whether a slow link has made a request one of the long connections that close when a cloud address moves.
func (p *promises) wasCutByMove(v *visit) bool {
	slowsRequest := func(f *fault) bool {
		return f.provides&reachClients != 0 && f.mode == "slow" && slices.Contains(f.nodes, v.nodes[0])
	}
	return p.r.entry == "cloud" && len(v.nodes) > 1 && slices.ContainsFunc(p.r.faults, slowsRequest)
}

// mayFailMinor returns why a request for a minor upstream may fail.
func (p *promises) mayFailMinor(v *visit) exception {
	reachesAll := func(n *node) bool { return p.couldServe(n) && p.r.has(n, reachMinor) }
	lacksMinor := !p.r.allHave(reachMinor)
	return cmp.Or(
		p.mayFailRequests(),
		noNodeCanServe.unless(slices.ContainsFunc(p.r.nodes, reachesAll)),
		noSuccessor.when(lacksMinor && !p.r.allHave(reachPeers)),
		flapping.when(lacksMinor && p.hasFlapped),
		failingOver.unless(v.sentAt.After(p.servedFrom)),
	)
}

// minorUpstreamFailed allows for the moves that follow when a node finds that it cannot reach a minor upstream.
func (p *promises) minorUpstreamFailed() {
	lacking := filter(p.r.running(), func(n *node) bool { return !p.r.has(n, reachMinor) })
	p.allowFailures(p.failoverLimit() + time.Duration(len(lacking))*giveUpTime)
}

func (p *promises) fixHolders() {
	p.fixedHolders = map[string][]*node{}
	for _, address := range p.r.addresses {
		p.fixedHolders[address] = p.r.nodesAt(address)
	}
}

// hasUnpreferredAddress reports whether the cluster has one address, which never moves back.
func (p *promises) hasUnpreferredAddress() bool {
	return len(p.r.addresses) == 1 && p.r.settings.is("prefer", "off")
}

// keepsHolder reports whether the address must stay, because only other nodes have stopped, started or drained.
func (p *promises) keepsHolder() bool {
	if !p.hasUnpreferredAddress() || !p.hasHealed() {
		return false
	}
	holders := p.fixedHolders[p.r.addresses[0]]
	return len(holders) == 1 && p.couldServe(holders[0]) && p.hasQuorum(holders[0])
}

// mayMoveAgain returns why an address may return to a node that has had it since the last change.
func (p *promises) mayMoveAgain() exception {
	hasSlowLink := slices.ContainsFunc(p.r.faults, func(f *fault) bool { return f.provides&reachPeers != 0 && f.mode == "slow" })
	lacksUDP := slices.ContainsFunc(p.r.faults, func(f *fault) bool { return f.name == "udp" })
	return cmp.Or(
		flapping.when(p.r.countFlapping() > 0),
		quorumRecovered.when(p.r.recovered && !p.r.allHave(reachPeers)),
		startedAlone.when(p.mayHaveTwoMajorities),
		exception("probes over TCP are too slow to replace UDP").when(hasSlowLink && lacksUDP),
		exception("a hook fails").unless(p.r.allHave(runHook)),
		exception("a node finds its fault only when it gets clients").unless(p.r.allHave(accept|reachBackends)),
		exception("a node finds a fault of its disk only when it writes").unless(p.r.allHave(store)),
	)
}

// mayUseClosedServer returns why a new client may get a server that is draining or down.
func (p *promises) mayUseClosedServer(v *visit, b *backend) exception {
	isRecent := v.sentAt.Sub(b.closedSince) < time.Second
	mayLackLeader := time.Since(p.changedAt) < reportTime && p.changedAt.Sub(b.closedSince).Abs() < reportTime
	return cmp.Or(
		quorumRecovered.when(p.r.recovered),
		staleNode.when(slices.ContainsFunc(v.nodes, func(n *node) bool { return n.mayBeStale || p.cannotJoin(n) })),
		exception("the change is on its way").when(isRecent || mayLackLeader),
	)
}

// mayUseFailingServer returns why a client may get a server that fails its health checks.
func (p *promises) mayUseFailingServer(v *visit, b *backend) exception {
	isRecent := v.sentAt.Sub(b.failingSince) < healthCheckTime || v.sentAt.Sub(p.changedAt) < healthCheckTime
	return cmp.Or(exception("its checks have not run yet").when(isRecent), flapping.when(p.r.countFlapping() > 0))
}
