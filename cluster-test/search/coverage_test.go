package search

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
)

const modulePrefix = "github.com/weir-lb/weir/"

// coverage counts the histories that have run each block of code. It is empty unless the test is built with -coverpkg.
type coverage map[block]int

// block is a sequence of statements without a branch.
type block struct {
	position   string // the file and the range
	statements int
}

const profileLine = "%s %d %d\n"

// add adds the coverage profile of one history.
func (c coverage) add(profile string) {
	for line := range strings.Lines(profile) {
		var b block
		var count int
		if _, err := fmt.Sscanf(line, profileLine, &b.position, &b.statements, &count); err == nil {
			c[b] += min(count, 1)
		}
	}
}

// profile returns the input of "go tool cover".
func (c coverage) profile() string {
	var text strings.Builder
	text.WriteString("mode: count\n")
	for _, b := range slices.SortedFunc(maps.Keys(c), func(a, b block) int { return cmp.Compare(a.position, b.position) }) {
		fmt.Fprintf(&text, profileLine, b.position, b.statements, c[b])
	}
	return text.String()
}

// report returns a table with the share of each package's statements that the histories have run.
func (c coverage) report() string {
	const total = "total" // it sorts after the packages
	all := map[string]int{}
	run := map[string]int{}
	runOnce := map[string]int{}
	for b, histories := range c {
		for _, name := range []string{path.Dir(strings.TrimPrefix(b.position, modulePrefix)), total} {
			all[name] += b.statements
			if histories > 0 {
				run[name] += b.statements
			}
			if histories == 1 {
				runOnce[name] += b.statements
			}
		}
	}
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "PACKAGE\tSTATEMENTS\tRUN\tBY ONLY ONE HISTORY")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		percent := func(statements int) float64 { return 100 * float64(statements) / float64(all[name]) }
		fmt.Fprintf(table, "%s\t%d\t%.1f%%\t%.1f%%\n", name, all[name], percent(run[name]), percent(runOnce[name]))
	}
	_ = table.Flush() // a strings.Builder does not fail
	return text.String()
}

func TestCoverageCountsHistories(t *testing.T) {
	const profile = "mode: count\n" + modulePrefix + "gossip/a.go:1.1,2.2 5 %d\n" + modulePrefix + "gossip/a.go:3.1,4.2 3 %d\n" +
		modulePrefix + "node/b.go:1.1,2.2 2 %d\n"
	c := coverage{}
	c.add(fmt.Sprintf(profile, 7, 7, 0))
	c.add(fmt.Sprintf(profile, 1, 0, 0))
	if got, want := c.profile(), fmt.Sprintf(profile, 2, 1, 0); got != want {
		t.Errorf("got the profile\n%swant\n%s", got, want)
	}
	got := strings.Join(strings.Fields(c.report()), " ")
	if want := "PACKAGE STATEMENTS RUN BY ONLY ONE HISTORY gossip 8 100.0% 37.5% node 2 0.0% 0.0% total 10 80.0% 30.0%"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
