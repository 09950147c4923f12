// Package apishape pins the admin interfaces of the last release: the control socket, /api/weir/2, and the output of commands with
// -o json. A response may gain headers and JSON members; any other difference from the scripts in testdata is a bug in weir.
//
// The tests run the weir binary and import none of its packages. To record a step, add it to a script or delete its output, and run
// the slow tests with -update, with WEIR_BINARY naming a build of the last release. script_test.go describes the steps.
package apishape

import (
	"os"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestMain(m *testing.M) { testbuild.Main(m) }

// binaries are the weir binaries that a script runs. They differ while an installed upgrade is not yet running.
type binaries struct {
	server   string
	commands string
}

func TestOutputIsUnchanged(t *testing.T) {
	testtier.Slow(t)
	current := currentBinary(t)
	runScripts(t, "testdata/*.txt", binaries{server: current, commands: current})
}

// TestCommandsWorkAcrossVersions runs the current commands against a running weir of the last release, and the reverse.
func TestCommandsWorkAcrossVersions(t *testing.T) {
	testtier.Slow(t)
	if golden.Updating() {
		return // only TestOutputIsUnchanged records
	}
	current := currentBinary(t)
	old := testbuild.LastReleaseWeir(t)
	t.Run("old server", func(t *testing.T) { runScripts(t, "testdata/*.txt", binaries{server: old, commands: current}) })
	t.Run("old commands", func(t *testing.T) { runScripts(t, "testdata/*.txt", binaries{server: current, commands: old}) })
}

// currentBinary returns the binary that WEIR_BINARY names, or else builds the checkout.
func currentBinary(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("WEIR_BINARY"); path != "" {
		return path
	}
	return testbuild.Weir(t)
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
