// OpenSSL takes certificates with a negative serial number, which old devices have.
//go:debug x509negativeserial=1

// Command weir balances HTTP as its configuration says; see `weir -h`.
//
// This package reads the command line, turns signals into orders to a node, and
// an error into an exit code. Everything else is done by package node.
package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node"
)

func main() {
	weir := func() int { return run(os.Args, os.Stdout, os.Stderr) }
	if os.Getpid() == 1 {
		os.Exit(reapOrphans(weir))
	}
	os.Exit(weir())
}

// run is weir with a command line; it returns the exit code.
func run(args []string, stdout, stderr io.Writer) int {
	if args[0] == node.LauncherName {
		err := node.Launch(args[1:])
		if err != nil {
			fmt.Fprintf(stderr, "weir: %s\n", err)
		}
		return exitCode(err)
	}
	role := os.Getenv(roleVariable)
	if role == roleChecker && len(args) == 2 {
		return node.CheckStore(args[1], stderr)
	}
	if code, known := runCommand(args[1:], stdout, stderr); known {
		return code
	}
	f, err := parseFlags(args[1:])
	if err != nil {
		fmt.Fprintf(stderr, "weir: %s\n", err)
		return 1
	}
	if f.version {
		f.printVersion(stderr, filepath.Base(args[0]) == "nginx")
		if !f.test {
			return 0
		}
	}
	o := f.options(stderr)
	switch {
	case role == roleKeeper:
		o.Successor = successorOf(args, false) // its parent is the node, which waits for no others
		o.Supervised = os.Getenv(notifyVariable) != ""
		return keep(o)
	case f.signal != "":
		return exitCode(node.Signal(o, f.signal))
	case f.test:
		c := node.CheckOptions{Quiet: f.quiet}
		if f.dump {
			c.Dump = stdout
		}
		return exitCode(node.Check(o, c))
	}
	return serve(args, o, role)
}

// serve runs a node until a signal ends it, in the background if the
// configuration says so.
func serve(args []string, o node.Options, role string) int {
	node.TuneMemory()           // before the configuration is read, which would make the collector run
	environment := os.Environ() // before the configuration has its say about it
	daemon := role == roleDaemon
	switch {
	case role == roleSuccessor:
		succeeds(&o)
	case daemon:
		syscall.CloseOnExec(readyFD) // a keeper must not hold it
	case !notifyService() && node.WantsDaemon(&o):
		if err := startDaemon(args); err != nil {
			fmt.Fprintf(o.Stderr, "weir: %s\n", err)
			return 1
		}
		return 0
	default:
		o.Sockets.Lent = lentSockets()
	}
	supervisor := os.Getenv(notifyVariable)
	o.Program, o.Successor = programPath(args[0]), successorOf(args, supervisor != "")
	o.Keeper = func() (*exec.Cmd, error) { return newKeeper(args, environment, daemon) }
	announcing := make(chan struct{})
	list := orders(daemon || role == roleSuccessor, announcing)
	o.Announcing = func() { close(announcing) }
	o.Ready = func() error {
		switch role {
		case roleDaemon:
			return detach()
		case roleSuccessor: // who waited for a start has been told
			return nil
		}
		return notify(supervisor, "READY=1")
	}
	o.Succeeded = func(pid int) error { return notify(supervisor, fmt.Sprintf("MAINPID=%d", pid)) }
	o.Bound = supervisor == "" && os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid())
	n, err := node.New(o)
	if err != nil {
		fmt.Fprintf(o.Stderr, "weir: %s\n", err)
		return 1
	}
	return exitCode(n.Run(list))
}

// notifyService reports whether systemd has started this process as a service of Type=notify, which must not fork into the background.
// SYSTEMD_EXEC_PID is set since systemd 248.
func notifyService() bool {
	return os.Getenv(notifyVariable) != "" && (os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()) || os.Getppid() == 1)
}

// successorOf gives what makes the command of a successor, with the environment as it is now.
func successorOf(args []string, service bool) func(program string) (*exec.Cmd, error) {
	environment := os.Environ()
	return func(program string) (*exec.Cmd, error) { return newSuccessor(program, args, environment, service), nil }
}

// options gives what the command line says to a node.
func (f *flags) options(stderr io.Writer) node.Options {
	return node.Options{
		File: cmp.Or(f.file, usualFile()), Prefix: f.prefix, Globals: f.globals, ErrorLog: f.errorLog,
		Version:    version,
		Stderr:     stderr,
		Profile:    os.Getenv("WEIR_PPROF"),
		StoreCheck: newChecker,
		OwnProcess: true,
	}
}

// usualFile is the configuration without -c.
func usualFile() string { return cmp.Or(os.Getenv("WEIR_CONF"), config.DefaultFile) }

// exitCode is 1 for an error that the node has told.
func exitCode(err error) int {
	if err != nil {
		return 1
	}
	return 0
}
