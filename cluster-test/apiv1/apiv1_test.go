// Package apiv1 pins version 1 of the admin interfaces: the control socket's /v1/, the HTTP API's /api/weir/1, and the
// output of commands with --json. These are released, so a difference from the scripts in testdata is a bug in weir.
//
// The tests run the weir binary and import none of its packages. To record a new step, add it to a script and run the
// tests with -update, with WEIR_BINARY naming a build of the commit recordedCommit. script_test.go describes the steps.
package apiv1

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testtier"
)

const repoRoot = "../.."

// recordedCommit is the commit whose output the scripts hold. It has only version 1 of the interfaces.
const recordedCommit = "fa3f5a56"

// binaries are the weir binaries that a script runs. They differ while an installed upgrade is not yet running.
type binaries struct {
	server   string
	commands string
	// init, if set, runs "cluster init". The scripts do that before weir starts, when no older binary can be installed.
	init string
}

func TestOutputIsUnchanged(t *testing.T) {
	current := currentBinary(t)
	runScripts(t, "testdata/*.txt", binaries{server: current, commands: current})
}

// TestCommandsWorkAcrossVersions runs the current commands against an older running weir, and the reverse.
func TestCommandsWorkAcrossVersions(t *testing.T) {
	testtier.Slow(t)
	if golden.Updating() {
		return // only TestOutputIsUnchanged records
	}
	current := currentBinary(t)
	for _, old := range []struct{ commit, scripts string }{
		{commit: recordedCommit, scripts: "testdata/*.txt"},
		{commit: "c16165d", scripts: "testdata/text.txt"}, // releases differ in messages and lack some fields
		{commit: "262c154", scripts: "testdata/text.txt"},
	} {
		t.Run(old.commit, func(t *testing.T) {
			binary := buildCommit(t, old.commit)
			t.Run("old server", func(t *testing.T) {
				runScripts(t, old.scripts, binaries{server: binary, commands: current, init: binary})
			})
			t.Run("old commands", func(t *testing.T) { runScripts(t, old.scripts, binaries{server: current, commands: binary}) })
		})
	}
}

// currentBinary returns the binary that WEIR_BINARY names, or else builds the checkout.
func currentBinary(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("WEIR_BINARY"); path != "" {
		return path
	}
	return build(t, repoRoot)
}

// buildCommit builds a commit from the git history.
func buildCommit(t *testing.T, commit string) string {
	t.Helper()
	dir := t.TempDir()
	extract := exec.Command(program.Require(t, "tar"), "-x", "-C", dir)
	extract.Stdin = bytes.NewReader(program.GitArchive(t, repoRoot, commit))
	if out, err := extract.CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
	return build(t, dir, "-pgo=off")
}

// build builds weir from the source in dir. It uses the flags of make, to share its build cache.
func build(t *testing.T, dir string, flags ...string) string {
	t.Helper()
	binary := filepath.Join(sharedTempDir(t), "weir")
	args := append([]string{"build", "-trimpath", "-buildvcs=false", "-o", binary}, flags...)
	cmd := exec.Command(program.Require(t, "go"), append(args, "./cmd/weir")...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v: %s", err, out)
	}
	return binary
}

// sharedTempDir returns a temporary directory that other users can read. Its path is short enough for sockets.
func sharedTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir")
	check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	check(t, os.Chmod(dir, 0o755))
	return dir
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
