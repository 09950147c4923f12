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

// Exit codes of the commands that ask a running weir. A script may repeat what
// ended with exitNoQuorum as it is, and what ended with exitUnknown with the
// request id that was told.
const (
	exitRefused     = 1 // it is not done: the arguments make no sense, or the cluster refused
	exitUsage       = 2 // the command line makes no sense
	exitUnreachable = 3 // nobody answers at the control socket
	exitNoQuorum    = 4 // surely not done: too few nodes are there
	exitUnknown     = 5 // it may have been done
	exitTrouble     = 6 // `weir status`: weir runs, and not all is well
)

// nodeCommand is one command that a running weir is asked to do.
type nodeCommand struct {
	words  []string // the arguments that are no options
	option nodeOptions
	client *control.Client
	out    io.Writer
}

// nodeOptions are the options of all such commands.
type nodeOptions struct {
	flags
	socket       string
	json         bool
	linearizable bool
	force        bool
	check        bool
	request      string
	why          string
	clusterID    string // where something cannot be taken back
	wait         *time.Duration
	timeout      *time.Duration
	binary       string // of an upgrade, as the two that follow
	within       string
	watch        string
	help         bool
	special      []string // those given that not every verb takes
}

// subcommand is a command, or a verb of `weir upstream` or `weir cluster`, with its usage.
type subcommand struct {
	name, arguments string   // words in capitals stand for something
	about           string   // one line of help
	least, most     int      // how many arguments; most -1: any number
	options         []string // it takes beside those that all take
	do              func(ctx context.Context, e *nodeCommand) error
}

// answerLimit bounds how long a command waits for its answer.
const answerLimit = 90 * time.Second

// askNode is `weir upstream …` or `weir cluster …`, or without a group a command
// that stands by itself: it has a running node do one of the verbs, and returns
// the exit code.
func askNode(group string, verbs []subcommand, args []string, stdout, stderr io.Writer) int {
	e := &nodeCommand{out: stdout}
	e.option.json = slices.Contains(args, "--json") // what is wrong with the others is told in it, too
	if err := e.parse(args); err != nil {
		return e.failed(&usageError{err.Error()}, stderr)
	}
	if len(e.words) == 0 && e.option.json && !e.option.help {
		return e.failed(&usageError{fmt.Sprintf("usage: weir %s COMMAND [OPTION]...", group)}, stderr)
	}
	if asked := e.option.help || asksHelp(e.words); len(e.words) == 0 || asksHelp(e.words) {
		return help(group, verbs, asked, stdout, stderr)
	}
	v, err := find(group, verbs, e.words[0])
	if err == nil && (e.option.help || group == "" && asksHelp(e.words[1:])) {
		v.help(group, stdout)
		return 0
	}
	if err == nil {
		e.words = e.words[1:]
		err = v.suits(group, e)
	}
	if err != nil {
		return e.failed(&usageError{err.Error()}, stderr)
	}
	if err = e.connect(stderr); err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
		defer cancel()
		err = v.do(ctx, e)
	}
	if err != nil {
		return e.failed(err, stderr)
	}
	return 0
}

// suits tells, by an error, that there are too few or too many arguments, or
// options that would be of no effect.
func (v *subcommand) suits(group string, e *nodeCommand) error {
	if n := len(e.words); n < v.least || v.most >= 0 && n > v.most {
		return fmt.Errorf("usage: weir %s", under(group, v.usage()))
	}
	for _, name := range e.option.special {
		if !slices.Contains(v.options, name) {
			return fmt.Errorf("\"weir %s\" takes no option %s", under(group, v.name), name)
		}
	}
	return nil
}

// What options verbs take beside those that all take, by what they do.
func readOptions() []string   { return []string{"--linearizable"} }
func changeOptions() []string { return []string{"--wait", "--request"} }
func reasonOptions() []string { return append(changeOptions(), "--why") }

// under puts a command behind the one that it belongs to, if there is one.
func under(group, words string) string { return strings.TrimSpace(group + " " + words) }

func (v *subcommand) usage() string { return under(v.name, v.arguments) }

// find returns the verb of a name.
func find(group string, verbs []subcommand, name string) (*subcommand, error) {
	var known []string
	for i := range verbs {
		if verbs[i].name == name {
			return &verbs[i], nil
		}
		known = append(known, verbs[i].name)
	}
	return nil, fmt.Errorf("there is no \"weir %s %s\"; there are: %s", group, name, strings.Join(known, ", "))
}

// help writes what the commands of a group are: asked for, it is no error.
func help(group string, verbs []subcommand, asked bool, stdout, stderr io.Writer) int {
	to, code := stdout, 0
	if !asked {
		to, code = stderr, exitUsage
	}
	fmt.Fprintf(to, "usage: weir %s COMMAND [OPTION]...\n\n", group)
	var t table
	var all subcommand
	for _, v := range verbs {
		t.row("  "+v.usage(), v.about)
		all.options = append(all.options, v.options...)
	}
	t.write(to)
	writeOptions(to, all.optionsHelp())
	return code
}

// help writes how one command is used.
func (v *subcommand) help(group string, to io.Writer) {
	fmt.Fprintf(to, "usage: weir %s [OPTION]...\n\n  %s\n", under(group, v.usage()), v.about)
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

// optionsHelp are the options that a command takes.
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
			e.words = append(e.words, word)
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

// parseOption reads one option and gives the arguments that remain after it.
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
		o.force, o.special = true, append(o.special, name)
		return rest, nil
	case "--check":
		o.check, o.special = true, append(o.special, name)
		return rest, nil
	case "--linearizable":
		o.linearizable, o.special = true, append(o.special, name)
		return rest, nil
	}
	if word[1] != '-' { // as everywhere in weir, the value may follow directly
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

// set takes an option with a value.
func (o *nodeOptions) set(name, value string) error {
	switch name {
	case "-c", "-p", "-g":
		place, _ := o.valued(name[1])
		*place = value
	case "--socket":
		o.socket = value
	case "--request":
		o.request = value
	case "--why":
		o.why = value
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
			value += "s" // as in the configuration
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
		o.special = append(o.special, name)
	}
	return nil
}

// connect finds the control socket.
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
	e.client = &control.Client{Path: path, Request: e.option.request, Linearizable: e.option.linearizable, Wait: e.option.wait}
	return nil
}

// failed tells what went wrong, as the control socket does if JSON is wanted, and
// which exit code it is.
func (e *nodeCommand) failed(err error, stderr io.Writer) int {
	if errors.Is(err, errTrouble) {
		return exitTrouble
	}
	var told *control.Failure
	code := exitRefused
	if !errors.As(err, &told) {
		told = &control.Failure{Code: "Refused", Text: err.Error()}
	}
	switch {
	case errors.As(err, new(*control.UnreachableError)):
		code, told.Code = exitUnreachable, "Unreachable"
	case errors.As(err, new(*usageError)):
		code, told.Code = exitUsage, "Usage"
	case told.Code == control.NoQuorum:
		code = exitNoQuorum
	case told.Code == control.OutcomeUnknown:
		code = exitUnknown
	}
	if e.option.json {
		_ = writeJSON(stderr, map[string]any{"error": told})
		return code
	}
	lines := []string{err.Error()}
	if errors.As(err, new(*config.LoadError)) { // it may have many faults
		lines = strings.Split(lines[0], "\n")
	}
	for _, line := range lines {
		fmt.Fprintf(stderr, "weir: %s\n", printable(line))
	}
	if code == exitUnknown {
		fmt.Fprintf(stderr, "weir: it may have been done, or be yet. Repeat the same command with --request %s: it is done at most once\n", told.Request)
	}
	return code
}

// usageError is what is wrong with a command line.
type usageError struct{ text string }

// Error returns the text.
func (e *usageError) Error() string { return e.text }

// show writes an answer as JSON if that is wanted, else as f does.
func (e *nodeCommand) show(answer any, f func(w io.Writer)) error {
	if !e.option.json {
		f(e.out)
		return nil
	}
	return writeJSON(e.out, answer)
}

func writeJSON(w io.Writer, v any) error {
	j := json.NewEncoder(w)
	j.SetEscapeHTML(false)
	j.SetIndent("", "  ")
	return j.Encode(v)
}

// done tells of a change that was made.
func (e *nodeCommand) done(o control.Outcome, err error, format string, args ...any) error {
	if err != nil {
		return err
	}
	return e.show(o, func(w io.Writer) {
		fmt.Fprintln(w, printable(fmt.Sprintf(format, args...)))
		if o.Note != "" {
			fmt.Fprintln(w, printable(o.Note))
		}
	})
}
