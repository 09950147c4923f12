package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/weir-lb/weir/node/configcheck"
)

// errConfigInvalid means that `weir config check`, `lint` or `test` has found and printed errors.
var errConfigInvalid = errors.New("the configuration is invalid")

// isOfflineCommand reports whether a subcommand works without a running weir.
func isOfflineCommand(name string) bool {
	return name == "config check" || name == "config lint" || name == "config test"
}

// checkConfig implements `weir config check`.
func checkConfig(_ context.Context, e *commandInvocation) error {
	o := &e.opts
	if o.remote.servers != nil || o.controlSocketPath != "" {
		return &usageError{`"weir config check" asks no node; to validate on the nodes, use "weir config apply --dry-run"`}
	}
	if e.args[0] == "" || (o.localDir == "" && slices.Contains(o.givenSubcommandOptions, "--local-dir")) {
		return &usageError{"an argument is empty; usage: weir config check PATH [-c FILE] [--local-dir DIR]"}
	}
	report := configcheck.Check(e.args[0], e.checkOptions())
	err := e.printResult(report, func(w io.Writer) {
		writeLoadWarnings(e.errOut, report.Warnings)
		for _, f := range report.Errors {
			fmt.Fprintln(e.errOut, escapeUnprintable(f.Position()+": "+f.Message))
		}
		writeCheckSummary(w, e.args[0], o.configFile, report)
	})
	if err == nil && !report.Valid {
		return errConfigInvalid
	}
	return err
}

func (e *commandInvocation) checkOptions() configcheck.Options {
	o := &e.opts
	return configcheck.Options{
		OwnFile:  o.configFile,
		Prefix:   o.prefix,
		Globals:  o.globalDirectives,
		LocalDir: o.localDir,
		Force:    o.force,
		Host:     e.program.Host,
	}
}

// writeCheckSummary prints the verdict and what was not checked. No line has the form of an error, which a CI system would annotate.
func writeCheckSummary(w io.Writer, path, ownFile string, report *configcheck.Report) {
	node := cmp.Or(ownFile, `an empty "shared_config" block (pass the node's own file with -c)`)
	if !report.Valid {
		fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf("%s is invalid for a node with %s", path, node)))
		return
	}
	fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf("%s is valid for a node with %s", path, node)))
	fmt.Fprintln(w, "only a node can check:")
	for _, u := range report.Unchecked {
		line := "  " + u.Message
		if u.Line > 0 {
			line += " (" + u.Position() + ")"
		}
		fmt.Fprintln(w, escapeUnprintable(line))
	}
}
