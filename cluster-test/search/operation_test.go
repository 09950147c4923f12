package search

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// operation is something that happens to a cluster.
type operation struct {
	weight         int // how often a history uses it, compared with the others
	followUpWeight int // how often every history draws it, once another step has made it possible
	parameters     []choices
	delays         choices             // after which a fault may strike; nil if none may
	suits          func(settings) bool // nil if it suits all clusters

	// prepare changes nothing. It returns nil if the step cannot take effect now. Such a step is skipped, so any sequence can run.
	prepare func(r *run, args []string) *plan
}

// plan is a step that is ready to run.
type plan struct {
	nodes []*node // that it concerns
	run   func() (tookEffect bool)
}

// choices lists the values of a parameter. A repeated one is drawn more often.
type choices []string

func (c choices) draw(random *rand.Rand) string { return c[random.IntN(len(c))] }

// The typical delays of a fault, for operations of different lengths. It strikes at the end of an operation that is shorter.
var (
	duringWrite   = choices{"0s", "300us", "600us", "1ms", "2ms", "1s", "1s"}
	duringSeconds = choices{"1ms", "5ms", "50ms", "300ms", "1s", "3s", "8s", "20s"}
	duringMinutes = choices{"1ms", "3s", "8s", "20s", "35s", "50s"}
)

// operations returns all operations by name.
func operations() map[string]operation {
	all := map[string]operation{
		"wait": {parameters: []choices{{"1s", "5s", "5s", "20s", "20s", "20s", "50s", "70s"}}, prepare: (*run).prepareWait},
	}
	for _, subject := range []map[string]operation{
		faultOperations(), machineOperations(), commandOperations(), drainOperations(), changeOperations(), configOperations(),
		backendOperations(), discoveryOperations(), deploymentOperations(), releaseOperations(), userOperations(), purgeOperations(),
		witnessOperations(), blipOperations(), damageOperations(),
	} {
		maps.Copy(all, subject)
	}
	return all
}

func (r *run) prepare(s step) *plan {
	op := operations()[s[0]]
	if op.suits != nil && !op.suits(r.settings) {
		return nil
	}
	return op.prepare(r, s[1:])
}

func (r *run) prepareWait(args []string) *plan {
	return planOf(func() {
		r.observeFor(r.duration(args[0]))
		r.checkChanges()
		r.checkPools()
		r.checkSlots()
	})
}

func (r *run) duration(text string) time.Duration {
	duration, err := time.ParseDuration(text)
	r.Must(err)
	return duration
}

// planOf returns a plan that always takes effect.
func planOf(action func(), nodes ...*node) *plan {
	return &plan{nodes: nodes, run: func() bool {
		action()
		return true
	}}
}

// Steps name nodes by their roles, because IDs and elections differ between runs. "same" means the nodes of the previous step, and
// "others" the rest. A locality is that of the node, "standbys" are all but the holder, and "half" is the older half.
var (
	oneNode   = choices{"holder", "holder", "leader", "standby", "oldest", "newest", "same", "same"}
	someNodes = append(choices{"holder", "leader", "holder-locality", "leader-locality", "others", "others", "others", "standbys", "half", "all"}, oneNode...)
)

// resolve returns the running nodes that one of someNodes names.
func (r *run) resolve(name string) []*node {
	nodes := r.running()
	switch {
	case len(nodes) == 0 || name == "all":
		return nodes
	case name == "same" && r.previous != nil:
		return filter(r.previous, (*node).isUp)
	case name == "others":
		return without(nodes, r.previous)
	case name == "standbys":
		return without(nodes, []*node{r.nodeWithRole("holder", nodes)})
	case name == "half":
		return nodes[:len(nodes)/2]
	}
	role, wholeLocality := strings.CutSuffix(name, "-locality")
	chosen := r.nodeWithRole(role, nodes)
	return filter(nodes, func(n *node) bool { return n == chosen || (wholeLocality && n.locality == chosen.locality) })
}

// nodeWithRole returns the oldest node if none has the role.
func (r *run) nodeWithRole(role string, nodes []*node) *node {
	holds := func(n *node) bool { return len(r.addresses) > 0 && slices.Contains(r.nodesAt(r.addresses[0]), n) }
	leads := func(n *node) bool { return r.clusterStatus(n).Role == admin.RoleLeader }
	hasRole := func(n *node) bool {
		switch role {
		case "holder":
			return holds(n)
		case "leader":
			return leads(n)
		case "standby":
			return !holds(n) && !leads(n)
		}
		return role == "newest" && n == nodes[len(nodes)-1]
	}
	return nodes[max(0, slices.IndexFunc(nodes, hasRole))]
}

// command is an operation that an operator runs on one of oneNode, which is its last parameter.
type command struct {
	weight, followUpWeight int
	parameters             []choices
	delays                 choices
	suits                  func(settings) bool
	isPossible             func(r *run) bool // nil if it always is
	run                    func(r *run, n *node, args []string) (tookEffect bool)
}

func (c command) operation() operation {
	return operation{
		weight:         c.weight,
		followUpWeight: c.followUpWeight,
		parameters:     append(c.parameters, oneNode),
		delays:         c.delays,
		suits:          c.suits,
		prepare: func(r *run, args []string) *plan {
			if c.isPossible != nil && !c.isPossible(r) {
				return nil
			}
			nodes := r.resolve(args[len(args)-1])
			if len(nodes) == 0 {
				return nil
			}
			return &plan{nodes: nodes[:1], run: func() bool { return c.run(r, nodes[0], args) }}
		},
	}
}

// onFirst returns the prepare function of an operation without parameters, which acts on the first of some things.
func onFirst[T any](candidates func(r *run) []T, action func(r *run, first T)) func(*run, []string) *plan {
	return func(r *run, _ []string) *plan {
		found := candidates(r)
		if len(found) == 0 {
			return nil
		}
		return planOf(func() { action(r, found[0]) })
	}
}

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return !keep(item) })
}

func without[T comparable](list, unwanted []T) []T {
	return filter(list, func(item T) bool { return !slices.Contains(unwanted, item) })
}
