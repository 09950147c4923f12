// Package cli parses weir's command line, implements its commands, and translates errors into exit codes. command.go has the table
// of commands, and control.go runs those that talk to a node.
//
// A command reaches its node through Program.Host, so a test can run several at once on simulated machines. There, a command
// neither sends nor handles signals, does not prompt, and changes no setting of the process.
package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node"
)

// Program runs command lines.
type Program struct {
	Host    host.Host // the machine that the commands run on; the real one if zero
	Name    string    // the name of the binary; with "nginx", -V also prints what nginx's tools look for
	Version string

	Stdout, Stderr io.Writer

	// Serve runs a node until it stops, and returns the exit code. If it is nil, a command line that would start one fails.
	Serve func(node.Options) int
}

// Run runs a command line without the program name, and returns the exit code.
func (p *Program) Run(args []string) int {
	if code, known := p.runCommand(args); known {
		return code
	}
	f, err := parseFlags(args)
	if err != nil {
		fmt.Fprintf(p.Stderr, "weir: %s\n", err)
		return 1
	}
	if f.showVersion {
		f.printVersion(p.Stderr, p.Version, p.Name == "nginx")
		if !f.testConfig {
			return 0
		}
	}
	o := f.toNodeOptions(p)
	switch {
	case f.signal != "" && f.localOption() == "" && os.Getenv(serverEnvVar) != "":
		fmt.Fprintf(p.Stderr, "weir: %s\n", needsLocalNodeError("-s "+f.signal, false))
		return 1
	case f.signal != "":
		return exitCode(node.Signal(o, f.signal))
	case f.testConfig:
		c := node.CheckOptions{Quiet: f.quiet}
		if f.dumpConfig {
			c.DumpWriter = p.Stdout
		}
		return exitCode(node.Check(o, c))
	}
	return p.serve(o)
}

func (p *Program) serve(o node.Options) int {
	if p.Serve == nil {
		fmt.Fprintln(p.Stderr, "weir: this program only runs commands, and cannot start a node")
		return 1
	}
	return p.Serve(o)
}

// mayUseTerminal reports whether a command may interact with a terminal, if there is one.
func (p *Program) mayUseTerminal() bool { return !p.Host.IsSimulated() }

// toNodeOptions converts the command line to node options.
func (f *nginxFlags) toNodeOptions(p *Program) node.Options {
	return node.Options{
		ConfigFile:             cmp.Or(f.configFile, defaultConfigFile()),
		Prefix:                 f.prefix,
		GlobalDirectives:       f.globalDirectives,
		ErrorLog:               f.errorLog,
		Version:                p.Version,
		Host:                   p.Host,
		Stderr:                 p.Stderr,
		ManagesProcessSettings: !p.Host.IsSimulated(),
	}
}

// defaultConfigFile returns the configuration file to use without -c.
func defaultConfigFile() string { return cmp.Or(os.Getenv("WEIR_CONF"), config.DefaultFile) }

// exitCode returns 1 for an error, which has already been printed, and otherwise 0.
func exitCode(err error) int {
	if err != nil {
		return 1
	}
	return 0
}
