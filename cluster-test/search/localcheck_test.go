package search

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/testing/simhost"
)

// With checks=on, each node also has a local check. A node on which it fails still serves, as with a marker file for maintenance.

const (
	checkProgram = "/usr/local/bin/check"
	// slowCheckDelay exceeds the default timeout.
	slowCheckDelay = 6 * time.Second
	// localCheckTime is how long a node may keep its traffic after its check has begun to hang.
	localCheckTime = 25 * time.Second
)

func (r *run) addLocalCheck(n *node) {
	if r.settings.is("checks", "on") {
		n.InstallHook(checkProgram, func(context.Context, []string) (string, error) { return "", nil })
		n.MainConf += "local_check " + checkProgram + ";"
	}
}

func localCheckDependency() dependency {
	return dependency{
		provides: passCheck,
		calls: func(*run, *node, []*node) []simhost.Fault {
			return []simhost.Fault{{Calls: simhost.RunHook, Path: checkProgram}}
		},
		err:   errors.New("exit status 1"),
		delay: slowCheckDelay,
		suits: func(s settings) bool { return s.is("checks", "on") },
	}
}

// mixesCheckWithOutage reports whether a new fault would make a check fail beside a node that cannot serve. The check then decides, and
// nothing is promised.
func (r *run) mixesCheckWithOutage(f *fault) bool {
	const outage = serve | reachMinor | runHook | resolveNames
	return (f.provides == passCheck && !r.allHave(outage)) || (f.provides&outage != 0 && !r.allHave(passCheck))
}

// checkFailingNodesLeave checks that no node with a failing check is ready while one that passes could have its traffic.
func (r *run) checkFailingNodesLeave() {
	if r.allHave(passCheck) {
		return
	}
	p := &r.promises
	isSuccessor := func(n *node) bool { return p.couldServe(n) && r.has(n, passCheck) }
	mayStay := cmp.Or(
		failingOver.when(time.Since(p.changedAt) < localCheckTime),
		flapping.when(r.countFlapping() > 0),
		cutOff.unless(r.allHave(reachPeers)),
		noSuccessor.unless(slices.ContainsFunc(r.nodes, isSuccessor)),
	)
	if !r.isEnforced("a node whose check fails is not ready", mayStay) {
		return
	}
	for _, n := range r.running() {
		if !r.has(n, passCheck) && getLocally(n, "/ready") == "ready" {
			r.violate(truthfulStatus, "%s is ready although its check fails, and %v could have its traffic", n, filter(r.nodes, isSuccessor))
		}
	}
}

func localCheckPlots() choices {
	return choices{
		"break local-check * holder|all|standbys; wait 5s|20s|50s; restart|reload|stop|drain|grow|transfer; wait 50s",
		"break local-check * holder|standby; wait 1s|20s; break local-check * holder|standbys; wait 50s; repair; wait 50s",
	}
}
