package testbuild

import (
	"debug/buildinfo"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestMain(m *testing.M) { Main(m) }

// goTest runs `go test` with the default flags and the given variables, and returns its output.
func goTest(t *testing.T, env []string, args ...string) (string, error) {
	cmd := exec.Command(program.Require(t, "go"), append([]string{"test", "-trimpath", "-vet=off"}, args...)...)
	cmd.Env = append(append(cmd.Environ(), "GOFLAGS="), env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestResultsOfOtherProgramsAreNotCached(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	for pkg, wantCached := range map[string]bool{"cached": true, "requires": false, "racy": false} {
		var out string
		for range 2 {
			var err error
			out, err = goTest(t, nil, "-skip", "TestIgnoresProcess", "./testdata/"+pkg)
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
		if strings.Contains(out, "(cached)") != wantCached {
			t.Errorf("the second run prints %s", out)
		}
	}
}

func TestRaceInChildProcessFailsPackage(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	program.Require(t, "gcc")
	out, err := goTest(t, []string{"WEIR_RACE=1"}, "-exec", "env CGO_ENABLED=1", "./testdata/racy")
	if err == nil || !strings.Contains(out, "WARNING: DATA RACE") {
		t.Errorf("error %v, output:\n%s", err, out)
	}
}

func TestRaceBuildHasDetector(t *testing.T) {
	testtier.Slow(t)
	program.Require(t, "gcc")
	t.Setenv("WEIR_RACE", "1")
	info, err := buildinfo.ReadFile(Weir(t))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Errorf("settings: %v", info.Settings)
	}
}
