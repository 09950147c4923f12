package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-lb/weir/node/configcheck"
)

// lintConfig implements `weir config lint`.
func lintConfig(_ context.Context, e *commandInvocation) error {
	o := &e.opts
	path := e.args[0]
	if o.remote.servers != nil || o.controlSocketPath != "" {
		return &usageError{`"weir config lint" asks no node, so it takes neither --server nor --socket`}
	}
	if path == "" || (o.localDir == "" && slices.Contains(o.givenSubcommandOptions, "--local-dir")) {
		return &usageError{"an argument is empty; usage: weir config lint PATH [-c FILE] [--local-dir DIR]"}
	}
	report := configcheck.Lint(path, e.checkOptions())
	err := e.printResult(report, func(w io.Writer) {
		writeLoadWarnings(e.errOut, report.Warnings)
		for _, f := range report.Errors {
			fmt.Fprintln(e.errOut, escapeUnprintable(f.Position()+": "+f.Message))
		}
		writeDifferences(w, report.Differences)
		for _, f := range report.Findings {
			fmt.Fprintln(w, escapeUnprintable(f.Position()+": "+f.Message+" ["+f.Rule+"]"))
			fmt.Fprintln(w, escapeUnprintable("  fix: "+f.Fix))
		}
		fmt.Fprintln(w, escapeUnprintable(path+" "+lintVerdict(report)))
	})
	if err == nil && (!report.Valid || len(report.Findings) > 0) {
		return errConfigInvalid
	}
	return err
}

func lintVerdict(report *configcheck.LintReport) string {
	switch n := len(report.Findings); {
	case !report.Valid:
		return "is invalid, so no rule has run"
	case n == 0:
		return "has no findings"
	case n == 1:
		return `has 1 finding; to accept it, add "# weir-lint: ignore RULE" to its line`
	default:
		return fmt.Sprintf(`has %d findings; to accept one, add "# weir-lint: ignore RULE" to its line`, n)
	}
}

// writeDifferences prints each difference once, with its positions. The lines are indented, so that a CI system takes none for an error.
func writeDifferences(w io.Writer, list []configcheck.Difference) {
	if len(list) == 0 {
		return
	}
	var texts []string
	positions := map[string][]string{}
	for _, d := range list {
		text := d.Topic + ": " + d.Message + prefixIfNonEmpty(" For nginx's behavior: ", d.Restore)
		if positions[text] == nil {
			texts = append(texts, text)
		}
		positions[text] = append(positions[text], d.Position())
	}
	fmt.Fprintln(w, "differences from nginx:")
	for _, text := range texts {
		fmt.Fprintln(w, escapeUnprintable("  "+positions[text][0]+": "+text))
		const maxOthers = 10
		others := positions[text][1:]
		if len(others) > maxOthers {
			others = append(others[:maxOthers], fmt.Sprintf("and %d more (see -o json)", len(others)-maxOthers))
		}
		if len(others) > 0 {
			fmt.Fprintln(w, escapeUnprintable("    also at "+strings.Join(others, ", ")))
		}
	}
	fmt.Fprintln(w)
}
