package cli

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/node"
	"github.com/weir-lb/weir/node/configcheck"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/rollout"
)

const explainUsage = "usage: weir explain " + explainArguments

const explainArguments = "[-c FILE] [-p PREFIX] [-g DIRECTIVES] [--socket PATH] [--offline] [-H 'NAME: VALUE']... [-a ADDRESS] [METHOD] URL"

func explainOptions() []string {
	return append(remoteOptionNames(), "-c", "-p", "-g", "--socket", "-o", "--offline", "--fields", "-H", "-a")
}

// explainCommand is a parsed `weir explain …`.
type explainCommand struct {
	commandInvocation
	request lifecycle.ExplainRequest
}

// runExplain implements `weir explain`, which prints how a request would be handled. Notes on whether the running weir
// or the file was used go to stderr.
func (p *Program) runExplain(args []string) int {
	c := &explainCommand{commandInvocation: commandInvocation{program: p}}
	c.opts.output = outputFormatOf(args)
	var lines []string
	err := c.parseRequest(args)
	if err == nil {
		lines, err = c.run()
	}
	if err != nil {
		return c.reportError(err, p.Stderr)
	}
	var document any = lines
	if c.opts.explainFields {
		document = newExplanation(lines)
	}
	if c.opts.printsJSON() || c.opts.explainFields {
		if c.writeJSON(p.Stdout, document) != nil {
			return exitChangeRejected
		}
		return 0
	}
	for _, line := range lines {
		if _, err := fmt.Fprintln(p.Stdout, escapeUnprintable(line)); err != nil {
			return exitChangeRejected
		}
	}
	return 0
}

// run returns the explanation of how c.request would be handled. It queries the running weir; if none uses this
// configuration file, it evaluates the file itself and prints the reason for doing so.
func (c *explainCommand) run() ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	o := c.opts.toNodeOptions(c.program)
	isRemote, err := c.opts.isRemote()
	switch {
	case err != nil:
		return nil, err
	case c.opts.offline:
		return c.explainFile(ctx, o)
	case isRemote, c.opts.controlSocketPath != "":
		if err := c.connect(c.program.Stderr, "explain"); err != nil {
			return nil, err
		}
		defer c.disconnect()
		lines, err := lifecycle.ExplainEndpoint.Send(ctx, c.client, nil, c.request)
		return lines, err
	}
	at, err := node.FindRunningInstance(o)
	if err != nil {
		return c.explainFile(ctx, o)
	}
	client := &control.Client{Host: c.program.Host, SocketPath: at.ControlSocket}
	running, err := lifecycle.ConfigEndpoint.Call(ctx, client, nil)
	same, edited := at.CompareConfig(running)
	var reason string
	switch {
	case errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.ECONNREFUSED):
		reason = "weir is not running"
	case err != nil:
		reason = fmt.Sprintf("cannot query the running weir (%v)", err)
	case !same:
		reason = "the running weir uses " + running.File
	default:
		if edited {
			c.printNote("the configuration file has changed since it was loaded; showing the result for the running weir (use --offline to evaluate the file)")
		}
		return lifecycle.ExplainEndpoint.Send(ctx, client, nil, c.request)
	}
	c.printNote(reason + "; evaluating the configuration file only, without runtime changes, health status, sessions or keyval changes")
	return c.explainFile(ctx, o)
}

// explainFile evaluates the configuration file, unless it is a node's own file whose servers a version has replaced.
func (c *explainCommand) explainFile(ctx context.Context, o node.Options) ([]string, error) {
	if at, err := node.FindRunningInstance(o); err == nil && at.HasSharedConfig() {
		const hint = "; to evaluate a version, pass its file with -c"
		client := &control.Client{Host: c.program.Host, SocketPath: at.ControlSocket}
		running, err := lifecycle.ConfigEndpoint.Call(ctx, client, nil)
		same, _ := at.CompareConfig(running)
		var status rollout.Status
		if err == nil && same {
			status, err = rollout.StatusEndpoint.Call(ctx, client, nil)
		}
		switch {
		case err != nil || !same:
			c.printNote("this is the result for the servers in " + o.ConfigFile + ", which are not used if the cluster has a shared configuration" + hint)
		case status.Current != 0:
			c.printNote("the servers in " + o.ConfigFile + " are not used; showing the result for the shared configuration in the running weir" + hint)
			return lifecycle.ExplainEndpoint.Send(ctx, client, nil, c.request)
		}
	}
	lines, err := node.Explain(o, c.request)
	if err != nil {
		return c.explainInSandbox(o.ConfigFile, err)
	}
	return lines, nil
}

// explainInSandbox evaluates a file that this machine could not serve, such as a version of the shared configuration.
func (c *explainCommand) explainInSandbox(path string, cause error) ([]string, error) {
	o := c.sandboxOptions()
	o.OwnFile = ""
	if !filepath.IsAbs(path) {
		path = filepath.Join(o.Prefix, path)
	}
	sandbox, report := configcheck.Load(path, o)
	if sandbox == nil {
		if first := report.Errors[0]; first.Line > 0 && !strings.Contains(cause.Error(), first.Message) {
			return nil, errors.New(first.Message + " in " + first.Position())
		}
		return nil, cause
	}
	defer sandbox.Close()
	lines, err := sandbox.Explain(c.request.ToBalancerRequest())
	if err == nil {
		c.printNote(`evaluating the file as "weir config test" does, with stand-ins for secrets, host names and missing files`)
		writeLoadWarnings(c.program.Stderr, report.Warnings)
	}
	return lines, err
}

func (c *explainCommand) printNote(text string) {
	fmt.Fprintf(c.program.Stderr, "weir: %s\n", escapeUnprintable(text))
}

// parseRequest parses the command line into options and the request to explain.
func (c *explainCommand) parseRequest(args []string) (err error) {
	if err := c.parseArgs(args); err != nil {
		return fmt.Errorf("%w; %s", err, explainUsage)
	}
	o := &c.opts
	if len(c.args) < 1 || len(c.args) > 2 ||
		slices.ContainsFunc(o.givenSubcommandOptions, func(name string) bool { return !slices.Contains(explainOptions(), name) }) {
		return errors.New(explainUsage)
	}
	c.request = lifecycle.ExplainRequest{Method: "GET", URL: c.args[len(c.args)-1], Header: o.requestHeaders}
	if len(c.args) == 2 {
		c.request.Method = strings.ToUpper(c.args[0])
	}
	if slices.Contains(o.givenSubcommandOptions, "-a") {
		c.request.Client, err = netip.ParseAddr(o.clientIP)
		if err != nil {
			return fmt.Errorf("invalid client IP address %q for -a", o.clientIP)
		}
	}
	return nil
}
