package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// finding is the result of one way to look for a bug.
type finding struct {
	isFound bool
	text    string
}

var (
	failedTest    = regexp.MustCompile(`(?m)^failed: (\S+ \S+)$`)
	testTotals    = regexp.MustCompile(`(?m)^[1-9]\d* passed, 0 failed`)
	failedHistory = regexp.MustCompile(`(?m)^# Seed (\d+): (.*)`)
	searchTotals  = regexp.MustCompile(`\d+ of (\d+) histories hold all invariants, after (\S+)`)
)

// runMake runs make in a tree, and saves its output as a file in resultsDir. The output says whether the tests have failed.
func runMake(dir, logName string, args ...string) (output string, err error) {
	cmd := exec.Command("make", args...)
	cmd.Dir = dir
	text, _ := cmd.CombinedOutput()
	return string(text), os.WriteFile(filepath.Join(resultsDir, logName), text, 0o644)
}

func runTests(b bug, dir string) (finding, error) {
	logName := b.name + ".tests.log"
	output, err := runMake(dir, logName, "test-slow", "PKG="+b.packages)
	if err != nil {
		return finding{}, err
	}
	return judgeTests(output, logName)
}

func judgeTests(output, logName string) (finding, error) {
	var names []string
	for _, match := range failedTest.FindAllStringSubmatch(output, -1) {
		names = append(names, match[1])
	}
	switch {
	case len(names) > 0:
		return finding{isFound: true, text: strings.Join(names, ", ")}, nil
	case testTotals.MatchString(output):
		return finding{text: "all pass"}, nil
	}
	return finding{}, fmt.Errorf("the tests have not run; see %s/%s", resultsDir, logName)
}

// runSearch searches on after a failure that the bug has not caused.
func runSearch(b bug, dir string) (finding, error) {
	limit, err := time.ParseDuration(cmp.Or(os.Getenv("TIME"), "15m"))
	if err != nil {
		return finding{}, fmt.Errorf("TIME: %w", err)
	}
	var total searchResult
	seed := os.Getenv("SEED")
	for total.elapsed < limit {
		result, err := searchOnce(b, dir, limit-total.elapsed, seed)
		if err != nil {
			return finding{}, err
		}
		total.histories += result.histories
		total.elapsed += max(result.elapsed, time.Second)
		if result.seed == "" {
			break
		}
		isCaused, err := isCausedByBug(b, dir, result)
		if isCaused || err != nil {
			return finding{isFound: true, text: fmt.Sprintf("%v; %s", total, result.violation)}, err
		}
		fmt.Printf("  seed %s fails for another reason, or not again; see %s\n", result.seed, resultsDir)
		seed = "" // a random one
	}
	return finding{text: fmt.Sprint("nothing found by ", total)}, nil
}

// replays is how often a failed history runs with the bug and without it. A history does not fix the elections or Go's scheduler.
const replays = 5

// isCausedByBug saves a failed history, and reports whether it violates an invariant again with the bug, and never without it.
func isCausedByBug(b bug, dir string, result searchResult) (bool, error) {
	name := b.name + "." + result.seed
	for _, extension := range []string{".txt", ".log"} {
		if err := copyFile(filepath.Join(dir, "bin", "simulate", result.seed+extension), filepath.Join(resultsDir, name+extension)); err != nil {
			return false, err
		}
	}
	if !strings.HasPrefix(result.violation, "invariant ") {
		return false, nil
	}
	history, err := filepath.Abs(filepath.Join(resultsDir, name+".txt"))
	if err != nil {
		return false, err
	}
	replay := []string{"simulate", "HISTORY=" + history, fmt.Sprint("TESTFLAGS=-failfast -count=", replays)}
	again, err := runMake(dir, name+".again.log", replay...)
	if err != nil || !strings.Contains(again, " is violated: ") {
		return false, err
	}
	control, err := runMake(".", name+".control.log", replay...)
	return testTotals.MatchString(control), err
}

// searchResult is that of a search up to its first failure.
type searchResult struct {
	histories       int
	elapsed         time.Duration
	seed, violation string // empty if no history has failed
}

func (r searchResult) String() string {
	return fmt.Sprintf("%d histories in %v", r.histories, r.elapsed)
}

func searchOnce(b bug, dir string, limit time.Duration, seed string) (result searchResult, err error) {
	logName := b.name + ".search.log"
	output, err := runMake(dir, logName, "simulate", "STOP=1", "SHORTEN=0", "TIME="+limit.String(), "SEED="+seed)
	if err != nil {
		return result, err
	}
	totals := searchTotals.FindStringSubmatch(output)
	if totals == nil {
		return result, fmt.Errorf("the search has not run; see %s/%s", resultsDir, logName)
	}
	if failure := failedHistory.FindStringSubmatch(output); failure != nil {
		result.seed = failure[1]
		result.violation = failure[2]
	}
	result.histories, _ = strconv.Atoi(totals[1]) // the pattern has only digits
	result.elapsed, err = time.ParseDuration(totals[2])
	return result, err
}
