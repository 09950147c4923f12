// Package program checks the prerequisites of tests, such as external programs (nginx, node, openssl), and skips
// the tests that lack them. A test that needs a program calls Require. If the program is missing, the test is skipped with
// the marker SKIP-PROGRAM. With WEIR_NEED_PROGRAMS=1 it fails instead, so CI cannot pass by skipping.
// The result of a package that looks for a program is not cached; see [DisableResultCache].
package program

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// Require returns the path of an external program in PATH. If there is none it skips the test, or fails it when
// WEIR_NEED_PROGRAMS is 1.
func Require(t testing.TB, name string) string {
	t.Helper()
	DisableResultCache()
	path, err := exec.LookPath(name)
	if err == nil {
		return path
	}
	if os.Getenv("WEIR_NEED_PROGRAMS") == "1" {
		t.Fatalf("this test needs the program %s: %v", name, err)
	}
	t.Skipf("SKIP-PROGRAM %s: %v", name, err)
	return ""
}

// RequireFromConda is like Require for a program that CI installs from conda-forge, because Debian lacks it. On a machine without
// micromamba, it skips the test even in CI.
func RequireFromConda(t testing.TB, name string) string {
	t.Helper()
	if _, err := exec.LookPath("micromamba"); err == nil {
		return Require(t, name)
	}
	DisableResultCache()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skipf("SKIP-PROGRAM %s (CI installs it with micromamba): %v", name, err)
	}
	return path
}

// RequireNodeModules skips the test if dir, which has a package.json, has no node_modules. It fails the test instead when
// WEIR_NEED_PROGRAMS is 1.
func RequireNodeModules(t testing.TB, dir string) {
	t.Helper()
	DisableResultCache()
	_, err := os.Stat(filepath.Join(dir, "node_modules"))
	if err == nil {
		return
	}
	if os.Getenv("WEIR_NEED_PROGRAMS") == "1" {
		t.Fatalf("this test needs the modules of %s: npm ci --prefix %s", dir, dir)
	}
	t.Skipf("SKIP-PROGRAM modules of %s: npm ci --prefix %s installs them", dir, dir)
}

// RequireRoot skips the test unless it runs as root. CI runs the fast tests as an ordinary user, and those that skip there as root.
func RequireRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("SKIP-PROGRAM root")
	}
}

// KeepRoot returns the directive that makes weir or nginx serve as root if this process is root, and otherwise "". It is for tests whose
// servers must have the same access to files as the test itself.
func KeepRoot() string {
	if os.Geteuid() != 0 {
		return ""
	}
	return "user root; "
}

// PublicTempDir is like t.TempDir, but all users can read the directory, as a weir that root has started must.
func PublicTempDir(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// SkipIfDenied skips the test if err is EPERM and fails it on any other error. Many containers deny privileges even to
// root, and unlike a program a privilege cannot be installed.
func SkipIfDenied(t testing.TB, privilege string, err error) {
	t.Helper()
	switch {
	case err == nil:
	case !errors.Is(err, syscall.EPERM):
		t.Fatalf("%s: %v", privilege, err)
	default:
		t.Skipf("SKIP-PROGRAM permission to %s: %v", privilege, err)
	}
}

// RequireKernelModule skips the test unless the kernel has a module, as shown by one of its files in /proc or /sys.
func RequireKernelModule(t testing.TB, name, file string) {
	t.Helper()
	if _, err := os.Stat(file); err != nil {
		t.Skipf("the kernel has not loaded %s: %v", name, err)
	}
}

// SkipUnlessMeasuring skips a long test unless WEIR_MEASURE is 1, as set by `make measure`.
func SkipUnlessMeasuring(t testing.TB) {
	t.Helper()
	if !Measuring() {
		t.Skip("long measurement; run it with make measure")
	}
}

// Measuring reports whether the long measurements run.
func Measuring() bool { return os.Getenv("WEIR_MEASURE") == "1" }

// SkipUnlessScenariosEnabled skips a failure scenario unless WEIR_SCENARIOS is 1, as set by `make test-scenarios`.
func SkipUnlessScenariosEnabled(t testing.TB) {
	t.Helper()
	if !ScenariosEnabled() {
		t.Skip("failure scenario; run it with make test-scenarios, make test-docs or make soak")
	}
}

// ScenariosEnabled reports whether the failure scenarios run.
func ScenariosEnabled() bool { return os.Getenv("WEIR_SCENARIOS") == "1" }

// SkipUnlessMachinesEnabled skips a test on virtual machines unless WEIR_MACHINES is 1, as set by `make test-machines`.
func SkipUnlessMachinesEnabled(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_MACHINES") != "1" {
		t.Skip("test on virtual machines; run it with make test-machines")
	}
}

// SkipUnlessRecording skips the recording of the README's animation unless WEIR_ANIMATION is 1, as set by `make animation`.
func SkipUnlessRecording(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_ANIMATION") != "1" {
		t.Skip("records the README's animation; run it with make animation")
	}
}
