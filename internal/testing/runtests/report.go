package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

const modulePrefix = "github.com/weir-lb/weir/"

// maxSummaryMessages is how many of a failed test's last messages the summary repeats.
const maxSummaryMessages = 8

// messageStart matches the first line of what a test passes to Error, Fatal or Log.
var messageStart = regexp.MustCompile(`^    \S+\.go:\d+: `)

// event is one line of `go test -json`; see `go doc test2json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// testID names a test or subtest. With an empty test, it names the package.
type testID struct{ pkg, test string }

func (id testID) String() string {
	return strings.TrimSpace(strings.TrimPrefix(id.pkg, modulePrefix) + " " + id.test)
}

// topLevel returns the test of which id is a subtest, or id itself.
func (id testID) topLevel() testID {
	test, _, _ := strings.Cut(id.test, "/")
	return testID{pkg: id.pkg, test: test}
}

// report turns events into text.
type report struct {
	out         io.Writer
	isVerbose   bool // print all output at once
	showsStdout bool // print at once the output that does not come from package testing

	started, lastOutput time.Time
	unfinished          map[testID][]string // with their output so far
	seconds             map[testID]float64  // by top-level test
	hasSkipped          map[testID]bool     // by top-level test: it or a subtest was skipped
	results             map[string]int      // the number of top-level tests, by action
	failures            []string
	messages            map[string][]string // the first line of each message, by element of failures
}

func newReport(out io.Writer) *report {
	return &report{
		out:        out,
		started:    time.Now(),
		lastOutput: time.Now(),
		unfinished: map[testID][]string{},
		seconds:    map[testID]float64{},
		hasSkipped: map[testID]bool{},
		results:    map[string]int{},
		messages:   map[string][]string{},
	}
}

func (r *report) print(lines ...string) {
	for _, line := range lines {
		fmt.Fprint(r.out, line)
		r.lastOutput = time.Now()
	}
}

// add handles one line of `go test -json`.
func (r *report) add(line []byte) {
	var e event
	if err := json.Unmarshal(line, &e); err != nil {
		r.print(string(line))
		return
	}
	id := testID{pkg: e.Package, test: e.Test}
	switch e.Action {
	case "build-output":
		r.print(e.Output)
	case "start", "run":
		r.unfinished[id] = nil
	case "output":
		r.addOutput(id, e.Output)
	case "pass", "fail", "skip":
		if id.test == "" {
			r.finishPackage(id, e.Action)
		} else {
			r.finishTest(id, e)
		}
	}
}

func (r *report) addOutput(id testID, text string) {
	isFromTesting := id.test == "" || hasAnyPrefix(text, "    ", "--- ")
	switch {
	case r.isVerbose:
		r.print(text)
	case hasAnyPrefix(text, "=== RUN ", "=== PAUSE ", "=== CONT ", "=== NAME "):
	case r.showsStdout && !isFromTesting:
		r.print(text)
	default:
		r.unfinished[id] = append(r.unfinished[id], text)
	}
}

func (r *report) finishTest(id testID, e event) {
	if e.Action == "fail" {
		r.print(r.unfinished[id]...)
		r.recordMessages(id)
	}
	delete(r.unfinished, id)
	top := id.topLevel()
	r.seconds[top] = max(r.seconds[top], e.Elapsed) // the time of a test does not include its parallel subtests
	if e.Action == "skip" {
		r.hasSkipped[top] = true
	}
	if id != top {
		return
	}
	r.results[e.Action]++
	if e.Action == "fail" {
		r.failures = append(r.failures, id.String())
	}
}

// recordMessages keeps the messages of a failed test for the summary. In its full output, they can be far apart, between the logs of nodes.
func (r *report) recordMessages(id testID) {
	name := id.topLevel().String()
	for _, line := range r.unfinished[id] {
		if messageStart.MatchString(line) {
			r.messages[name] = append(r.messages[name], strings.TrimSuffix(line, "\n")+"\n") // a long line arrives in parts
		}
	}
}

// finishPackage prints the result of a package. If it has failed, that includes its own output and that of its unfinished tests,
// which has any panic or timeout.
func (r *report) finishPackage(pkg testID, action string) {
	output := r.unfinished[pkg]
	delete(r.unfinished, pkg)
	for _, id := range r.sortedUnfinished() {
		if id.pkg != pkg.pkg {
			continue
		}
		if action == "fail" {
			r.print(r.unfinished[id]...)
		}
		delete(r.unfinished, id)
	}
	switch action {
	case "pass":
		r.print(output[max(0, len(output)-1):]...)
	case "fail":
		r.print(output...)
		if !slices.ContainsFunc(r.failures, func(name string) bool { return strings.HasPrefix(name, pkg.String()+" ") }) {
			r.failures = append(r.failures, pkg.String())
		}
	}
}

func (r *report) sortedUnfinished() []testID {
	return slices.SortedFunc(maps.Keys(r.unfinished), func(a, b testID) int { return strings.Compare(a.String(), b.String()) })
}

func (r *report) printProgress() {
	var running []string
	for _, id := range r.sortedUnfinished() {
		if id.test == "" {
			running = append(running, id.String())
		}
	}
	activity := "compiling"
	if len(running) > 0 {
		activity = "running " + strings.Join(running, ", ")
	}
	r.print(fmt.Sprintf("...     %.0f s, %d tests passed; %s\n", time.Since(r.started).Seconds(), r.results["pass"], activity))
}

// printSummary prints the failures and the totals. After an interruption, it first prints the unfinished tests.
func (r *report) printSummary() {
	for _, id := range r.sortedUnfinished() {
		r.print("unfinished: " + id.String() + "\n")
	}
	for _, name := range r.failures {
		r.print("failed: " + name + "\n")
		messages := r.messages[name]
		r.print(messages[max(0, len(messages)-maxSummaryMessages):]...)
	}
	r.print(fmt.Sprintf("%d passed, %d failed, %d skipped\n", r.results["pass"], len(r.failures), r.results["skip"]))
}

// times returns a line with the seconds and the name of each top-level test.
func (r *report) times() string {
	var text strings.Builder
	for id, seconds := range r.seconds {
		mark := ""
		if r.hasSkipped[id] {
			mark = " (skipped)"
		}
		fmt.Fprintf(&text, "%6.1f s  %s%s\n", seconds, id, mark)
	}
	return text.String()
}

func hasAnyPrefix(text string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}
