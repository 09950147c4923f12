package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config/tools/configtest"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/configcheck"
	"github.com/weir-lb/weir/node/feature/lifecycle"
)

// configTestOptions holds the options of `weir config test`, and --test of `weir config apply`.
type configTestOptions struct {
	files, logs, urls []string
}

// testFileExtension is not ".test", which many .gitignore files exclude.
const testFileExtension = ".tests"

func configTestSubcommand() subcommand {
	return subcommand{
		name:              "test",
		argsUsage:         "PATH [FILE]...",
		summary:           "Run test requests against a configuration file, or write them from a log",
		minArgs:           1,
		maxArgs:           -1,
		subcommandOptions: []string{"--local-dir", "--from-log", "--url", "-H"},
		handler:           testConfig,
	}
}

// testReport is the result of running test files.
type testReport struct {
	Passed   int                   `json:"passed"`
	Failed   int                   `json:"failed"`
	Errors   []configtest.Problem  `json:"errors"` // of the configuration and the test files; if there are any, no test has run
	Warnings []configcheck.Finding `json:"warnings"`
	Failures []*configtest.Failure `json:"failures"`
}

func (r *testReport) succeeded() bool { return len(r.Errors) == 0 && r.Failed == 0 }

// testConfig implements `weir config test`.
func testConfig(_ context.Context, e *commandInvocation) error {
	o := &e.opts
	path, files := e.args[0], e.args[1:]
	switch {
	case o.remote.servers != nil || o.controlSocketPath != "":
		return &usageError{`"weir config test" asks no node; to test before a rollout, use "weir config apply --test FILE"`}
	case slices.Contains(e.args, "") || filepath.Ext(path) == testFileExtension:
		return &usageError{"name the configuration and then its tests, as in: weir config test site.conf site.tests"}
	case o.configTest.logs != nil:
		return e.writeTestsFromLogs(path, append(o.configTest.logs, files...))
	case o.configTest.urls != nil || o.requestHeaders != nil:
		return &usageError{"--url and -H need --from-log"}
	case len(files) == 0:
		files = []string{strings.TrimSuffix(path, filepath.Ext(path)) + testFileExtension}
	}
	return e.printTestReport(runTestFiles(path, e.sandboxOptions(), files))
}

func (e *commandInvocation) sandboxOptions() configcheck.LoadOptions {
	return configcheck.LoadOptions{Options: e.checkOptions(), Version: e.program.Version}
}

// loadSandbox returns a report without tests, and the sandbox unless that has errors.
func loadSandbox(path string, o configcheck.LoadOptions) (*configcheck.Sandbox, *testReport) {
	sandbox, loaded := configcheck.Load(path, o)
	report := &testReport{Errors: []configtest.Problem{}, Warnings: loaded.Warnings, Failures: []*configtest.Failure{}}
	for _, f := range loaded.Errors {
		report.Errors = append(report.Errors, configtest.Problem{File: f.File, Line: f.Line, Message: f.Message})
	}
	return sandbox, report
}

func runTestFiles(path string, o configcheck.LoadOptions, files []string) *testReport {
	sandbox, report := loadSandbox(path, o)
	if sandbox == nil {
		return report
	}
	defer sandbox.Close()
	var all []*configtest.Test
	for _, file := range files {
		tests, problems := readTestFile(file)
		all = append(all, tests...)
		for _, p := range problems {
			if p.Line > 0 { // the others quote nothing
				p.Message = sandbox.HideIfLinkedOutside(file, p.Message)
			}
			report.Errors = append(report.Errors, p)
		}
	}
	if len(report.Errors) > 0 {
		return report
	}
	for _, t := range all {
		if failure := t.Run(sandbox); failure != nil {
			report.Failures = append(report.Failures, failure)
		}
	}
	report.Failed = len(report.Failures)
	report.Passed = len(all) - report.Failed
	return report
}

// openInput opens a file, or the standard input for "-".
func openInput(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(os.Stdin), nil
	}
	return os.Open(name)
}

func readTestFile(name string) ([]*configtest.Test, []configtest.Problem) {
	var text []byte
	f, err := openInput(name)
	if err == nil {
		defer f.Close()
		text, err = io.ReadAll(io.LimitReader(f, configtest.MaxFileSize+1))
	}
	if err == nil {
		return configtest.Parse(name, text)
	}
	message := "cannot read the tests (" + errno.Text(err) + ")"
	if errors.Is(err, fs.ErrNotExist) {
		message += `; "weir help config test" shows how to write them`
	}
	return nil, []configtest.Problem{{File: name, Message: message}}
}

// printTestReport returns errConfigInvalid unless all tests have passed.
func (e *commandInvocation) printTestReport(r *testReport) error {
	err := e.printResult(r, func(w io.Writer) {
		writeLoadWarnings(e.errOut, r.Warnings)
		for _, p := range r.Errors {
			fmt.Fprintln(e.errOut, escapeUnprintable(p.String()))
		}
		for _, f := range r.Failures {
			for _, p := range f.Problems {
				fmt.Fprintln(e.errOut, escapeUnprintable(p.String()))
			}
			for _, line := range append([]string{f.Request}, f.Steps...) {
				fmt.Fprintln(e.errOut, "    "+escapeUnprintable(line))
			}
		}
		if len(r.Errors) == 0 {
			fmt.Fprintf(w, "tests: %d passed, %d failed\n", r.Passed, r.Failed)
		}
	})
	if err == nil && !r.succeeded() {
		return errConfigInvalid
	}
	return err
}

func writeLoadWarnings(w io.Writer, warnings []configcheck.Finding) {
	for _, f := range warnings {
		fmt.Fprintln(w, escapeUnprintable(f.Position()+": warning: "+f.Message))
	}
}

// testBeforeApply runs the files of --test against the very files that are about to be sent.
func (e *commandInvocation) testBeforeApply(ctx context.Context, packed *bundle.Bundle) error {
	if e.opts.configTest.files == nil {
		if e.opts.localDir != "" {
			return &usageError{"--local-dir needs --test"}
		}
		return nil
	}
	o := e.sandboxOptions()
	o.Packed = packed
	o.QuotesAllFiles = true // as the diff does
	if e.client.Remote == nil {
		own, err := lifecycle.ConfigEndpoint.Call(ctx, e.client, nil)
		if err != nil {
			return err
		}
		o.OwnFile = own.File
	}
	report := runTestFiles(e.args[0], o, e.opts.configTest.files)
	if report.succeeded() && e.opts.printsJSON() { // the rollout is the one document
		return nil
	}
	err := e.printTestReport(report)
	if errors.Is(err, errConfigInvalid) {
		return errors.New("nothing was changed: the tests have not passed")
	}
	return err
}
