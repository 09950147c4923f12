package management

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestNodeProgramsTypeCheck(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	dashboard := filepath.Join(harness.RepoRoot, "api/dashboard")
	program.RequireNodeModules(t, dashboard)
	compiler := filepath.Join(dashboard, "node_modules/typescript/bin/tsc")
	for _, name := range []string{"provider", "express"} {
		dir := filepath.Join(harness.RepoRoot, "cluster-test", name)
		program.RequireNodeModules(t, dir)
		if out, err := exec.CommandContext(t.Context(), program.Require(t, "node"), compiler, "-p", dir).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
