package cli

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/configtest"
	"github.com/weir-lb/weir/node/configcheck"
)

const replayProgressInterval = 2 * time.Second

// writeTestsFromLogs implements `weir config test --from-log`. The tests go to stdout, and everything else to stderr.
func (e *commandInvocation) writeTestsFromLogs(path string, logs []string) error {
	sandbox, report := loadSandbox(path, e.sandboxOptions())
	if sandbox == nil {
		return e.printTestReport(report)
	}
	defer sandbox.Close()
	o := configtest.ReplayOptions{URLs: e.opts.configTest.urls, Header: e.opts.requestHeaders}
	if !e.opts.printsJSON() {
		writeLoadWarnings(e.errOut, report.Warnings)
		shownAt := time.Now()
		o.Progress = func(lines int) {
			if time.Since(shownAt) >= replayProgressInterval {
				shownAt = time.Now()
				fmt.Fprintf(e.errOut, "read %d lines so far\n", lines)
			}
		}
	}
	replay, err := configtest.NewReplay(sandbox, sandbox.Config, o)
	if err != nil {
		return err
	}
	for _, name := range logs {
		if err := replayLog(replay, name); err != nil {
			return err
		}
	}
	summary, err := replay.Finish()
	if err != nil {
		return err
	}
	if e.opts.printsJSON() {
		err = e.writeJSON(e.out, struct {
			*configtest.Summary
			Warnings []configcheck.Finding `json:"warnings"`
		}{summary, report.Warnings})
	} else {
		_, err = io.WriteString(e.out, summary.Tests)
		writeReplaySummary(e.errOut, summary)
	}
	if err == nil && summary.Different > 0 {
		return errConfigInvalid
	}
	return err
}

func replayLog(replay *configtest.Replay, name string) error {
	if filepath.Ext(name) == testFileExtension {
		return &usageError{"--from-log prints the tests; to save them, use: > " + name}
	}
	f, err := openInput(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return replay.Read(name, f)
}

func writeReplaySummary(w io.Writer, s *configtest.Summary) {
	printf := func(format string, args ...any) { fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf(format, args...))) }
	printGroup := func(heading string, d *configtest.Difference) {
		printf("%s (server %s, location %s, requests: %d)", heading, cmp.Or(d.Server, "unnamed"), cmp.Or(d.Location, "none"), d.Count)
		for _, example := range d.Examples {
			printf("    %s:%d: %s", example.File, example.Line, example.Request)
		}
	}
	if s.AssumedURLs != nil {
		printf("the log has no host names; assuming %s (see --url)", strings.Join(s.AssumedURLs, " or "))
	}
	if s.Unreadable > 0 {
		printf(`%s: warning: the first line that is not in the format "combined" or "weir_json"`, s.FirstUnreadable)
	}
	for _, d := range s.ProxiedRefusals {
		printGroup(fmt.Sprintf("warning: logged %d, weir asks a backend; check that the backend refuses these", d.LoggedStatus), d)
	}
	for _, d := range s.Differences {
		printGroup(fmt.Sprintf("logged %d, weir answers %d", d.LoggedStatus, d.Status), d)
	}
	printf("lines: %d same, %d proxied, %d different, %d skipped, %d unreadable; tests written: %d",
		s.Same, s.Proxied, s.Different, s.Skipped, s.Unreadable, s.TestCount)
}
