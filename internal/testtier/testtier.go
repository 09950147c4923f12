// Package testtier separates the quick tests of `make test` from the slow ones of `make test-slow`.
package testtier

import (
	"os"
	"testing"
)

// Slow skips the test unless WEIR_SLOW_TESTS is 1. It marks tests that take more than a few seconds or depend on
// elapsed real time. CI runs them.
func Slow(t testing.TB) {
	t.Helper()
	if !SlowEnabled() {
		t.Skip("slow test; run it with make test-slow")
	}
}

// SlowEnabled reports whether the slow tests run.
func SlowEnabled() bool { return os.Getenv("WEIR_SLOW_TESTS") == "1" }
