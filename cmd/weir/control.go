package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node"
	"github.com/weir-lb/weir/node/control"
)

// Exit codes of the commands that use the control socket. A script can retry unchanged after exitNoQuorum. After
// exitUnknown it must retry with the request ID that was printed.
const (
	exitRefused     = 1 // not applied: invalid arguments, or the cluster rejected it
	exitUsage       = 2 // invalid command line
	exitUnreachable = 3 // cannot connect to the control socket
	exitNoQuorum    = 4 // not applied: too few nodes are reachable
	exitUnknown     = 5 // the change may have been applied
	exitUnhealthy   = 6 // `weir status`: weir is running but has problems
)

// nodeCommand is one invocation of a command that uses the control socket.
type nodeCommand struct {
	args   []string // positional arguments
	option nodeOptions
	client *control.Client
	out    io.Writer
}

// nodeOptions holds the options of a nodeCommand.
type nodeOptions struct {
	flags
	socket       string
	json         bool
	linearizable bool
	force        bool
	check        bool
	request      string
	reason       string
	clusterID    string // confirms an irreversible command
	wait         *time.Duration
	timeout      *time.Duration
	binary       string // binary, within and watch are upgrade options
	within       string
	watch        string
	help         bool
	specific     []string // given options that not every subcommand accepts
}

// subcommand describes a command, or a subcommand of `weir upstream` or `weir cluster`, and its usage.
type subcommand struct {
	name, arguments  string   // upper-case words stand for values
	about            string   // one line of help
	minArgs, maxArgs int      // maxArgs is -1 for no limit
	options          []string // accepted in addition to the common options
	do               func(ctx context.Context, e *nodeCommand) error
}

// commandTimeout limits how long a command waits for its response.
const commandTimeout = 90 * time.Second

// runNodeCommand runs a subcommand of group, such as `weir upstream`, against the running node and returns the exit
// code. group is empty for a top-level command.
func runNodeCommand(group string, subcommands []subcommand, args []string, stdout, stderr io.Writer) int {
	e := &nodeCommand{out: stdout}
	e.option.json = slices.Contains(args, "--json") // so that errors in the other options are JSON too
	if err := e.parse(args); err != nil {
		return e.reportError(&usageError{err.Error()}, stderr)
	}
	if len(e.args) == 0 && e.option.json && !e.option.help {
		return e.reportError(&usageError{fmt.Sprintf("usage: weir %s COMMAND [OPTION]...", group)}, stderr)
	}
	if requested := e.option.help || wantsHelp(e.args); len(e.args) == 0 || wantsHelp(e.args) {
		return printGroupHelp(group, subcommands, requested, stdout, stderr)
	}
	v, err := findSubcommand(group, subcommands, e.args[0])
	if err == nil && (e.option.help || group == "" && wantsHelp(e.args[1:])) {
		v.printHelp(group, stdout)
		return 0
	}
	if err == nil {
		e.args = e.args[1:]
		err = v.validateArgs(group, e)
	}
	if err != nil {
		return e.reportError(&usageError{err.Error()}, stderr)
	}
	if err = e.connect(stderr); err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
		defer cancel()
		err = v.do(ctx, e)
	}
	if err != nil {
		return e.reportError(err, stderr)
	}
	return 0
}

// validateArgs returns an error for a wrong number of arguments or an option that does not apply.
func (v *subcommand) validateArgs(group string, e *nodeCommand) error {
	if n := len(e.args); n < v.minArgs || v.maxArgs >= 0 && n > v.maxArgs {
		return fmt.Errorf("usage: weir %s", joinCommand(group, v.usage()))
	}
	for _, name := range e.option.specific {
		if !slices.Contains(v.options, name) {
			return fmt.Errorf("\"weir %s\" takes no option %s", joinCommand(group, v.name), name)
		}
	}
	return nil
}

// The options that reads and writes accept in addition to the common ones.
func readOptions() []string   { return []string{"--linearizable"} }
func changeOptions() []string { return []string{"--wait", "--request"} }
func reasonOptions() []string { return append(changeOptions(), "--why") }

// joinCommand prefixes words with their parent command, if there is one.
func joinCommand(group, words string) string { return strings.TrimSpace(group + " " + words) }

func (v *subcommand) usage() string { return joinCommand(v.name, v.arguments) }

// findSubcommand returns the subcommand with the given name.
func findSubcommand(group string, subcommands []subcommand, name string) (*subcommand, error) {
	var known []string
	for i := range subcommands {
		if subcommands[i].name == name {
			return &subcommands[i], nil
		}
		known = append(known, subcommands[i].name)
	}
	return nil, fmt.Errorf("there is no \"weir %s %s\"; there are: %s", group, name, strings.Join(known, ", "))
}

// printGroupHelp lists the subcommands of a group and returns the exit code, which is 0 only if help was requested.
func printGroupHelp(group string, subcommands []subcommand, requested bool, stdout, stderr io.Writer) int {
	to, code := stdout, 0
	if !requested {
		to, code = stderr, exitUsage
	}
	fmt.Fprintf(to, "usage: weir %s COMMAND [OPTION]...\n\n", group)
	var t table
	var all subcommand
	for _, v := range subcommands {
		t.row("  "+v.usage(), v.about)
		all.options = append(all.options, v.options...)
	}
	t.write(to)
	writeOptions(to, all.optionsHelp())
	return code
}

// printHelp prints the usage of one subcommand.
func (v *subcommand) printHelp(group string, to io.Writer) {
	fmt.Fprintf(to, "usage: weir %s [OPTION]...\n\n  %s\n", joinCommand(group, v.usage()), v.about)
	writeOptions(to, v.optionsHelp())
}

func writeOptions(to io.Writer, options [][2]string) {
	fmt.Fprintf(to, "\nA running weir is asked, on this machine; any node of a cluster will do.\n\n")
	var t table
	for _, o := range options {
		t.row("  "+o[0], o[1])
	}
	t.write(to)
}

// optionsHelp returns the options that a subcommand accepts, with their help texts.
func (v *subcommand) optionsHelp() [][2]string {
	list := nodeOptionsHelp()
	if text, own := forceHelp()[v.name]; own {
		list[slices.IndexFunc(list, func(o [2]string) bool { return o[0] == "--force" })][1] = text
	}
	return slices.DeleteFunc(list, func(o [2]string) bool {
		name, _, _ := strings.Cut(o[0], " ")
		return !slices.Contains([]string{"-c", "--socket", "--json"}, name) && !slices.Contains(v.options, name)
	})
}

func nodeOptionsHelp() [][2]string {
	return [][2]string{
		{"-c FILE, -p, -g", "the configuration of that weir, which names its data folder"},
		{"--socket PATH", "its control socket instead, DATA/control.sock"},
		{"--json", "the answer as JSON, and errors, too"},
		{"--linearizable", "read all that was acknowledged before, on whichever node"},
		{"--wait TIME", "wait so long for a leader, 0 for not at all (5s without it)"},
		{"--timeout TIME", "wait no longer than that"},
		{"--force", "drain even if no other node can take over a virtual IP"},
		{"--check", "only verify the backup file"},
		{"--request ID", "repeat a change whose outcome is unknown: it is done at most once"},
		{"--why TEXT", "the reason, which is kept with the change"},
		{"--cluster-id ID", "the cluster's id, where something cannot be taken back"},
		{"--binary PATH", "the new program; else that by which weir was started, as it is now"},
		{"--within TIME", "give the new program up if it does not serve by then (1m without it)"},
		{"--watch TIME", "go back to the old program if the new one ends within that time (10s without it)"},
	}
}

// parse reads options and arguments in any order.
func (e *nodeCommand) parse(args []string) error {
	for len(args) > 0 {
		word := args[0]
		args = args[1:]
		if len(word) < 2 || word[0] != '-' {
			e.args = append(e.args, word)
			continue
		}
		rest, err := e.parseOption(word, args)
		if err != nil {
			return err
		}
		args = rest
	}
	return nil
}

// parseOption parses one option and returns the remaining arguments.
func (e *nodeCommand) parseOption(word string, rest []string) ([]string, error) {
	o := &e.option
	name, value, given := strings.Cut(word, "=")
	switch name {
	case "-h", "-?", "--help":
		o.help = true
		return rest, nil
	case "--json":
		o.json = true
		return rest, nil
	case "--force":
		o.force, o.specific = true, append(o.specific, name)
		return rest, nil
	case "--check":
		o.check, o.specific = true, append(o.specific, name)
		return rest, nil
	case "--linearizable":
		o.linearizable, o.specific = true, append(o.specific, name)
		return rest, nil
	}
	if word[1] != '-' { // a short option's value may follow without a space
		if !strings.ContainsRune("cpg", rune(word[1])) {
			return nil, fmt.Errorf("invalid option: %q", word)
		}
		name, value, given = word[:2], word[2:], len(word) > 2
	}
	if !given {
		if !slices.ContainsFunc(nodeOptionsHelp(), func(o [2]string) bool { return strings.Contains(" "+o[0]+",", " "+name) }) {
			return nil, fmt.Errorf("invalid option: %q", name)
		}
		if len(rest) == 0 {
			return nil, fmt.Errorf("option %q requires a value", name)
		}
		value, rest = rest[0], rest[1:]
	}
	return rest, o.set(name, value)
}

// set stores the value of an option.
func (o *nodeOptions) set(name, value string) error {
	switch name {
	case "-c", "-p", "-g":
		dst, _ := o.valueOption(name[1])
		*dst = value
	case "--socket":
		o.socket = value
	case "--request":
		o.request = value
	case "--why":
		o.reason = value
	case "--cluster-id":
		o.clusterID = value
	case "--binary":
		o.binary = value
	case "--within":
		o.within = value
	case "--watch":
		o.watch = value
	case "--wait", "--timeout":
		if n, err := strconv.Atoi(value); err == nil && n >= 0 {
			value += "s" // seconds by default, as in the configuration
		}
		d, err := time.ParseDuration(value)
		if err != nil || d < 0 {
			return fmt.Errorf("%s takes a time such as 2s, not %q", name, value)
		}
		if name == "--wait" {
			o.wait = &d
		} else {
			o.timeout = &d
		}
	default:
		return fmt.Errorf("invalid option: %q", name)
	}
	if len(name) > 2 && name != "--socket" {
		o.specific = append(o.specific, name)
	}
	return nil
}

// connect locates the control socket and creates the client.
func (e *nodeCommand) connect(stderr io.Writer) error {
	path := e.option.socket
	if path == "" && !e.option.check {
		at, err := node.Locate(e.option.options(stderr))
		if err != nil {
			return fmt.Errorf("%w (name the control socket by --socket to go without the configuration)", err)
		}
		if path = at.Socket; at.Problem != nil && !e.option.json {
			fmt.Fprintf(stderr, "weir: [warn] %s\n", printable(at.Warning()))
		}
	}
	e.client = &control.Client{Path: path, RequestID: e.option.request, Linearizable: e.option.linearizable, Wait: e.option.wait}
	return nil
}

// reportError prints an error and returns the exit code for it. With --json it uses the error format of the control
// socket.
func (e *nodeCommand) reportError(err error, stderr io.Writer) int {
	if errors.Is(err, errUnhealthy) {
		return exitUnhealthy
	}
	var failure *control.Failure
	code := exitRefused
	if !errors.As(err, &failure) {
		failure = &control.Failure{Code: "Refused", Text: err.Error()}
	}
	switch {
	case errors.As(err, new(*control.UnreachableError)):
		code, failure.Code = exitUnreachable, "Unreachable"
	case errors.As(err, new(*usageError)):
		code, failure.Code = exitUsage, "Usage"
	case failure.Code == control.NoQuorum:
		code = exitNoQuorum
	case failure.Code == control.OutcomeUnknown:
		code = exitUnknown
	}
	if e.option.json {
		_ = writeJSON(stderr, map[string]any{"error": failure})
		return code
	}
	lines := []string{err.Error()}
	if errors.As(err, new(*config.LoadError)) { // may contain several errors
		lines = strings.Split(lines[0], "\n")
	}
	for _, line := range lines {
		fmt.Fprintf(stderr, "weir: %s\n", printable(line))
	}
	if code == exitUnknown {
		fmt.Fprintf(stderr, "weir: it may have been done, or be yet. Repeat the same command with --request %s: it is done at most once\n", failure.Request)
	}
	return code
}

// usageError reports an invalid command line.
type usageError struct{ text string }

// Error returns the text.
func (e *usageError) Error() string { return e.text }

// print writes result as JSON with --json, and otherwise calls f.
func (e *nodeCommand) print(result any, f func(w io.Writer)) error {
	if !e.option.json {
		f(e.out)
		return nil
	}
	return writeJSON(e.out, result)
}

func writeJSON(w io.Writer, v any) error {
	j := json.NewEncoder(w)
	j.SetEscapeHTML(false)
	j.SetIndent("", "  ")
	return j.Encode(v)
}

// printOutcome prints the result of a write, or returns err if it failed.
func (e *nodeCommand) printOutcome(o control.Outcome, err error, format string, args ...any) error {
	if err != nil {
		return err
	}
	return e.print(o, func(w io.Writer) {
		fmt.Fprintln(w, printable(fmt.Sprintf(format, args...)))
		if o.Note != "" {
			fmt.Fprintln(w, printable(o.Note))
		}
	})
}
