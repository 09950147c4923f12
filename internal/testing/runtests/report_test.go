package main

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// encode turns lines of the form "ACTION PACKAGE[.TEST] [OUTPUT]" into events. Each test takes as many seconds as its name has letters.
func encode(t *testing.T, lines ...string) string {
	t.Helper()
	var text strings.Builder
	for _, line := range lines {
		fields := append(strings.SplitN(line, " ", 3), "")
		pkg, test, _ := strings.Cut(fields[1], ".")
		e := event{Action: fields[0], Package: modulePrefix + pkg, Test: test, Output: fields[2] + "\n", Elapsed: float64(len(test))}
		if err := json.NewEncoder(&text).Encode(e); err != nil {
			t.Fatal(err)
		}
	}
	return text.String()
}

func TestReport(t *testing.T) {
	t.Parallel()
	passing := []string{
		"start a", "run a.T", "output a.T === RUN   T", "output a.T table", "output a.T     log", "output a.T --- PASS: T", "pass a.T",
		"output a PASS", "output a ok a", "pass a",
	}
	for name, tt := range map[string]struct {
		events                 []string
		isVerbose, showsStdout bool
		want                   string
	}{
		"pass":    {events: passing, want: "ok a|1 passed, 0 failed, 0 skipped"},
		"stdout":  {events: passing, showsStdout: true, want: "table|ok a|1 passed, 0 failed, 0 skipped"},
		"verbose": {events: passing, isVerbose: true, want: "=== RUN   T|table|    log|--- PASS: T|PASS|ok a|1 passed, 0 failed, 0 skipped"},
		"failed subtest": {
			events: []string{"start a", "run a.T", "run a.T/x", "output a.T/x     wrong", "fail a.T/x", "fail a.T", "output a FAIL a", "fail a"},
			want:   "    wrong|FAIL a|failed: a T|0 passed, 1 failed, 0 skipped",
		},
		"message before a log": {
			events: []string{"run a.T", "run a.T/x", "output a.T/x     a.go:1: wrong", "output a.T/x         log", "fail a.T/x", "fail a.T"},
			want:   "    a.go:1: wrong|        log|failed: a T|    a.go:1: wrong|0 passed, 1 failed, 0 skipped",
		},
		"panic": {
			events: []string{"start a", "start b", "run b.T", "output b.T other", "run a.T", "output a.T panic: x", "output a FAIL a", "fail a"},
			want:   "panic: x|FAIL a|unfinished: b|unfinished: b T|failed: a|0 passed, 1 failed, 0 skipped",
		},
		"build error": {
			events: []string{"build-output a a.go:1: undefined: x", "start a", "output a FAIL a [build failed]", "fail a"},
			want:   "a.go:1: undefined: x|FAIL a [build failed]|failed: a|0 passed, 1 failed, 0 skipped",
		},
		"skip": {
			events: []string{"start a", "output a ? a [no test files]", "skip a", "run b.T", "output b.T     slow", "skip b.T"},
			want:   "0 passed, 0 failed, 1 skipped",
		},
	} {
		var out strings.Builder
		r := newReport(&out)
		r.isVerbose = tt.isVerbose
		r.showsStdout = tt.showsStdout
		follow(r, strings.NewReader(encode(t, tt.events...)))
		r.printSummary()
		if got := strings.ReplaceAll(out.String(), "\n", "|"); got != tt.want+"|" {
			t.Errorf("%s:\ngot  %s\nwant %s|", name, got, tt.want)
		}
	}
}

func TestTimesMarkSkippedTests(t *testing.T) {
	t.Parallel()
	r := newReport(io.Discard)
	follow(r, strings.NewReader(encode(t, "pass a.Passed", "skip a.Skipped", "skip a.Partly/x", "pass a.Partly")))
	for _, want := range []string{"a Passed\n", "a Skipped (skipped)\n", "a Partly (skipped)\n"} {
		if !strings.Contains(r.times(), want) {
			t.Errorf("no %q in:\n%s", want, r.times())
		}
	}
}

func TestTimeIncludesParallelSubtests(t *testing.T) {
	t.Parallel()
	r := newReport(io.Discard)
	follow(r, strings.NewReader(encode(t, "pass a.T/long", "pass a.T/x", "pass a.T")))
	if got := r.times(); got != "   6.0 s  a T\n" {
		t.Errorf("got %q", got)
	}
}

func TestProgressIsPrintedDuringSilence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		events, writer := io.Pipe()
		go func() {
			defer writer.Close()
			for _, line := range []string{"start a", "pass a.T", "pass a.U"} { // none of them prints anything
				time.Sleep(progressInterval + time.Second)
				_, _ = io.WriteString(writer, encode(t, line))
			}
		}()
		var out strings.Builder
		follow(newReport(&out), events)
		const want = "...     15 s, 0 tests passed; compiling\n...     30 s, 0 tests passed; running a\n...     45 s, 1 tests passed; running a\n"
		if out.String() != want {
			t.Errorf("got:\n%s", &out)
		}
	})
}

func TestFailureOfCommandIsReturned(t *testing.T) {
	if err := run(newReport(io.Discard), []string{"false", "test"}); err == nil {
		t.Error("no error")
	}
}
