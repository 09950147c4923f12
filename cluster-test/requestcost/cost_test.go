//go:build linux && amd64 && !race

package requestcost

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// The totals of a cost, as they are named in a budget file.
const (
	instructions      = "instructions"
	systemCalls       = "system calls"
	clockReads        = "clock reads"
	goroutineSwitches = "goroutine switches"
)

var totalNames = []string{instructions, systemCalls, clockReads, goroutineSwitches}

// tolerance is the fraction by which a total may differ from its budget. For the small totals, that is not at all.
const tolerance = 0.02

// cost is what weir executes for one request.
type cost struct {
	totals    map[string]int
	functions map[string]int // instructions, including those of inlined calls
}

func newCost() cost { return cost{totals: map[string]int{}, functions: map[string]int{}} }

// String returns c as a budget file: the totals, an empty line and the functions, each with its count first.
func (c cost) String() string {
	var b strings.Builder
	for _, name := range totalNames {
		fmt.Fprintf(&b, "%6d %s\n", c.totals[name], name)
	}
	b.WriteString("\n")
	for _, name := range slices.Sorted(maps.Keys(c.functions)) {
		fmt.Fprintf(&b, "%6d %s\n", c.functions[name], name)
	}
	return b.String()
}

// parseCost is the inverse of String.
func parseCost(text string) (cost, error) {
	c := newCost()
	section := c.totals
	for line := range strings.Lines(text) {
		count, name, found := strings.Cut(strings.TrimSpace(line), " ")
		if !found {
			section = c.functions
			continue
		}
		n, err := strconv.Atoi(count)
		if err != nil {
			return cost{}, err
		}
		section[name] = n
	}
	return c, nil
}

// deviations describes the totals that differ from the budget by more than the tolerance. A lower total counts too, because a
// generous budget would hide the next increase.
func (c cost) deviations(budget cost) []string {
	var list []string
	for _, name := range totalNames {
		got := c.totals[name]
		want := budget.totals[name]
		if float64(abs(got-want)) > tolerance*float64(want) {
			list = append(list, fmt.Sprintf("%s: %d, but the budget is %d (%+.1f%%)", name, got, want, 100*float64(got-want)/float64(want)))
		}
	}
	return list
}

// changedFunctions lists the functions whose instructions differ from the budget, with the largest increase first.
func (c cost) changedFunctions(budget cost) string {
	change := maps.Clone(c.functions)
	for name, n := range budget.functions {
		change[name] -= n
	}
	maps.DeleteFunc(change, func(_ string, n int) bool { return n == 0 })
	byIncrease := func(a, b string) int { return cmp.Or(change[b]-change[a], strings.Compare(a, b)) }
	var b strings.Builder
	for _, name := range slices.SortedFunc(maps.Keys(change), byIncrease) {
		fmt.Fprintf(&b, "%+6d %s\n", change[name], name)
	}
	return b.String()
}

func abs(n int) int { return max(n, -n) }
