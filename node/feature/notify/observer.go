package notify

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

const (
	// startDelay is how long a problem must last. It exceeds the 10 seconds for which a single burst of errors is a problem.
	startDelay = 15 * time.Second
	// plannedDelay replaces startDelay for what a restart or a change of the nodes causes for a while.
	plannedDelay = 2 * time.Minute
	// endDelay is how long a problem must be gone.
	endDelay = 30 * time.Second
	// settlingTime is how long a new process may need to find the other nodes, and the problems that the previous one knew.
	settlingTime = time.Minute
)

// observation is the state of the cluster at one time.
type observation struct {
	now        time.Time
	health     monitor.Health
	nodes      []admin.Node
	isSettling bool // this process is younger than settlingTime
}

// observer turns the sender's observations into changes of the ledger. A new sender starts with an empty one.
type observer struct {
	last        time.Time
	candidates  map[string]*candidate // the problems that are not ongoing in the ledger
	absentSince map[string]time.Time  // of those that are
	unrecorded  int                   // the problems for which the ledger has no room
}

// candidate is a problem that has not lasted long enough.
type candidate struct {
	lasted    time.Duration // in total, so that a server which keeps failing briefly is reported too
	lastSeen  time.Time
	isPlanned bool
}

// update records the problems that have started or ended. Only a problem of the severity least starts. One that falls from critical to a
// warning has not ended.
func (o *observer) update(l ledger, seen *observation, least admin.Severity) {
	if o.candidates == nil {
		o.candidates = map[string]*candidate{}
		o.absentSince = map[string]time.Time{}
	}
	problems := seen.health.Problems
	if least == admin.Notice {
		problems = slices.Concat(problems, seen.health.Notices)
	}
	o.unrecorded = 0
	present := map[string]bool{}
	for _, p := range problems {
		present[p.ID] = true
		if r := l[p.ID]; r.isOngoing() {
			l.refresh(p, seen.now)
		} else if !isWorse(least, p.Severity) {
			o.consider(l, seen, p)
		}
	}
	maps.DeleteFunc(o.candidates, func(id string, c *candidate) bool {
		return seen.now.Sub(c.lastSeen) >= endDelay || (c.isPlanned && !present[id]) // a crash may follow a restart
	})
	absentSince := map[string]time.Time{}
	for id, r := range l {
		if !r.isOngoing() || present[id] || seen.isHidden(&r.Problem, present) {
			continue
		}
		since := cmp.Or(o.absentSince[id], seen.now)
		absentSince[id] = since
		if seen.now.Sub(since) >= endDelay && !seen.isSettling {
			l.end(id, since, seen.now)
		}
	}
	o.absentSince = absentSince
	o.last = seen.now
}

// consider records p as started once it has lasted long enough.
func (o *observer) consider(l ledger, seen *observation, p admin.Problem) {
	c := o.candidates[p.ID]
	if c == nil {
		c = &candidate{}
		o.candidates[p.ID] = c
	} else if c.lastSeen.Equal(o.last) {
		c.lasted += seen.now.Sub(o.last)
	}
	c.lastSeen = seen.now
	c.isPlanned = c.isPlanned || seen.isPlanned(&p)
	if c.lasted < startDelay || (c.isPlanned && c.lasted < plannedDelay) {
		return
	}
	p.Since = cmp.Or(p.Since, seen.now.Add(-c.lasted).UTC().Truncate(time.Millisecond))
	if o.unrecorded == 0 && l.open(p, seen.now) {
		delete(o.candidates, p.ID)
	} else {
		o.unrecorded++
	}
}

// isPlanned reports whether p is normal while an operator restarts, upgrades or reconfigures nodes.
func (seen *observation) isPlanned(p *admin.Problem) bool {
	switch p.Kind {
	case monitor.KindNodeDraining, monitor.KindConfigDrift, monitor.KindNodeOutdated, monitor.KindClusterNotFormed, certs.KindOutdatedCertificate:
		return true
	case monitor.KindNodeUnreachable:
		i := slices.IndexFunc(seen.nodes, func(n admin.Node) bool { return n.String() == p.Object })
		return (i >= 0 && seen.nodes[i].Stopped) || seen.hasNotMet(i)
	case monitor.KindNoQuorum:
		isExplained := false
		for i, n := range seen.nodes {
			if !n.Alive && !n.Stopped && !seen.hasNotMet(i) {
				return false
			}
			isExplained = isExplained || !n.Alive
		}
		return isExplained
	}
	return false
}

// hasNotMet reports whether the node with an index in seen.nodes, or -1, may only be slower to start than this one. A node that has just
// crashed has an address from gossip.
func (seen *observation) hasNotMet(node int) bool {
	return seen.isSettling && (node < 0 || seen.nodes[node].Addr == "")
}

// isHidden reports whether the summary would lack p even if it lasted: it now lists the failing servers of the upstream as one problem, or
// none of the nodes that have observed p has reported.
func (seen *observation) isHidden(p *admin.Problem, present map[string]bool) bool {
	if p.Kind == servers.KindServerFailing && present[p.Kind+"/"+p.Object] {
		return true
	}
	if p.Component == "cluster" || len(p.Nodes) == 0 { // any node would observe it
		return false
	}
	isMissing := func(name string) bool {
		return slices.ContainsFunc(seen.health.Missing, func(m admin.MissingNode) bool { return m.Node == name })
	}
	hasReported := func(name string) bool { return slices.Contains(seen.health.Nodes, name) }
	return slices.ContainsFunc(p.Nodes, isMissing) && !slices.ContainsFunc(p.Nodes, hasReported)
}
