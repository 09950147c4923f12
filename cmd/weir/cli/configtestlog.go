package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config/tools/configtest"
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
	switch {
	case err != nil:
		return err
	case summary.Different > 0:
		return errConfigInvalid
	case summary.Same+summary.Proxied+summary.TestCount == 0:
		return errors.New("nothing was checked: several sites explain each line; add $host to the log_format, or use a log for each site")
	}
	return nil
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
	if names := slices.DeleteFunc(slices.Clone(s.LogFormats), func(name string) bool { return name == "combined" }); len(names) > 0 {
		printf("read with log_format %s", strings.Join(names, " and "))
	}
	if s.Unreadable > 0 {
		printf(`%s: warning: the first line that is not in the format "combined", "weir_json" or one of the configuration`, s.FirstUnreadable)
	}
	for _, line := range describeUnchecked(s.Unchecked) {
		printf("not checked: %s", line)
	}
	for _, d := range s.ProxiedStatuses {
		printGroup(fmt.Sprintf("warning: logged %d, weir asks a backend; check that no rule is lost", d.LoggedStatus), d)
	}
	for _, d := range s.ProxiedRefusals {
		printGroup(fmt.Sprintf("warning: logged %d, weir asks a backend; check that the backend refuses these", d.LoggedStatus), d)
	}
	for _, d := range s.PossibleDifferences {
		printGroup("warning: "+describeDifference(d)+", unless these were for another site", d)
	}
	for _, d := range s.Differences {
		printGroup(describeDifference(d), d)
	}
	if len(s.MissingFields) > 0 {
		printf("warning: the log lacks %s, so some lines could not be checked; extend its log_format", strings.Join(s.MissingFields, " and "))
	}
	ambiguous := ""
	if s.Ambiguous > 0 {
		ambiguous = fmt.Sprintf(", %d ambiguous", s.Ambiguous)
	}
	printf("lines: %d same, %d proxied, %d different, %d skipped, %d unreadable%s; tests written: %d",
		s.Same, s.Proxied, s.Different, s.Skipped, s.Unreadable, ambiguous, s.TestCount)
}

func describeDifference(d *configtest.Difference) string {
	switch d.LoggedResponder {
	case "backend":
		return fmt.Sprintf("logged %d, weir answers %d without the backend that the log shows", d.LoggedStatus, d.Status)
	case "server":
		return fmt.Sprintf("logged %d without a backend, weir asks one", d.LoggedStatus)
	}
	return fmt.Sprintf("logged %d, weir answers %d", d.LoggedStatus, d.Status)
}

// describeUnchecked returns a line for each server.
func describeUnchecked(list []configtest.Unchecked) (lines []string) {
	const maxServers, maxLocations = 50, 20
	for _, u := range list[:min(len(list), maxServers)] {
		line := fmt.Sprintf("server %s (%s:%d)", cmp.Or(u.Server, "unnamed"), u.File, u.Line)
		if u.WholeServer {
			line = "all of " + line
		}
		if len(u.Locations) > 0 {
			line += ": location " + strings.Join(u.Locations[:min(len(u.Locations), maxLocations)], ", location ")
		}
		if len(u.Locations) > maxLocations {
			line += fmt.Sprintf(" and %d more", len(u.Locations)-maxLocations)
		}
		lines = append(lines, line)
	}
	if len(list) > maxServers {
		lines = append(lines, fmt.Sprintf("%d more servers; -o json lists all", len(list)-maxServers))
	}
	return lines
}
