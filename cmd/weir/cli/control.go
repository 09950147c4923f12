package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/setup"
)

// Exit codes of the commands that use the control socket or a server. A script can retry unchanged after exitNoQuorum. After
// exitOutcomeUnknown it must retry with the request ID that was printed.
const (
	exitChangeRejected = 1 // the change was not applied: invalid arguments, or the cluster rejected it
	exitUsage          = 2 // invalid command line
	exitUnreachable    = 3 // cannot connect to the control socket, or to any server
	exitNoQuorum       = 4 // the change was not applied: too few nodes are reachable
	exitOutcomeUnknown = 5 // the change may have been applied
	exitUnhealthy      = 6 // `weir status`: weir is running but has problems
	exitFilesDiffer    = 7 // `weir config diff --exit-code`: there are differences
)

// commandInvocation is one invocation of a command that uses the control socket.
type commandInvocation struct {
	program *Program
	args    []string // positional arguments
	opts    commandOptions
	client  *control.Client
	out     io.Writer
	errOut  io.Writer // for warnings while out carries data

	numLiteralArgs int  // how many of args follow "--"
	pollsRollout   bool // the server is an api location without roles, which does not allow rollout.AwaitEndpoint
}

// commandOptions holds the options of a commandInvocation.
type commandOptions struct {
	nginxFlags
	controlSocketPath        string
	remote                   remoteOptions
	output                   outputFormat
	linearizable             bool
	force                    bool
	printsPEM                bool
	checkBackupOnly          bool
	skipRolloutWatch, dryRun bool
	skipImpaired             bool
	closedLocations          []string
	ifVersion                *int
	diffExitCode             bool
	effectiveDiff            bool
	ifNotExists              bool
	untilGone, onlyAbsent    bool
	allUpstreams             bool
	ignoredNodes             []string
	localDir                 string
	requestID                string
	changeReason             string
	clusterID                string // cluster ID that the user passes to confirm an irreversible command
	leaderWaitTimeout        *time.Duration
	drainTimeout             *time.Duration
	cpuProfile               *time.Duration
	untilIdle                *time.Duration
	upgradeBinary            string // binary to run for an upgrade (--binary)
	upgradeStartTimeout      string
	rollbackWindow           string
	offline                  bool // weir explain: evaluate the configuration file even if weir is running
	explainFields            bool
	configTest               configTestOptions
	requestHeaders           []string
	clientIP                 string
	requestFilter            requestFilter
	auditFilter              auditFilter
	events                   eventOptions
	release                  releaseOptions
	roll                     rollOptions
	setup                    setupOptions
	secretFile               string // weir secret set: the file with the value
	keyvalTTL                *time.Duration
	role, expires            string   // of a new token
	givenSubcommandOptions   []string // the subcommand-specific options that were given
}

// subcommand describes a command, or a subcommand of `weir upstream` or `weir cluster`, and its usage.
type subcommand struct {
	name, argsUsage   string   // in the usage text, upper-case words stand for values
	summary           string   // one line of help
	minArgs, maxArgs  int      // maxArgs is -1 for no limit
	subcommandOptions []string // options accepted in addition to the common ones
	handler           func(ctx context.Context, e *commandInvocation) error
}

// commandTimeout limits how long a command waits for its response.
const commandTimeout = 90 * time.Second

// frozenProcessTimeout is how long a command waits for any sign of life from the running weir before it sends its request.
const frozenProcessTimeout = 30 * time.Second

// runControlCommand runs a subcommand of group, such as `weir upstream`, against the running node and returns the exit
// code. group is empty for a top-level command.
func (p *Program) runControlCommand(group string, subcommands []subcommand, args []string) int {
	e := &commandInvocation{program: p, out: p.Stdout, errOut: p.Stderr}
	e.opts.output = outputFormatOf(args)
	if err := e.parseArgs(args); err != nil {
		return e.reportError(&usageError{err.Error()}, p.Stderr)
	}
	if len(e.args) == 0 && e.opts.printsJSON() && !e.opts.showHelp {
		return e.reportError(&usageError{fmt.Sprintf("usage: weir %s COMMAND [OPTION]...", group)}, p.Stderr)
	}
	wantsGroupHelp := wantsHelp(e.args[:len(e.args)-e.numLiteralArgs])
	if len(e.args) == 0 || wantsGroupHelp {
		return printGroupHelp(group, subcommands, e.opts.showHelp || wantsGroupHelp, p.Stdout, p.Stderr)
	}
	v, err := findSubcommand(group, subcommands, e.args[0])
	if err == nil && (e.opts.showHelp || (group == "" && wantsHelp(e.args[1:]))) {
		v.printHelp(group, p.Stdout)
		return 0
	}
	if err == nil {
		e.args = e.args[1:]
		err = v.validateArgs(group, e)
	}
	if err != nil {
		return e.reportError(&usageError{err.Error()}, p.Stderr)
	}
	if name := fullCommandName(group, v.name); !isOfflineCommand(name) && !e.comparesTwoFiles() {
		err = e.connect(p.Stderr, name)
	}
	defer e.disconnect()
	if err == nil && e.client != nil && !e.client.IsResponsive(frozenProcessTimeout) { // a request would run whenever the process resumes
		err = &control.UnreachableError{Path: e.client.SocketPath, Err: control.ErrUnresponsive}
	}
	if err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
		defer cancel()
		err = v.handler(ctx, e)
	}
	if err != nil {
		return e.reportError(err, p.Stderr)
	}
	return 0
}

// validateArgs returns an error for a wrong number of arguments or an option that does not apply.
func (v *subcommand) validateArgs(group string, e *commandInvocation) error {
	if n := len(e.args); n < v.minArgs || (v.maxArgs >= 0 && n > v.maxArgs) {
		return fmt.Errorf("usage: weir %s", fullCommandName(group, v.usage()))
	}
	for _, name := range e.opts.givenSubcommandOptions {
		if !slices.Contains(v.subcommandOptions, standardOptionName(name)) {
			return fmt.Errorf("\"weir %s\" does not accept the option %s", fullCommandName(group, v.name), name)
		}
	}
	return nil
}

// The options that all commands accept, and those that reads and writes accept in addition.
func commonOptions() []string {
	return append(remoteOptionNames(), "-c", "-p", "-g", "--socket", "-o")
}
func optionsForReadCommands() []string     { return []string{"--linearizable"} }
func optionsForWritesWithReason() []string { return []string{"--wait", "--request", "--reason"} }

// fullCommandName prefixes words with their parent command, if there is one.
func fullCommandName(group, words string) string { return strings.TrimSpace(group + " " + words) }

func (v *subcommand) usage() string { return fullCommandName(v.name, v.argsUsage) }

// findSubcommand returns the subcommand with the given name.
func findSubcommand(group string, subcommands []subcommand, name string) (*subcommand, error) {
	var known []string
	for i := range subcommands {
		if subcommands[i].name == name {
			return &subcommands[i], nil
		}
		known = append(known, subcommands[i].name)
	}
	return nil, fmt.Errorf("unknown command \"weir %s %s\"%s", group, name, cmp.Or(didYouMean(name, known), "; available commands: "+strings.Join(known, ", ")))
}

// parseArgs reads options and arguments in any order. Everything after "--" is an argument.
func (e *commandInvocation) parseArgs(args []string) error {
	for len(args) > 0 {
		word := args[0]
		args = args[1:]
		if word == "--" {
			e.args = append(e.args, args...)
			e.numLiteralArgs = len(args)
			break
		}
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

// targets returns, for each option, the field that it sets or the function that takes its value.
func (o *commandOptions) targets() map[string]any {
	return map[string]any{
		"-h":             &o.showHelp,
		"-?":             &o.showHelp,
		"--help":         &o.showHelp,
		"-o":             o.setOutputFormat,
		"--output":       o.setOutputFormat,
		"--force":        &o.force,
		"--check":        &o.checkBackupOnly,
		"--linearizable": &o.linearizable,
		"-c":             &o.configFile,
		"-p":             &o.prefix,
		"-g":             &o.globalDirectives,
		"--socket":       &o.controlSocketPath,
		"--server":       &o.remote.servers,
		"--token-file":   &o.remote.tokenFiles,
		"--ca-file":      &o.remote.caFiles,
		"--pin":          &o.remote.pins,
		"--request":      &o.requestID,
		"--reason":       &o.changeReason,
		"--pem":          &o.printsPEM,
		"--cluster-id":   &o.clusterID,
		"--binary":       &o.upgradeBinary,
		"--within":       &o.upgradeStartTimeout,
		"--watch":        &o.rollbackWindow,
		"--wait":         &o.leaderWaitTimeout,
		"--timeout":      &o.drainTimeout,
		"--until-idle":   &o.untilIdle,
		"--cpu-profile":  &o.cpuProfile,
		"--listen":       &o.setup.node.Listen,
		"--node-name":    &o.setup.node.Name,
		"--data":         &o.setup.node.DataDir,
		"--api-listen":   &o.setup.node.APIListen,
		"--virtual-ip":   &o.setup.virtualIPs,
		"--witness":      &o.setup.node.Witness,

		"--accept-shared-config": &o.setup.acceptSharedConfig,
		"--continue-on-timeout":  &o.roll.continueOnTimeout,
		"--ready-timeout":        &o.roll.readyTimeout,
		"--parallel":             &o.roll.parallel,
		"--by":                   &o.roll.groupBy,
		"--close-after":          &o.roll.closeAfter,
		"--command-timeout":      &o.roll.commandTimeout,
		"--revert-command":       &o.roll.revertCommand,
		"--resume":               &o.roll.resume,
		"--no-watch":             &o.roll.skipsWatch,
		"--watch-4xx":            &o.roll.watches4xx,
		"--all-upstreams":        &o.allUpstreams,
		"--ignore-node":          &o.ignoredNodes,
		"--close-location":       o.addClosedLocation,

		"--role":          &o.role,
		"--expires":       &o.expires,
		"--ttl":           &o.keyvalTTL,
		"--file":          &o.secretFile,
		"--now":           &o.skipRolloutWatch,
		"--dry-run":       &o.dryRun,
		"--skip-impaired": &o.skipImpaired,
		"--until-gone":    &o.untilGone,
		"--absent":        &o.onlyAbsent,
		"--if-version":    o.setIfVersion,
		ifNotExistsOption: &o.ifNotExists,
		"--local-dir":     &o.localDir,
		"--exit-code":     &o.diffExitCode,
		"--effective":     &o.effectiveDiff,
		"--offline":       &o.offline,
		"--fields":        &o.explainFields,
		"--test":          &o.configTest.files,
		"--from-log":      &o.configTest.logs,
		"--url":           &o.configTest.urls,
		"-H":              &o.requestHeaders,
		"-a":              &o.clientIP,
		"--status":        &o.requestFilter.status,
		"--slow":          &o.requestFilter.minDuration,
		"--since":         &o.requestFilter.maxAge,
		"--node":          &o.requestFilter.node,
		"--host":          &o.requestFilter.host,
		"--upstream":      &o.requestFilter.upstream,
		"--client":        &o.requestFilter.client,
		"--path":          &o.requestFilter.path,
		"--failed":        &o.requestFilter.onlyFailed,
		"--traced":        &o.requestFilter.onlyTraced,
		"--waiting":       &o.requestFilter.onlyWaiting,
		"--refused":       &o.requestFilter.onlyRefused,
		"--abandoned":     &o.requestFilter.onlyAbandoned,
		"--for":           &o.requestFilter.traceDuration,
		"--search":        &o.requestFilter.search,
		"--limit":         &o.requestFilter.limit,
		"--until":         &o.auditFilter.until,
		"--person":        &o.auditFilter.person,
		"--action":        &o.auditFilter.action,
		"--target":        &o.auditFilter.target,
		"--outcome":       &o.auditFilter.outcome,
		"--kind":          &o.events.kind,
		"--follow":        &o.events.follow,
		"--to":            &o.release.targetUpstream,
		"--steps":         &o.release.steps,
		"--interval":      &o.release.interval,
		"--min-requests":  &o.release.minRequests,
		"--latency-ratio": &o.release.latencyRatio,
	}
}

// standardOptionName returns the name of the option that name is an alias of, or else name.
func standardOptionName(name string) string {
	if name == "-f" {
		return "--follow"
	}
	return name
}

// parseOption parses one option and returns the remaining arguments.
func (e *commandInvocation) parseOption(word string, rest []string) ([]string, error) {
	o := &e.opts
	targets := o.targets()
	if len(e.args) > 0 && (e.args[0] == "audit" || e.args[0] == "events") { // they also take a date
		targets["--since"] = &o.auditFilter.since
	}
	name, value, given := strings.Cut(word, "=")
	if strings.ContainsRune("cpgoHa", rune(word[1])) { // a short option's value may follow without a space
		name = word[:2]
		value = word[2:]
		given = len(word) > 2
	}
	target := targets[standardOptionName(name)]
	if target == nil {
		return nil, fmt.Errorf("invalid option: %q%s", name, optionHint(name, targets))
	}
	if !slices.Contains([]string{"-h", "-?", "--help", "--output"}, name) && !slices.Contains(commonOptions(), name) {
		o.givenSubcommandOptions = append(o.givenSubcommandOptions, name)
	}
	if _, isSwitch := target.(*bool); !isSwitch && !given {
		if len(rest) == 0 {
			return nil, fmt.Errorf("option %q requires a value", name)
		}
		value, rest = rest[0], rest[1:]
	}
	switch target := target.(type) {
	case func(string) error:
		return rest, target(value)
	case *bool:
		return rest, setSwitch(target, word)
	case *string:
		*target = value
	case *[]string:
		*target = append(*target, value)
	case **time.Duration:
		d, err := parseOptionDuration(name, value)
		if err != nil {
			return nil, err
		}
		*target = &d
	}
	return rest, nil
}

// optionHint returns a hint to append to the error for an option that is not among targets.
func optionHint(name string, targets map[string]any) string {
	switch name {
	case "--json":
		return `; use "-o json"`
	case "--why":
		return `; use "--reason"`
	}
	return didYouMean(name, slices.DeleteFunc(slices.Collect(maps.Keys(targets)), func(n string) bool { return len(n) == 2 }))
}

func parseOptionDuration(name, value string) (time.Duration, error) {
	if n, err := strconv.Atoi(value); err == nil && n >= 0 {
		value += "s" // a bare number means seconds, as in the configuration
	}
	d, err := time.ParseDuration(value)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("invalid duration %q for %s; use a value such as 2s", value, name)
	}
	return d, nil
}

// connect creates the client for the named command: for the servers, if any are given, and otherwise for the control socket.
func (e *commandInvocation) connect(stderr io.Writer, name string) error {
	e.client = &control.Client{
		Host:              e.program.Host,
		RequestID:         e.opts.requestID,
		Reason:            e.opts.changeReason,
		LinearizableReads: e.opts.linearizable,
		LeaderWaitTimeout: e.opts.leaderWaitTimeout,
	}
	isRemote, err := e.opts.isRemote()
	if err != nil || e.opts.checkBackupOnly {
		return err
	}
	if !isRemote {
		return e.findControlSocket(stderr, name == "cluster init" || name == "cluster join")
	}
	e.client.Remote, err = e.opts.newRemote(e.program, name)
	if err == nil {
		e.warnOfFailover(stderr)
	}
	return err
}

// disconnect closes the connections that the client keeps open.
func (e *commandInvocation) disconnect() {
	if e.client != nil && e.client.Remote != nil {
		e.client.Remote.Close()
	}
}

// findControlSocket sets the client's socket path. If the command adds a cluster block, the configuration may already have a
// shared_config block.
func (e *commandInvocation) findControlSocket(stderr io.Writer, addsClusterBlock bool) error {
	path := e.opts.controlSocketPath
	if path == "" {
		options := e.opts.toNodeOptions(e.program)
		if addsClusterBlock {
			options.LoadConfig = setup.LoadConfig
		}
		at, err := node.FindRunningInstance(options)
		if err != nil {
			return fmt.Errorf("%w (use --socket PATH to connect without reading the configuration)", err)
		}
		path = at.ControlSocket
		if at.ConfigLoadWarning() != "" && !e.opts.printsJSON() {
			fmt.Fprintf(stderr, "weir: [warn] %s\n", escapeUnprintable(at.ConfigLoadWarning()))
		}
	}
	e.client.SocketPath = path
	return nil
}

// reportError prints an error and returns the exit code for it. As JSON it has the error format of the control
// socket.
func (e *commandInvocation) reportError(err error, stderr io.Writer) int {
	if errors.Is(err, errUnhealthy) {
		return exitUnhealthy
	}
	if errors.Is(err, errFilesDiffer) {
		return exitFilesDiffer
	}
	if errors.Is(err, errConfigInvalid) {
		return exitChangeRejected
	}
	var failure *admin.Error
	code := exitChangeRejected
	if !errors.As(err, &failure) {
		failure = &admin.Error{Code: "Refused", Text: err.Error()}
	}
	switch {
	case errors.As(err, new(*usageError)), errors.Is(err, control.ErrPlainHTTP):
		code = exitUsage
		failure.Code = "Usage"
	case errors.As(err, new(*control.UnreachableError)):
		code = exitUnreachable
		failure.Code = "Unreachable"
	case failure.Code == admin.NoQuorum, errors.Is(err, setup.ErrNoQuorum):
		code = exitNoQuorum
		failure.Code = admin.NoQuorum
	case failure.Code == admin.OutcomeUnknown:
		code = exitOutcomeUnknown
	}
	if e.opts.printsJSON() {
		_ = e.writeJSON(stderr, admin.ErrorBody{Error: failure})
		return code
	}
	lines := []string{err.Error()}
	if errors.As(err, new(*config.LoadError)) { // print each line of a configuration error separately: each is one error
		lines = strings.Split(lines[0], "\n")
	}
	for _, line := range lines {
		fmt.Fprintf(stderr, "weir: %s\n", escapeUnprintable(line))
	}
	if code == exitOutcomeUnknown && failure.RequestID != "" {
		fmt.Fprintf(stderr, "weir: the change may still commit; to retry safely, repeat the command with --request %s\n",
			escapeUnprintable(failure.RequestID))
	}
	return code
}

// usageError reports an invalid command line.
type usageError struct{ text string }

// Error implements error.
func (e *usageError) Error() string { return e.text }
