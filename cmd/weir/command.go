package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// command is a top-level command. Help and shell completion are generated from the table of commands.
type command struct {
	subcommand // do, if set, uses the control socket
	// subcommands all use the control socket.
	subcommands []subcommand
	local       func(args []string, stdout, stderr io.Writer) int // needs no running weir
}

func commands() []command {
	return []command{
		{subcommand: subcommand{name: "status", about: "whether all is well with a running weir, and what is not since when", options: readOptions(), do: showStatus}},
		{subcommand: subcommand{name: "top", about: "live: traffic, servers and nodes, once a second", do: top}},
		{subcommand: subcommand{name: "upstream", about: "list and change the servers of a running weir"}, subcommands: upstreamSubcommands()},
		{subcommand: subcommand{name: "cluster", about: "how a cluster fares, and changes to it"}, subcommands: clusterSubcommands()},
		{subcommand: subcommand{name: "node", about: "take this node out of service for a while, and back"}, subcommands: nodeSubcommands()},
		{subcommand: subcommand{name: "upgrade", about: "have a new program take the place of the one that runs, without a lost request", options: upgradeOptions(), do: upgrade}},
		{subcommand: backupCommand()},
		{subcommand: restoreCommand()},
		{subcommand: subcommand{name: "explain", about: "tell which way a request takes, up to the server, and why", arguments: explainArguments}, local: explain},
		{subcommand: subcommand{name: "keygen", about: "make the secret of a cluster, or a key for sticky cookies, in a new file", arguments: "[sticky] FILE"}, local: keygen},
		{subcommand: subcommand{name: "completion", about: "write what makes a shell complete commands, servers and nodes", arguments: "bash|zsh|fish"}, local: completion},
		{subcommand: subcommand{name: "version", about: "what -v tells"}, local: func(_ []string, stdout, _ io.Writer) int { printVersion(stdout); return 0 }},
		{subcommand: subcommand{name: "help", about: "what -h tells; with a command, how that is used", arguments: "[COMMAND]..."}},
	}
}

// runCommand runs the command named by the first argument. known is false if that argument is not a command.
func runCommand(args []string, stdout, stderr io.Writer) (code int, known bool) {
	if len(args) == 0 {
		return 0, false
	}
	name, rest := strings.TrimPrefix(args[0], "--"), args[1:]
	if name != args[0] && name != "help" && name != "version" {
		return 0, false
	}
	list := commands()
	at := slices.IndexFunc(list, func(c command) bool { return c.name == name })
	if at < 0 {
		return 0, false
	}
	switch c := &list[at]; {
	case name == "help":
		return helpCommand(rest, stdout, stderr), true
	case c.subcommands != nil:
		return runNodeCommand(c.name, c.subcommands, rest, stdout, stderr), true
	case c.do != nil:
		return runNodeCommand("", []subcommand{c.subcommand}, append([]string{c.name}, rest...), stdout, stderr), true
	case wantsHelp(rest):
		fmt.Fprintf(stdout, "usage: weir %s\n", c.usage())
		return 0, true
	default:
		return c.local(rest, stdout, stderr), true
	}
}

// helpCommand implements `weir help [COMMAND]...`, as in weir help upstream add.
func helpCommand(words []string, stdout, stderr io.Writer) int {
	if len(words) == 0 || words[0] == "help" || strings.HasPrefix(words[0], "-") {
		printVersion(stdout)
		printHelp(stdout)
		return 0
	}
	code, known := runCommand(append(slices.Clone(words), "--help"), stdout, stderr)
	if !known {
		fmt.Fprintf(stderr, "weir: there is no command %q; weir help names all\n", words[0])
		return exitRefused
	}
	return code
}

// wantsHelp reports whether args request a command's usage.
func wantsHelp(args []string) bool {
	return len(args) == 1 && args[0] == "help" || slices.ContainsFunc(args, func(a string) bool { return a == "-h" || a == "-?" || a == "--help" })
}
