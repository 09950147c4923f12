package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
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

// runSearch counts a failed history only if it passes without the bug.
func runSearch(b bug, dir string) (finding, error) {
	logName := b.name + ".search.log"
	output, err := runMake(dir, logName, "simulate", "STOP=1", "SHORTEN=0", "TIME="+cmp.Or(os.Getenv("TIME"), "15m"))
	if err != nil {
		return finding{}, err
	}
	totals := searchTotals.FindStringSubmatch(output)
	if totals == nil {
		return finding{}, fmt.Errorf("the search has not run; see %s/%s", resultsDir, logName)
	}
	effort := fmt.Sprintf("%s histories in %s", totals[1], totals[2])
	failure := failedHistory.FindStringSubmatch(output)
	if failure == nil {
		return finding{text: "nothing found by " + effort}, nil
	}
	history := filepath.Join(resultsDir, b.name+".txt")
	if err := copyFile(filepath.Join(dir, "bin", "simulate", failure[1]+".txt"), history); err != nil {
		return finding{}, err
	}
	control, err := runMake(".", b.name+".control.log", "simulate", "HISTORY="+history, "TESTFLAGS=-count=3")
	if !testTotals.MatchString(control) {
		return finding{text: history + " also fails without the bug"}, err
	}
	return finding{isFound: true, text: fmt.Sprintf("%s; %s", effort, failure[2])}, err
}
