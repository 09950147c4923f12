package testbuild

import (
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// LastRelease is the commit of 0.3.0, the release that users upgrade from. The working tree must form a cluster with it, and take over
// from its processes. Tests run no earlier release.
const LastRelease = "83c9eb89"

// Weir returns the path of weir, built from the working tree. The kind of build depends on the make target:
//
//	race-processes           with the race detector
//	scenarios, measurements  OptimizedWeir
//	all others               UnoptimizedWeir
func Weir(t *testing.T) string {
	t.Helper()
	switch {
	case isRaceBuildWanted():
		return buildWorkingTree(t, "race/weir", "./cmd/weir", testFlags()+raceFlag)
	case program.ScenariosEnabled() || program.Measuring():
		return OptimizedWeir(t)
	}
	return UnoptimizedWeir(t)
}

// OptimizedWeir returns the path of weir as it is released. Its profile makes the compiler build every dependency again.
func OptimizedWeir(t *testing.T) string {
	t.Helper()
	return buildWorkingTree(t, "pgo/weir", "./cmd/weir", "-pgo=auto")
}

// UnoptimizedWeir returns the path of weir without its profile. This build shares its compiled packages with the tests.
func UnoptimizedWeir(t *testing.T) string {
	t.Helper()
	return Program(t, "./cmd/weir")
}

// Program returns the path of a command of the working tree, such as ./examples/run.
func Program(t *testing.T, pkg string) string {
	t.Helper()
	return buildWorkingTree(t, path.Base(pkg), pkg, testFlags())
}

func buildWorkingTree(t *testing.T, name, pkg, flags string) string {
	t.Helper()
	testtier.NoRace(t)
	return buildOnce(t, processPath(t, name), func(output string) {
		program.Require(t, "go")
		must(t, copyFromWorkingTree(name, pkg, flags, output))
	})
}

// LastReleaseWeir returns the path of weir, built from LastRelease in the git history.
func LastReleaseWeir(t *testing.T) string {
	t.Helper()
	testtier.NoRace(t)
	shared := buildOnce(t, sharedPath(LastRelease), func(output string) {
		program.Require(t, "go")
		must(t, buildArchive(program.GitArchive(t, program.RepoRoot(), LastRelease), output))
	})
	return buildOnce(t, processPath(t, filepath.Join(LastRelease, "weir")), func(output string) { must(t, copyProgram(shared, output)) })
}

// Tool returns the path of a tool that the go.mod of the calling package lists.
func Tool(t *testing.T, name string) string {
	t.Helper()
	return buildOnce(t, processPath(t, name), func(output string) {
		unlock, err := lock(sharedPath(name))
		must(t, err)
		defer unlock()
		build := exec.Command(program.Require(t, "go"), "tool", "-n", name)
		build.Env = append(build.Environ(), "CGO_ENABLED=0")
		built, err := build.Output()
		if err != nil {
			t.Fatalf("go tool -n %s: %v", name, err)
		}
		must(t, copyProgram(strings.TrimSpace(string(built)), output))
	})
}
