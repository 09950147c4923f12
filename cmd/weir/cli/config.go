package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/preflight"
)

func configSubcommands() []subcommand {
	applyOptions := []string{
		"--now", "--watch", "--close-location", "--dry-run", "--skip-impaired", "--force", "--if-version", "--request", "--reason", "--test", "--local-dir",
	}
	rollbackOptions := []string{"--force", "--if-version", "--request", "--reason"}
	diffOptions := []string{"--effective", "--exit-code"}
	return []subcommand{
		{"check", "PATH", "Test a configuration file without a node", 1, 1, []string{"--local-dir", "--force"}, checkConfig},
		{"lint", "PATH", "Find risky patterns and differences from nginx in a file", 1, 1, []string{"--local-dir"}, lintConfig},
		configTestSubcommand(),
		{"apply", "PATH", "Roll out a configuration file to all nodes", 1, 1, applyOptions, applyConfig},
		{"status", "", "Show the current version, the latest rollout and the state of each node", 0, 0, optionsForReadCommands(), showConfigStatus},
		{"version", "", "Print the number of the current version", 0, 0, optionsForReadCommands(), showCurrentConfigVersion},
		{"show", "[VERSION]", "Print the files of a version", 0, 1, optionsForReadCommands(), showConfig},
		{"export", "DIR [VERSION]", "Write the files of a version to a new directory", 1, 2, optionsForReadCommands(), exportConfig},
		{"diff", "[PATH | [FROM] VERSION]", "Show what a file would change, or what a version changed", 0, 2, diffOptions, diffConfig},
		{"history", "", "List the stored versions", 0, 0, optionsForReadCommands(), showConfigHistory},
		{"rollback", "[VERSION]", "Return all nodes to an earlier version, or abort the rollout", 0, 1, rollbackOptions, rollbackConfig},
	}
}

// bundleConfigFiles reads the configuration at path into a bundle, with the file permissions of the user who runs the command.
func bundleConfigFiles(ctx context.Context, e *commandInvocation, path string) (*bundle.Bundle, error) {
	status, err := rollout.StatusEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return nil, err
	}
	options := bundle.PackOptions{NodeDirs: status.NodeDirs}
	if e.client.Remote == nil {
		own, err := lifecycle.ConfigEndpoint.Call(ctx, e.client, nil)
		if err != nil {
			return nil, err
		}
		options.ConfDir = filepath.Dir(own.File)
	}
	if !e.program.Host.IsSimulated() {
		preflight.RaiseOOMScore() // packing parses the files, probably beside a node
	}
	b, err := bundle.Pack(path, options)
	if err != nil && e.client.Remote != nil {
		err = explainRemotePackError(ctx, e.client, err)
	}
	return b, err
}

// explainRemotePackError adds the likely cause if the server has hidden the node's "read" directories, whose files need not be packed.
func explainRemotePackError(ctx context.Context, c *control.Client, cause error) error {
	access, err := admin.AccessEndpoint.Call(ctx, c, nil)
	switch {
	case err == nil && access.Role != "" && !access.Role.Includes(admin.RoleAdmin):
		return admin.Errorf(admin.Forbidden, "this command needs the role admin, and the caller has the role %s; also, %v", access.Role, cause)
	case err == nil && !access.Write:
		return admin.Errorf(admin.WriteDisabled, "this API location is read-only; also, %v", cause)
	}
	return cause
}

// rolloutWatchPeriod returns how long a rollout is monitored for failures, as set by --watch or --now.
func (o *commandOptions) rolloutWatchPeriod() (time.Duration, error) {
	switch {
	case o.skipRolloutWatch && o.rollbackWindow != "":
		return 0, &usageError{"--now skips the watch, so it cannot be combined with --watch"}
	case o.skipRolloutWatch:
		return 0, nil
	case o.rollbackWindow == "":
		return rollout.DefaultCanaryPeriod, nil
	}
	d, err := time.ParseDuration(o.rollbackWindow)
	if err != nil {
		d, err = time.ParseDuration(o.rollbackWindow + "s")
	}
	if err != nil || d < 0 || d > rollout.MaxCanaryPeriod {
		return 0, &usageError{fmt.Sprintf("invalid duration %q for --watch; use a value such as 30s, up to 1h", o.rollbackWindow)}
	}
	return d, nil
}

// addClosedLocation handles the value of --close-location.
func (o *commandOptions) addClosedLocation(name string) error {
	if strings.TrimSpace(name) == "" {
		return errors.New("the value of --close-location must not be empty; name a location, such as /old/")
	}
	o.closedLocations = append(o.closedLocations, name)
	return nil
}

func applyConfig(ctx context.Context, e *commandInvocation) error {
	watch, err := e.opts.rolloutWatchPeriod()
	if err != nil {
		return err
	}
	b, err := bundleConfigFiles(ctx, e, e.args[0])
	if err != nil {
		return err
	}
	if err := e.testBeforeApply(ctx, b); err != nil {
		return err
	}
	effect := e.summarizeEffect(ctx, b)
	result, err := rollout.ApplyEndpoint.Send(ctx, e.client, nil, rollout.ApplyRequest{
		Bundle:          *b,
		WatchMS:         new(watch.Milliseconds()),
		DryRun:          e.opts.dryRun,
		SkipImpaired:    e.opts.skipImpaired,
		Force:           e.opts.force,
		IfVersion:       e.opts.ifVersion,
		ClosedLocations: e.opts.closedLocations,
	})
	if err != nil {
		return err
	}
	return followRollout(ctx, e, rolloutResult{Result: result, EffectiveDiff: effect}, false)
}

func rollbackConfig(ctx context.Context, e *commandInvocation) error {
	versions, err := parseConfigVersionArgs(e.args)
	if err != nil {
		return err
	}
	e.client.RequestID = cmp.Or(e.client.RequestID, admin.NewRequestID())
	result, err := rollout.RollbackEndpoint.Send(ctx, e.client, nil, rollout.RollbackRequest{
		Version:   versions[len(versions)-1],
		Force:     e.opts.force,
		IfVersion: e.opts.ifVersion,
	})
	if err != nil {
		return err
	}
	r := result.Rollout
	startedByOther := r != nil && r.ID != e.client.RequestID
	if startedByOther && (r.Rollback || r.Phase.IsFinal()) && r.Version != 0 && !e.opts.printsJSON() {
		fmt.Fprintln(e.out, `another command has already asked for this rollback; to go further back, run "weir config rollback VERSION"`)
	}
	return followRollout(ctx, e, rolloutResult{Result: result}, startedByOther && !r.Rollback)
}

// parseConfigVersionArgs parses args as configuration version numbers. The result starts with two zeros, so that callers can
// always take its last one or two elements: an omitted argument then reads as 0, the default version.
func parseConfigVersionArgs(args []string) ([]int, error) {
	list := []int{0, 0}
	for _, arg := range args {
		n, err := strconv.Atoi(arg)
		if err != nil || n < 1 {
			return nil, &usageError{fmt.Sprintf(`invalid version %q; use a number from "weir config history"`, arg)}
		}
		list = append(list, n)
	}
	return list, nil
}

// stalledRolloutTimeout is how long the command waits for a rollout's next phase, in addition to the --watch time. The
// leader's own limit for each phase is shorter, so this timeout expires only if quorum is lost.
const stalledRolloutTimeout = 150 * time.Second

// rolloutResult is the output of `weir config apply` and `weir config rollback`.
type rolloutResult struct {
	rollout.Result
	EffectiveDiff *applyEffect `json:"effective_diff,omitempty"`
}

// followRollout prints the diff and each phase of a configuration rollout until it ends. It returns an error if the
// rollout fails, unless aborted is set, which means that the user asked to abort it.
func followRollout(ctx context.Context, e *commandInvocation, result rolloutResult, aborted bool) error {
	r := result.Rollout
	if r == nil {
		return e.printResult(result, func(w io.Writer) {
			writePrefixedLines(w, "", fmt.Sprintf("no changes: version %d is current%s", result.Diff.To, exceptNodes("on", result.Unconfirmed)))
		})
	}
	if !e.opts.printsJSON() {
		writeDiff(e.out, result.Diff)
	}
	if err := awaitRollout(ctx, e, r); err != nil {
		return err
	}
	result.Diff.To = r.Version
	return reportRollout(e, r, result, aborted)
}

// awaitRollout prints each phase of a rollout, and updates *r, until it ends.
func awaitRollout(ctx context.Context, e *commandInvocation, r *rollout.Rollout) error {
	progress := e.out
	if e.opts.printsJSON() {
		progress = io.Discard
	}
	for shown := (rollout.Rollout{}); ; {
		writeRolloutProgress(progress, &shown, r)
		shown = *r
		if r.Phase.IsFinal() {
			return nil
		}
		if err := awaitNextRolloutPhase(ctx, e, r); err != nil {
			return &admin.Error{Code: admin.OutcomeUnknown, RequestID: r.ID, Text: fmt.Sprintf(
				`outcome unknown: %v; the cluster completes or rolls back the rollout by itself, see "weir config status"`, err)}
		}
	}
}

// reportRollout prints the end of rollout r, or result as JSON. It returns an error if the rollout has failed and was not aborted.
func reportRollout(e *commandInvocation, r *rollout.Rollout, result any, aborted bool) error {
	succeeded := aborted || r.Phase == rollout.Done || r.Phase == rollout.DryRunPassed
	err := e.printResult(result, func(w io.Writer) {
		writeNodeErrors(w, r.Errors, !succeeded)
		if succeeded {
			writePrefixedLines(w, "", describeRollout(r))
		}
	})
	if err != nil || succeeded {
		return err
	}
	return &admin.Error{
		Code: map[rollout.Phase]admin.ErrorCode{rollout.FailedBeforeActivation: "Refused", rollout.RolledBack: "RolledBack"}[r.Phase],
		Text: describeRolloutFailure(r),
	}
}

// writeNodeErrors prints each distinct line of the nodes' errors once, with the nodes that reported it. If firstIsInResult
// is set and all nodes reported the first line, it is omitted, because describeRolloutFailure includes it.
func writeNodeErrors(w io.Writer, messages []rollout.NodeMessage, firstIsInResult bool) {
	var lines []string
	nodesByLine := map[string][]string{}
	for _, m := range messages {
		for line := range strings.SplitSeq(m.Text, "\n") {
			if nodesByLine[line] == nil {
				lines = append(lines, line)
			}
			if !slices.Contains(nodesByLine[line], m.Node) {
				nodesByLine[line] = append(nodesByLine[line], m.Node)
			}
		}
	}
	for i, line := range lines {
		nodes := nodesByLine[line]
		if i == 0 && firstIsInResult && len(nodes) == len(messages) {
			continue
		}
		prefix := "node "
		if len(nodes) > 1 {
			prefix = "nodes "
		}
		writePrefixedLines(w, prefix+strings.Join(nodes, ", ")+": ", line)
	}
}

// describeRolloutFailure returns why a rollout failed, with the first error, so that stderr alone names node, file and line.
func describeRolloutFailure(r *rollout.Rollout) string {
	if len(r.Errors) == 0 || r.Failure == "" {
		return describeRollout(r)
	}
	first, _, _ := strings.Cut(r.Errors[0].Text, "\n")
	return describeRollout(r) + ": " + first
}

// awaitNextRolloutPhase waits until the rollout enters another phase, and then updates *r.
func awaitNextRolloutPhase(ctx context.Context, e *commandInvocation, r *rollout.Rollout) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Duration(r.WatchMS)*time.Millisecond+stalledRolloutTimeout)
	defer cancel()
	lastResponse := time.Now()
	for retried := false; ; {
		next, err := e.fetchRollout(ctx, r)
		isUnavailable := admin.CodeOf(err) == admin.NoQuorum || errors.As(err, new(*control.UnreachableError))
		if !isUnavailable {
			lastResponse = time.Now()
		}
		switch {
		case ctx.Err() != nil:
			return errors.New("the rollout is not advancing, probably because the cluster has no quorum")
		case isUnavailable && e.client.Remote != nil && time.Since(lastResponse) < rolloutReconnectTimeout:
			tick.Sleep(ctx, rolloutPollInterval)
		case admin.CodeOf(err) == admin.NoQuorum && retried:
			return err
		case err != nil && retried:
			return fmt.Errorf("lost the connection to this node (%w)", err)
		case err == nil && next.Phase != r.Phase:
			*r = next
			return nil
		}
		retried = err != nil // retry once, because a binary upgrade closes the control connection
	}
}

const (
	// rolloutReconnectTimeout is how long a remote command keeps trying to learn of a rollout's progress, as while its server restarts.
	rolloutReconnectTimeout = 30 * time.Second
	rolloutPollInterval     = 500 * time.Millisecond
)

// fetchRollout returns the state of rollout r, after a short wait for its next phase.
func (e *commandInvocation) fetchRollout(ctx context.Context, r *rollout.Rollout) (rollout.Rollout, error) {
	if !e.pollsRollout {
		next, err := rollout.AwaitEndpoint.Call(ctx, e.client, admin.Params{"id": r.ID, "after": string(r.Phase)})
		if admin.CodeOf(err) != admin.Forbidden {
			return next, err
		}
		e.pollsRollout = true
	}
	tick.Sleep(ctx, rolloutPollInterval)
	status, err := rollout.StatusEndpoint.Call(ctx, e.client, admin.Params{"rollout": r.ID})
	if err != nil || status.Rollout == nil {
		return *r, err
	}
	return *status.Rollout, nil
}

// writeRolloutProgress prints the changes in rollout r since shown, the last state printed.
func writeRolloutProgress(w io.Writer, shown, r *rollout.Rollout) {
	for _, text := range r.Warnings[min(len(shown.Warnings), len(r.Warnings)):] {
		writePrefixedLines(w, "warning: ", text)
	}
	if len(r.Skipped) > len(shown.Skipped) {
		writePrefixedLines(w, "warning: ", "not validated on "+strings.Join(r.Skipped, ", ")+"; a node loads the current version when it recovers")
	}
	if r.Note != shown.Note {
		writePrefixedLines(w, "", r.Note)
	}
	if !r.Phase.IsFinal() {
		writePrefixedLines(w, "", describeRollout(r))
	}
}

// describeRollout describes the phase of a rollout.
func describeRollout(r *rollout.Rollout) string {
	previous := "their own configuration files"
	if r.Previous != 0 {
		previous = fmt.Sprint("version ", r.Previous)
	}
	switch r.Phase {
	case rollout.StoringFiles:
		return "storing the files"
	case rollout.Validating:
		return "validating on the nodes"
	case rollout.WatchingCanary:
		return fmt.Sprintf("activating version %d on node %s and watching it for %s", r.Version, r.Canary, time.Duration(r.WatchMS)*time.Millisecond)
	case rollout.Activating:
		if len(r.Unconfirmed) > 0 || len(r.Skipped) > 0 {
			return fmt.Sprintf("activating version %d%s", r.Version, exceptNodes("on", r.Unconfirmed))
		}
		return fmt.Sprintf("activating version %d on all nodes", r.Version)
	case rollout.RollingBack:
		return fmt.Sprintf("rolling the nodes back to %s", previous)
	case rollout.Done:
		return fmt.Sprintf("version %d is active%s", r.Version, exceptNodes("on", r.Unconfirmed))
	case rollout.DryRunPassed:
		return "the configuration is valid" + exceptNodes("perhaps on", r.Unconfirmed) + "; nothing was changed (dry run)"
	case rollout.FailedBeforeActivation:
		return "nothing was changed: " + r.Failure
	case rollout.RolledBack:
		return fmt.Sprintf("version %d was rolled back, and the nodes run %s%s: %s",
			r.Version, previous, exceptNodes("perhaps", r.Unconfirmed), r.Failure)
	}
	return string(r.Phase)
}

// exceptNodes returns a clause such as ", except on node b, which is unreachable", or "" if there are no nodes.
func exceptNodes(qualifier string, nodes []rollout.NodeMessage) string {
	var list []string
	for _, n := range nodes {
		list = append(list, fmt.Sprintf("node %s, which %s", n.Node, n.Text))
	}
	if list == nil {
		return ""
	}
	return ", except " + qualifier + " " + strings.Join(list, ", and ")
}

// writePrefixedLines prints each line of text with a prefix. It escapes unprintable characters other than tabs and line endings.
func writePrefixedLines(w io.Writer, prefix, text string) {
	var out strings.Builder
	for line := range strings.Lines(text) {
		parts := strings.Split(prefix+strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r"), "\t")
		for i := range parts {
			parts[i] = escapeUnprintable(parts[i])
		}
		out.WriteString(strings.Join(parts, "\t") + "\n")
	}
	_, _ = io.WriteString(w, out.String()) // a broken pipe cannot be reported
}

func writeDiff(w io.Writer, d rollout.Diff) {
	for _, f := range d.Files {
		before := f.Name
		after := f.Name
		switch f.Change {
		case bundle.FileAdded:
			before = "/dev/null"
		case bundle.FileRemoved:
			after = "/dev/null"
		}
		if f.Hidden {
			writePrefixedLines(w, "", fmt.Sprintf("%s: %s (contents not shown)", f.Name, f.Change))
		} else {
			writePrefixedLines(w, "", fmt.Sprintf("--- %s\n+++ %s\n%s", before, after, f.Diff))
		}
	}
}

// errFilesDiffer means that `weir config diff --exit-code` has found and printed differences.
var errFilesDiffer = errors.New("the files differ")

func diffConfig(ctx context.Context, e *commandInvocation) (err error) {
	if e.client != nil {
		e.client.LinearizableReads = e.opts.diffExitCode // an outdated node must not deny a drift
	}
	if e.opts.effectiveDiff {
		return diffEffective(ctx, e)
	}
	var d rollout.Diff
	if len(e.args) == 1 && !isVersionArg(e.args[0]) {
		if e.opts.diffExitCode && e.lacksAdminRole(ctx) {
			return matchConfig(ctx, e, e.args[0])
		}
		var b *bundle.Bundle
		b, err = bundleConfigFiles(ctx, e, e.args[0])
		if err == nil {
			d, err = rollout.DiffFilesEndpoint.Send(ctx, e.client, nil, *b)
		}
	} else {
		d, err = diffVersionArgs(ctx, e)
	}
	if err != nil {
		return err
	}
	err = e.printResult(d, func(w io.Writer) { writeDiff(w, d) })
	if err == nil && e.opts.diffExitCode && len(d.Files) > 0 {
		return errFilesDiffer
	}
	return err
}

// diffVersionArgs compares the files of the versions that the arguments name.
func diffVersionArgs(ctx context.Context, e *commandInvocation) (rollout.Diff, error) {
	versions, err := parseConfigVersionArgs(e.args)
	if err != nil {
		return rollout.Diff{}, err
	}
	return rollout.DiffEndpoint.Call(ctx, e.client, admin.Params{
		"from":    strconv.Itoa(versions[len(versions)-2]),
		"version": strconv.Itoa(versions[len(versions)-1]),
	})
}

func showConfig(ctx context.Context, e *commandInvocation) error {
	versions, err := parseConfigVersionArgs(e.args)
	if err != nil {
		return err
	}
	c, err := rollout.ShowEndpoint.Call(ctx, e.client, admin.Params{"version": strconv.Itoa(versions[len(versions)-1])})
	if err != nil {
		return err
	}
	return e.printResult(c, func(w io.Writer) {
		fmt.Fprintf(w, "# version %d\n", c.Version)
		for _, f := range c.Files {
			if f.Hidden {
				writePrefixedLines(w, "", fmt.Sprintf("# file %s: %d bytes, not shown", f.Name, f.Bytes))
			} else {
				writePrefixedLines(w, "", fmt.Sprintf("# configuration file %s:\n%s", f.Name, f.Text))
			}
		}
	})
}

func showConfigHistory(ctx context.Context, e *commandInvocation) error {
	status, err := rollout.StatusEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	return e.printResult(status.Versions, func(w io.Writer) {
		var t textTable
		t.addRow("VERSION", "TIME", "AUTHOR", "FILES", "STATE", "WHY")
		for _, v := range status.Versions {
			why := v.Reason
			if v.Failure != "" {
				why = strings.TrimSpace(why + " (" + v.Failure + ")")
			}
			t.addRow(strconv.Itoa(v.Number), v.Created.Local().Format(time.DateTime),
				v.Actor, strconv.Itoa(v.Files), strings.ReplaceAll(v.State, "_", " "), why)
		}
		t.write(w)
	})
}

func showConfigStatus(ctx context.Context, e *commandInvocation) error {
	status, err := rollout.StatusEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	versionText := func(n int) string { return cmp.Or(strings.TrimPrefix(strconv.Itoa(n), "0"), "none") }
	return e.printResult(status, func(w io.Writer) {
		if status.Stale {
			fmt.Fprintln(w, "warning: this node does not follow the Raft log, so the following may be outdated; ask another node")
		}
		fmt.Fprintln(w, "current version:", versionText(status.Current))
		if r := status.Rollout; r != nil {
			writePrefixedLines(w, "", fmt.Sprintf("latest rollout: by %s at %s: %s\n%s",
				r.Actor, r.Started.Local().Format(time.DateTime), describeRolloutFailure(r), r.Note))
		}
		var t textTable
		t.addRow("NODE", "VERSION", "STATE", "ERROR")
		for _, n := range status.Nodes {
			t.addRow(n.Node, versionText(n.Version), strings.ReplaceAll(n.State, "_", " "), strings.ReplaceAll(n.Error, "\n", "; "))
		}
		fmt.Fprintln(w)
		t.write(w)
	})
}
