// Package search looks for failures that nobody has thought of. It runs random histories on simulated clusters, and checks what users
// experience. README.md in the parent directory explains how to run it.
//
//	history_test.go     the text of a history, and how one is drawn
//	shorten_test.go     removes what a failure does not need
//	site_test.go        the cluster and its configuration
//	operation_test.go   what a step can do; machines_test.go, faults_test.go and commands_test.go register the operations
//	run_test.go         runs the steps, and then repairs everything
//	clients_test.go     how clients find a node
//	promise_test.go     what the manual promises under the current faults, with the exceptions
//	invariants_test.go  the checks
package search

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testtier"
)

// resultsDir receives the history and the output of each failure.
const resultsDir = "../../bin/simulate"

func TestMain(m *testing.M) { testbuild.Main(m) }

// TestRegressions runs the histories that have failed before.
func TestRegressions(t *testing.T) {
	testtier.Slow(t)
	files, err := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatalf("found no histories: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) { runFile(t, file) })
	}
}

// TestHistory runs the file that HISTORY names.
func TestHistory(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	runFile(t, os.Getenv("HISTORY"))
}

func runFile(t *testing.T, file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	h, err := parseHistory(string(text))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	runHistory(t, h)
}

// TestSearch runs the histories of COUNT consecutive seeds, one on each CPU.
func TestSearch(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	first := numberFromEnv(t, "SEED", rand.N[uint64](1e9))
	count := numberFromEnv(t, "COUNT", 100)
	fixed, err := parseHistory("cluster " + os.Getenv("CLUSTER"))
	if err != nil {
		t.Fatalf("CLUSTER: %v", err)
	}
	fmt.Printf("running the histories of the seeds %d to %d\n", first, first+count-1)
	var started, passed atomic.Uint64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := started.Add(1); i <= count; i = started.Add(1) {
				if trySeed(t, first+i-1, fixed.cluster) && passed.Add(1)%50 == 0 {
					fmt.Printf("%d histories have passed\n", passed.Load())
				}
			}
		})
	}
	workers.Wait()
	fmt.Printf("%d of %d histories hold all invariants\n", passed.Load(), count)
}

func numberFromEnv(t *testing.T, name string, fallback uint64) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), fmt.Sprint(fallback)), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

func trySeed(t *testing.T, seed uint64, fixed settings) (passed bool) {
	h := drawHistory(seed)
	maps.Copy(h.cluster, fixed)
	found := runInProcess(h)
	if found == nil {
		return true
	}
	t.Fail()
	if os.Getenv("SHORTEN") != "0" {
		h = shorten(h, func(shorter history) bool {
			again := runInProcess(shorter)
			if again == nil || again.invariant != found.invariant {
				return false
			}
			found = again
			return true
		})
	}
	text := fmt.Sprintf("# Seed %d: %s\n%s", seed, found.message, h)
	path, _ := filepath.Abs(fmt.Sprint(resultsDir, "/", seed)) // without a working directory, the writes fail too
	fmt.Printf("\n%s# Saved as %s.txt, with the output in %[2]s.log\n", text, path)
	err := cmp.Or(os.MkdirAll(resultsDir, 0o755), os.WriteFile(path+".txt", []byte(text), 0o644), os.WriteFile(path+".log", found.output, 0o644))
	if err != nil {
		t.Error(err)
	}
	return false
}

// failure is the result of a history that has not passed.
type failure struct {
	invariant string // empty if the run has failed in another way
	message   string
	output    []byte
}

// runInProcess runs a history in a process of its own, so that a crash or a stalled clock ends only that run. It returns nil if it passes.
func runInProcess(h history) *failure {
	cmd := exec.Command(os.Args[0], "-test.run=^TestHistory$", "-test.timeout=20m")
	cmd.Env = append(os.Environ(), "HISTORY=/dev/stdin", "GOMAXPROCS=1", "GOGC=400")
	cmd.Stdin = strings.NewReader(h.String())
	output, err := cmd.CombinedOutput()
	if err == nil {
		return nil
	}
	if match := regexp.MustCompile(`invariant (\d) is violated: .*`).FindSubmatch(output); match != nil {
		return &failure{invariant: string(match[1]), message: string(match[0]), output: output}
	}
	return &failure{message: fmt.Sprint("the run has failed: ", err), output: output}
}
