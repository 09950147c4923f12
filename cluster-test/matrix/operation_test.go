package matrix

import (
	"slices"
	"strings"
)

// operation is something that an operator or a controller does to a cluster.
type operation struct {
	name string
	// covers lists the write routes, as "METHOD PATH", and the controllers that the operation exercises.
	covers []string
	// prepare runs on the healthy cluster, which earlier cells may have used. via is the node that will get the command first.
	prepare func(c *cluster, via *node) change

	needsAllNodes  bool // it may fail while a minority is impaired
	awaitsAllNodes bool // it succeeds, but takes effect only when the impaired nodes are repaired, because it would lock them out
	local          bool // it changes only the node that gets the command
	likeRestart    bool // a restart of the node has the same effect
	unreleased     bool // the last release lacks it, so it has no cell with that
	needsProcesses bool // it needs an upgrade or an outside program
	permanent      bool // no other cell can use the cluster afterwards
}

// change is a prepared operation.
type change struct {
	// run makes the change through a node. It is called again if it fails, and must not end the test.
	run func(via *node) result
	// observe returns what a node shows, preferably to a client. It is nil if nothing is meant to change.
	observe       func(n *node) string
	before, after string

	// status is an optional command whose output matches the regular expression statusAfter only after the change.
	status      []string
	statusAfter string
	// problems lists parts of the IDs of the health problems that the change or its preparation may cause.
	problems []string
}

// row is one operation, or several that run at once on different nodes.
type row struct {
	operations  []*operation
	conflicting bool // they change the same thing, so one may fail because of the other, or replace its effect
	sameChange  bool // they share one preparation
}

func (r row) name() string {
	var names []string
	for _, op := range r.operations {
		names = append(names, op.name)
	}
	return strings.Join(names, "+")
}

func operations() []*operation {
	return slices.Concat(configOperations(), serverOperations(), stateOperations(), releaseOperations(), certificateOperations(),
		secretOperations(), tokenOperations(), oidcOperations(), membershipOperations(), processOperations(), rollOperations())
}

// rows returns every operation alone, and the pairs. A pair is prepared in order, so an operation comes last if it depends on
// the latest version of the site or on a backup.
func rows() (list []row) {
	byName := map[string]*operation{}
	for _, op := range operations() {
		byName[op.name] = op
		list = append(list, row{operations: []*operation{op}})
	}
	pair := func(first, second string) []*operation { return []*operation{byName[first], byName[second]} }
	return append(list,
		row{operations: pair("apply", "apply-anyway"), conflicting: true},
		row{operations: pair("rollback", "apply-anyway"), conflicting: true},
		row{operations: pair("rollback", "rollback"), sameChange: true},
		row{operations: pair("keyval-set", "apply-anyway")},
		row{operations: pair("purge", "apply-anyway")},
		row{operations: pair("join", "apply-anyway")},
		row{operations: pair("backup", "apply-anyway")},
		row{operations: pair("release-start", "apply-anyway")},
		row{operations: pair("upgrade", "rollback")},
		row{operations: pair("release-promote", "rollback")},
		row{operations: pair("drain", "rollback")},
		row{operations: pair("release-abort", "release-promote"), conflicting: true},
		row{operations: pair("release-abort", "eject")},
		row{operations: pair("cert-renew", "upgrade")},
		row{operations: pair("cert-renew", "rotate-keys")},
		row{operations: pair("cert-renew", "restore")},
		row{operations: pair("cert-on-demand", "upgrade")},
		row{operations: pair("cert-on-demand", "transfer")},
		row{operations: pair("oidc-refresh", "upgrade")},
		row{operations: pair("oidc-refresh", "transfer")},
		row{operations: pair("remove", "cert-order")},
		row{operations: pair("keyval-set", "restore"), conflicting: true},
		row{operations: pair("join", "rotate-keys")},
		row{operations: pair("discovery", "transfer")},
		row{operations: pair("server-drain", "upgrade")},
	)
}

// command returns the run function of a weir command.
func command(args ...string) func(via *node) result {
	return func(via *node) result { return via.weir(args...) }
}

// event returns the run function of a change outside weir, to which a controller must react.
func event(what string, happen func()) func(via *node) result {
	return func(via *node) result {
		via.c.record.logf("%s", what)
		happen()
		return result{via: via, command: what}
	}
}

// body returns the observe function for the response to a request.
func body(path string) func(n *node) string { return func(n *node) string { return n.get(path) } }

// bodies returns the observe function for the distinct responses to several requests.
func bodies(path string) func(n *node) string { return func(n *node) string { return n.sample(path) } }
