// Package testtier assigns tests to the make targets that run them. A test that calls nothing here runs in `make test`.
//
// The make targets find the calls of Smoke, Timed, Race and RaceProcesses in the source, so those must be statements of a top-level test.
package testtier

import (
	"os"
	"testing"
)

// Slow skips the test unless WEIR_SLOW_TESTS is 1, as set by `make test-slow`. It marks tests that take more than a few seconds or
// wait for real time. They run side by side, so they must pass on a busy machine.
func Slow(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_SLOW_TESTS") != "1" {
		t.Skip("slow test; run it with make test-slow")
	}
}

// Smoke is like Slow, and adds the test to `make test-smoke`, which every submission must pass. It marks a few tests of what each site
// relies on. They need no build other than the working tree and the last release.
func Smoke(t testing.TB) {
	t.Helper()
	Slow(t)
}

// Timed skips the test unless WEIR_TIMED_TESTS is 1, as set by `make test-timed`. It marks tests that limit elapsed or CPU time, or
// that saturate the CPUs. They run alone, so they do not call t.Parallel.
func Timed(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_TIMED_TESTS") != "1" {
		t.Skip("timed test; run it with make test-timed")
	}
}

// Race adds a test of cluster-test/simulation to `make race`, which leaves out the others because whole clusters are slow with the
// race detector. It skips nothing.
func Race(testing.TB) {}

// RaceProcesses is like Slow, and adds the test to `make race-processes`, which builds weir with the race detector.
func RaceProcesses(t testing.TB) {
	t.Helper()
	Slow(t)
}

// NoRace skips the test in `make race`. It marks tests that are expensive there and that give the detector little to find: those that
// compute, measure memory or test another process, and long ones through code that shorter tests also run.
func NoRace(t testing.TB) {
	t.Helper()
	if hasRaceDetector {
		t.Skip("test that gains nothing from the race detector; run it with make test-slow")
	}
}
