package search

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// operation is something that happens to a cluster. It does nothing where it makes no sense, so that any sequence of steps can run.
type operation struct {
	weight     int // how often it is drawn, compared with the others
	parameters []choices
	run        func(r *run, args []string)
}

// choices lists the values of a parameter. A repeated one is drawn more often.
type choices []string

func (c choices) draw(random *rand.Rand) string { return c[random.IntN(len(c))] }

func (op operation) draw(name string, random *rand.Rand) step {
	s := step{name}
	for _, values := range op.parameters {
		s = append(s, values.draw(random))
	}
	return s
}

// operations returns all operations by name.
func operations() map[string]operation {
	all := map[string]operation{
		"wait": {parameters: []choices{{"1s", "5s", "5s", "20s", "20s", "20s", "50s", "70s"}}, run: (*run).wait},
	}
	maps.Copy(all, faultOperations())
	maps.Copy(all, machineOperations())
	maps.Copy(all, commandOperations())
	return all
}

func (r *run) wait(args []string) {
	duration, err := time.ParseDuration(args[0])
	r.Must(err)
	r.observeFor(duration)
	r.checkSlots()
}

// Steps name nodes by their roles, because IDs and elections differ between runs. "same" means the nodes of the previous step, and
// "others" the rest. A locality is that of the node.
var (
	oneNode   = choices{"holder", "holder", "leader", "standby", "oldest", "newest", "same", "same"}
	someNodes = append(choices{"holder", "holder-locality", "leader-locality", "others", "all"}, oneNode...)
)

// resolve returns the running nodes that one of someNodes names.
func (r *run) resolve(name string) []*node {
	nodes := r.running()
	role, wholeLocality := strings.CutSuffix(name, "-locality")
	switch {
	case len(nodes) == 0 || name == "all":
	case name == "same" && r.previous != nil:
		nodes = filter(r.previous, (*node).isUp)
	case name == "others":
		nodes = without(nodes, r.previous)
	default:
		chosen := r.nodeWithRole(role, nodes)
		nodes = filter(nodes, func(n *node) bool { return n == chosen || (wholeLocality && n.locality == chosen.locality) })
	}
	r.previous = nodes
	r.logf("  %s: %v", name, nodes)
	return nodes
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

// onOneNode returns an operation whose parameter is one of oneNode.
func onOneNode(weight int, f func(r *run, n *node)) operation {
	return operation{weight: weight, parameters: []choices{oneNode}, run: func(r *run, args []string) {
		if nodes := r.resolve(args[0]); len(nodes) > 0 {
			f(r, nodes[0])
		}
	}}
}

func withoutParameters(weight int, f func(r *run)) operation {
	return operation{weight: weight, run: func(r *run, _ []string) { f(r) }}
}

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return !keep(item) })
}

func without[T comparable](list, unwanted []T) []T {
	return filter(list, func(item T) bool { return !slices.Contains(unwanted, item) })
}
