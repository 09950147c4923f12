// Package program checks the prerequisites of tests, such as external programs (nginx, node, openssl), and is the only
// place that skips tests. A test that needs a program calls Need. If the program is missing, the test is skipped with
// the marker SKIP-PROGRAM. With WEIR_NEED_PROGRAMS=1 it fails instead, so CI cannot pass by skipping.
package program

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// Need returns the path of an external program in PATH. If there is none it skips the test, or fails it when
// WEIR_NEED_PROGRAMS is 1.
func Need(t testing.TB, name string) string {
	t.Helper()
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

// NeedNodeModules skips the test if dir, which has a package.json, has no node_modules. It fails the test instead when
// WEIR_NEED_PROGRAMS is 1.
func NeedNodeModules(t testing.TB, dir string) {
	t.Helper()
	_, err := os.Stat(filepath.Join(dir, "node_modules"))
	if err == nil {
		return
	}
	if os.Getenv("WEIR_NEED_PROGRAMS") == "1" {
		t.Fatalf("this test needs the modules of %s: npm ci --prefix %s", dir, dir)
	}
	t.Skipf("SKIP-PROGRAM modules of %s: npm ci --prefix %s installs them", dir, dir)
}

// NeedRoot skips the test unless it runs as root. CI runs all tests both as an ordinary user and as root.
func NeedRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("SKIP-PROGRAM root")
	}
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
		t.Skipf("SKIP-PROGRAM right to %s: %v", privilege, err)
	}
}

// SkipUnlessMeasuring skips a long test unless WEIR_MEASURE is 1, as set by `make measure`.
func SkipUnlessMeasuring(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_MEASURE") != "1" {
		t.Skip("a long test: make measure runs it")
	}
}

// SkipUnlessScenarios skips a failure scenario unless WEIR_STORIES is 1, as set by `make cluster`.
func SkipUnlessScenarios(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_STORIES") != "1" {
		t.Skip("a story: make cluster tells it")
	}
}
