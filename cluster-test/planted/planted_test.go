package main

import (
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

func TestMain(m *testing.M) { testbuild.Main(m) }

func TestPatchesApply(t *testing.T) {
	program.Require(t, "git")
	bugs, err := readBugs("bugs")
	if len(bugs) == 0 {
		t.Fatalf("found no bugs: %v", err)
	}
	for _, b := range bugs {
		if err := b.apply("../..", "--check"); err != nil {
			t.Errorf("%s: %v; plant the same mistake in today's code", b.name, err)
		}
	}
}

func TestOnlyFailedTestsFindBug(t *testing.T) {
	for output, want := range map[string]string{
		"failed: gossip TestA\n    a_test.go:1: wrong\nfailed: node TestB\n3 passed, 2 failed, 0 skipped\n": "gossip TestA, node TestB",
		"3 passed, 0 failed, 0 skipped\n":                 "all pass",
		"failed: gossip\n0 passed, 1 failed, 0 skipped\n": "", // it does not compile
		"0 passed, 0 failed, 0 skipped\n":                 "",
	} {
		got, err := judgeTests(output, "log")
		if got.text != want || (err != nil) != (want == "") || got.isFound != (want != "" && want != "all pass") {
			t.Errorf("%q: got %+v and the error %v, want %q", output, got, err, want)
		}
	}
}
