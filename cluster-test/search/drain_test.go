package search

import (
	"slices"
	"time"
)

func drainOperations() map[string]operation {
	nodes := append(choices{"all", "all", "all"}, someNodes...)
	return map[string]operation{
		"drain":   {weight: 6, parameters: []choices{nodes}, delays: duringSeconds, prepare: (*run).prepareDrain},
		"undrain": {followUpWeight: 2, prepare: onFirst((*run).drainedNodes, func(r *run, _ *node) { r.undrain() })},
	}
}

func (r *run) prepareDrain(args []string) *plan {
	nodes := filter(r.resolve(args[0]), func(n *node) bool { return !n.drained && !n.starting })
	if len(nodes) == 0 {
		return nil
	}
	return &plan{nodes: nodes, run: func() bool { return r.drain(nodes) }}
}

// drainResult is that of one node.
type drainResult struct {
	stops     int // before the command
	exitCode  int
	stillHeld []string
	endedAt   time.Time
}

// drain runs on all its nodes at once, as Ansible does. A status first opens their connections, so that none has a head start.
func (r *run) drain(nodes []*node) bool {
	if len(nodes) > 1 && r.promises.isIntact() && len(r.faults) == 0 {
		inParallel(nodes, func(_ int, n *node) { n.RunWithin(commandTimeout, "status") })
	}
	hasHolder := slices.ContainsFunc(nodes, r.promises.couldServe)
	results := make([]drainResult, len(nodes))
	for i, n := range nodes {
		n.drained = true
		results[i].stops = n.stops
	}
	r.limitConnections(nodes...)
	hasSuccessor := slices.ContainsFunc(r.nodes, r.promises.couldServe)
	r.promises.nodesChangedAsPlanned()
	mayFail := r.promises.mayDisturbCommand()
	changes := r.promises.changes
	r.observeWhile(func() {
		inParallel(nodes, func(i int, n *node) {
			results[i].exitCode = r.runAndLog(n, "node", "drain")
			results[i].endedAt = time.Now()
			results[i].stillHeld = filter(r.addresses, func(address string) bool { return slices.Contains(r.Holders(address), n.Node) })
		})
	})
	mustSucceed := r.isEnforced("a drain succeeds", mayFail(), exception("no other node can serve").unless(hasSuccessor))
	for i, n := range nodes {
		result := results[i]
		n.drained = result.exitCode == 0 && n.stops == result.stops
		switch {
		case result.exitCode == exitKilled:
			r.violate(truthfulCommands, "the drain of %s does not end", n)
		case !n.drained && mustSucceed:
			r.violate(truthfulCommands, "the drain of %s fails, although another node could take its traffic", n)
		case n.drained && len(result.stillHeld) > 0:
			r.violate(truthfulCommands, "%s is reported as drained, but still has %v", n, result.stillHeld)
		case n.drained && r.hasDownloadAt(n, result.endedAt):
			r.violate(truthfulCommands, "%s is reported as drained, but still has a request", n)
		case n.drained && getLocally(n, "/ready") == "ready":
			r.violate(truthfulCommands, "%s is reported as drained, but is still ready", n)
		}
	}
	if len(r.addresses) > 0 && hasHolder && r.promises.changes == changes {
		remaining := without(r.running(), r.drainedNodes())
		if len(remaining) == 0 {
			r.violate(truthfulCommands, "all nodes are reported as drained")
		}
		if !hasSuccessor && r.isEnforced("of all nodes, one refuses a drain", mayFail()) && len(remaining) > 1 {
			r.violate(truthfulCommands, "%v refuse to drain, although one is enough", remaining)
		}
	}
	r.promises.nodesChangedAsPlanned()
	return slices.ContainsFunc(nodes, func(n *node) bool { return n.drained })
}

func (r *run) drainedNodes() []*node {
	return filter(r.running(), func(n *node) bool { return n.drained })
}

func (r *run) undrain() {
	for _, n := range r.drainedNodes() {
		r.promises.nodesChangedAsPlanned()
		n.drained = r.command(n, "node", "up") != 0
	}
}
