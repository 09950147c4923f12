// Package search looks for failures that nobody has thought of. It runs random histories on simulated clusters, and checks what users
// experience. README.md in the parent directory explains how to run it.
//
//	history_test.go     the text of a history; shorten_test.go removes what a failure does not need
//	draw_test.go        draws a history; focus_test.go has its subjects
//	site_test.go        the cluster and its configuration
//	operation_test.go   what a step can do
//	run_test.go         runs the steps, and then repairs everything
//	invariants_test.go  the invariants, the checks of each round of requests, and those after the repair
//	promise*_test.go    which invariants must hold under the current faults, with the exceptions
//	tally_test.go       counts the steps and the checks; coverage_test.go counts the code that has run
//
// Each of the other files has the operations and the checks of one subject.
package search

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// resultsDir receives the history and the output of each failure.
const resultsDir = "../../bin/simulate"

// defaultTime is how long a search lasts without COUNT and TIME.
const defaultTime = 10 * time.Minute

func TestMain(m *testing.M) { testbuild.Main(m) }

// TestRegressions runs the histories that have failed before.
func TestRegressions(t *testing.T) {
	testtier.Slow(t)
	files, err := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatalf("found no histories: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			h := readHistory(t, file)
			runHistory(t, h.cluster, h.replay())
		})
	}
}

// TestHistory runs the file that HISTORY names. With DRAW, it takes only the cluster from there, and draws the steps from that seed.
func TestHistory(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	h := readHistory(t, os.Getenv("HISTORY"))
	if os.Getenv("DRAW") == "" {
		runHistory(t, h.cluster, h.replay())
		return
	}
	d := newDrawer(numberFromEnv(t, "DRAW", 0))
	d.drawCluster() // the steps take the numbers that follow
	runHistory(t, h.cluster, printing(d.drawSteps)).encode(os.Stdout)
}

const stepPrefix = "drawn: "

// printing prints each step before it runs, so that the search has the history even after a crash.
func printing(steps stepSource) stepSource {
	return func(r *run, yield func(step)) {
		steps(r, func(s step) {
			fmt.Println(stepPrefix + s.String())
			yield(s)
		})
	}
}

func readHistory(t *testing.T, file string) history {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	h, err := parseHistory(string(text))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return h
}

// search is the state of TestSearch.
type search struct {
	t     *testing.T
	fixed settings
	stop  context.CancelFunc

	mu             sync.Mutex
	nextSeed       uint64
	remaining      uint64
	passed, failed int
	tally          tally
	coverage       coverage
}

// TestSearch runs the histories of consecutive seeds, one on each CPU.
func TestSearch(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	fixed, err := parseHistory("cluster " + os.Getenv("CLUSTER"))
	if err != nil {
		t.Fatalf("CLUSTER: %v", err)
	}
	ctx, stop := context.WithTimeout(t.Context(), timeLimit(t))
	defer stop()
	s := &search{
		t:         t,
		fixed:     fixed.cluster,
		stop:      stop,
		nextSeed:  numberFromEnv(t, "SEED", rand.N[uint64](1e9)),
		remaining: numberFromEnv(t, "COUNT", math.MaxUint64),
		tally:     tally{},
		coverage:  coverage{},
	}
	fmt.Printf("running the histories from seed %d\n", s.nextSeed)
	began := time.Now()
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed, ok := s.takeSeed(); ok && ctx.Err() == nil; seed, ok = s.takeSeed() {
				s.try(seed)
			}
		})
	}
	workers.Wait()
	fmt.Printf("\n%s\n", s.tally.report(slices.Sorted(maps.Keys(operations()))))
	if testing.CoverMode() != "" {
		fmt.Printf("%s\nThe profile is %s\n\n", s.coverage.report(), s.writeResult("coverage.out", s.coverage.profile()))
	}
	fmt.Printf("%d of %d histories hold all invariants, after %v\n", s.passed, s.passed+s.failed, time.Since(began).Round(time.Second))
}

func timeLimit(t *testing.T) time.Duration {
	switch {
	case os.Getenv("TIME") != "":
		limit, err := time.ParseDuration(os.Getenv("TIME"))
		if err != nil || limit <= 0 {
			t.Fatalf("TIME is %q, want a duration such as 5m", os.Getenv("TIME"))
		}
		return limit
	case os.Getenv("COUNT") != "":
		return math.MaxInt64
	}
	return defaultTime
}

func numberFromEnv(t *testing.T, name string, fallback uint64) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), fmt.Sprint(fallback)), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

func (s *search) takeSeed() (seed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.remaining == 0 {
		return 0, false
	}
	s.remaining--
	s.nextSeed++
	return s.nextSeed - 1, true
}

func (s *search) try(seed uint64) {
	h := history{cluster: newDrawer(seed).drawCluster()}
	maps.Copy(h.cluster, s.fixed)
	found := runInProcess(h, fmt.Sprint(seed))
	s.count(found)
	if found.err == nil {
		return
	}
	s.t.Fail()
	if os.Getenv("STOP") == "1" {
		s.stop()
	}
	for line := range strings.Lines(found.output) {
		if text, isStep := strings.CutPrefix(line, stepPrefix); isStep {
			h.steps = append(h.steps, strings.Fields(text))
		}
	}
	if os.Getenv("SHORTEN") != "0" {
		h = shorten(h, func(shorter history) bool {
			again := runInProcess(shorter, "")
			if again.err == nil || again.invariant != found.invariant {
				return false
			}
			found = again
			return true
		})
	}
	s.save(seed, h, found)
}

func (s *search) count(r result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tally.add(r.output)
	s.coverage.add(r.profile)
	if r.err != nil {
		s.failed++
		return
	}
	s.passed++
	if s.passed%50 == 0 {
		fmt.Printf("%d histories have passed\n", s.passed)
	}
}

func (s *search) save(seed uint64, h history, found result) {
	text := fmt.Sprintf("# Seed %d: %v\n%s", seed, found.err, h)
	historyPath := s.writeResult(fmt.Sprint(seed, ".txt"), text)
	logPath := s.writeResult(fmt.Sprint(seed, ".log"), found.output)
	fmt.Printf("\n%s# Saved as %s, with the output in %s\n", text, historyPath, logPath)
}

// writeResult writes a file in resultsDir, and returns its path.
func (s *search) writeResult(name, text string) string {
	path, _ := filepath.Abs(filepath.Join(resultsDir, name)) // without a working directory, the write fails too
	if err := cmp.Or(os.MkdirAll(resultsDir, 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		s.t.Error(err)
	}
	return path
}

// result is that of one history.
type result struct {
	err       error
	invariant string // that is violated; empty if the run has failed in another way
	output    string
	profile   string // of the coverage, if the test is built for that
}

var violation = regexp.MustCompile(`invariant (\d) is violated: .*`)

// runInProcess runs TestHistory in a process of its own, so that a crash or a stalled clock ends only that run.
func runInProcess(h history, draw string) result {
	cmd := exec.Command(os.Args[0], "-test.run=^TestHistory$", "-test.timeout=20m")
	cmd.Env = append(os.Environ(), "HISTORY=/dev/stdin", "DRAW="+draw, "GOMAXPROCS=1", "GOGC=400")
	cmd.Stdin = strings.NewReader(h.String())
	dir, err := os.MkdirTemp("", "weir-history")
	if err != nil {
		return result{err: err}
	}
	defer os.RemoveAll(dir)
	profilePath := filepath.Join(dir, "coverage.out")
	if testing.CoverMode() != "" {
		cmd.Args = append(cmd.Args, "-test.coverprofile="+profilePath)
	}
	output, err := cmd.CombinedOutput()
	profile, _ := os.ReadFile(profilePath) // a crash leaves none
	r := result{output: string(output), profile: string(profile)}
	if match := violation.FindStringSubmatch(r.output); match != nil {
		r.err = fmt.Errorf("%s", match[0])
		r.invariant = match[1]
	} else if err != nil {
		r.err = fmt.Errorf("the run has failed: %w", err)
	}
	return r
}
