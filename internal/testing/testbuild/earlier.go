package testbuild

import (
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testtier"
)

// The commits of releases before LastRelease.
const (
	FirstVersion  = "ff70aba"
	FourthVersion = "983fe817"
	FifthVersion  = "32f110e6"
)

// Commit returns the path of weir, built from a commit in the git history.
func Commit(t *testing.T, commit string) string {
	t.Helper()
	testtier.NoRace(t)
	shared := buildOnce(t, sharedPath(commit), func(output string) {
		program.Require(t, "go")
		must(t, buildArchive(program.GitArchive(t, program.RepoRoot(), commit), output))
	})
	return buildOnce(t, processPath(t, filepath.Join(commit, "weir")), func(output string) { must(t, copyProgram(shared, output)) })
}
