package matrix

import (
	"fmt"
	"slices"

	"github.com/weir-lb/weir/internal/testing/controltest"
)

const rolloutController = "configuration rollout"

func configOperations() []*operation {
	apply := []string{"POST /config/versions", rolloutController}
	rollback := []string{"POST /config/rollback", rolloutController}
	return []*operation{
		{name: "apply", covers: apply, prepare: applyWith(command), needsAllNodes: true},
		{name: "apply-anyway", covers: apply, prepare: applyWith(skippingImpaired)},
		{name: "rollback", covers: rollback, prepare: prepareRollback},
		{name: "diff", covers: []string{"POST /config/diff"}, prepare: prepareDiff},
		{name: "explain", covers: []string{"POST /explain"}, prepare: prepareExplain},
	}
}

// skippingImpaired returns the run function of a command with the option to go on without impaired nodes, which oldRelease lacks.
func skippingImpaired(args ...string) func(via *node) result {
	return func(via *node) result {
		if via.runsOldBinary() {
			return via.weir(args...)
		}
		return via.weir(slices.Concat(args, []string{"--skip-impaired"})...)
	}
}

// applyWith returns the preparation of a rollout. newCommand is command or skippingImpaired.
func applyWith(newCommand func(args ...string) func(*node) result) func(*cluster, *node) change {
	return func(c *cluster, _ *node) change {
		file, next := c.writeSite(func(s *site) { s.marker = c.unique("version") })
		return versionChange(newCommand("config", "apply", file, "--watch", "2s"), c.nodes[0].get("/version"), next.marker)
	}
}

// versionChange returns the change between two markers of the site.
func versionChange(run func(*node) result, before, after string) change {
	return change{
		run:         run,
		observe:     body("/version"),
		before:      before,
		after:       after,
		status:      []string{"config", "show"},
		statusAfter: `"` + after + `"`,
	}
}

func prepareRollback(c *cluster, _ *node) change {
	good := c.mustApply(func(*site) {})
	args := []string{"config", "rollback"}
	if c.hasOldBinary() { // in oldRelease, two commands without a version undo each other
		status, err := query(c.nodes[0], (*controltest.Client).ConfigStatus)
		c.must(err)
		args = append(args, fmt.Sprint(status.Current))
	}
	return versionChange(command(args...), c.mustApply(func(*site) {}), good)
}

func prepareDiff(c *cluster, _ *node) change {
	file, _ := c.writeSite(func(s *site) { s.marker = c.unique("version") })
	current := c.nodes[0].get("/version")
	return change{run: command("config", "diff", file), observe: body("/version"), before: current, after: current}
}

func prepareExplain(*cluster, *node) change {
	return change{run: command("explain", fmt.Sprintf("http://%s:%d/pool", virtualIP, httpPort))}
}
