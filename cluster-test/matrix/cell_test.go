package matrix

import (
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"testing"
)

// cell is one row under one condition. Its seed decides everything else.
type cell struct {
	row       row
	condition *condition
	seed      uint64
	backend   string // inSimulation or onProcesses
}

// scope says which nodes have a condition.
type scope string

const (
	onFollower scope = "a follower"
	onLeader   scope = "the leader"
	onAll      scope = "all nodes"
)

// allCells returns the cells in an order that depends on the seed, each with its cheapest backend.
func allCells(seed uint64) (cells []cell) {
	for _, cond := range conditions() {
		for _, r := range rows() {
			if !slices.ContainsFunc(r.operations, cond.lacks) {
				cells = append(cells, cell{row: r, condition: cond, seed: seed, backend: cheapestBackend(r, cond)})
			}
		}
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(cells), func(i, j int) { cells[i], cells[j] = cells[j], cells[i] })
	return cells
}

func cheapestBackend(r row, cond *condition) string {
	if cond.needsProcesses || slices.ContainsFunc(r.operations, func(o *operation) bool { return o.needsProcesses }) {
		return onProcesses
	}
	return inSimulation
}

func (c cell) numNodes() int { return 3 + c.condition.extraNodes }

func (c cell) name() string { return c.row.name() + "/" + c.condition.name }

// choose returns a number below n. It depends on the cell and the purpose, and differs between consecutive seeds.
func (c cell) choose(purpose string, n int) int {
	h := fnv.New64a()
	h.Write([]byte(c.name() + " " + purpose))
	return int((h.Sum64()>>32 + c.seed) % uint64(n))
}

func (c cell) scope() scope {
	scopes := []scope{onFollower, onLeader, onAll}
	if c.condition.minorityOnly {
		scopes = scopes[:2]
	}
	return scopes[c.choose("scope", len(scopes))]
}

// needsOwnCluster reports whether the cluster is of no use to another cell afterwards.
func (c cell) needsOwnCluster() bool {
	return c.condition.startsWithRelease || slices.ContainsFunc(c.row.operations, func(o *operation) bool { return o.permanent })
}

func TestConsecutiveSeedsImpairOtherNodes(t *testing.T) {
	for _, c := range allCells(1) {
		next := c
		next.seed++
		if c.scope() == next.scope() {
			t.Errorf("%s: seeds 1 and 2 both select %s", c.name(), c.scope())
		}
	}
}
