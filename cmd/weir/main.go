// OpenSSL takes certificates with a negative serial number, which old devices have.
//go:debug x509negativeserial=1

// Command weir is a load balancer that runs an nginx configuration; see `weir -h`.
//
// This package parses the command line, implements the CLI commands, translates signals into commands for the node, and
// errors into exit codes. Package node does everything else.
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

// run runs weir with the given command line and returns the exit code.
func run(args []string, stdout, stderr io.Writer) int {
	if args[0] == node.LauncherName {
		err := node.Launch(args[1:])
		if err != nil {
			fmt.Fprintf(stderr, "weir: %s\n", err)
		}
		return exitCode(err)
	}
	role := os.Getenv(roleVariable)
	if role == roleStoreCheck && len(args) == 2 {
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
	case role == rolePrivileged:
		o.UpgradeCommand = upgradeCommandFunc(args, false) // its parent is the node, which reaps no other children
		o.Supervised = os.Getenv(notifyVariable) != ""
		return runPrivileged(o)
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

// serve runs a node until a signal stops it, as a daemon if the configuration says so.
func serve(args []string, o node.Options, role string) int {
	node.TuneMemory()           // before loading the configuration, which would trigger the GC
	environment := os.Environ() // before the configuration changes it
	daemon := role == roleDaemon
	switch {
	case role == roleNewProcess:
		attachToOldProcess(&o)
	case daemon:
		syscall.CloseOnExec(readyFD) // the privileged process must not inherit it
	case !isNotifyService() && node.WantsDaemon(&o):
		if err := startDaemon(args); err != nil {
			fmt.Fprintf(o.Stderr, "weir: %s\n", err)
			return 1
		}
		return 0
	default:
		o.Sockets.Activated = activatedSockets()
	}
	supervisor := os.Getenv(notifyVariable)
	o.Binary, o.UpgradeCommand = binaryPath(args[0]), upgradeCommandFunc(args, supervisor != "")
	o.PrivilegedCommand = func() (*exec.Cmd, error) { return privilegedCommand(args, environment, daemon) }
	announcing := make(chan struct{})
	list := signalCommands(daemon || role == roleNewProcess, announcing)
	o.BeforePIDFile = func() { close(announcing) }
	o.Ready = func() error {
		switch role {
		case roleDaemon:
			return detach()
		case roleNewProcess: // the first process has already signaled readiness
			return nil
		}
		return sdNotify(supervisor, "READY=1")
	}
	o.OnUpgraded = func(pid int) error { return sdNotify(supervisor, fmt.Sprintf("MAINPID=%d", pid)) }
	o.NoUpgradeNotify = supervisor == "" && os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid())
	n, err := node.New(o)
	if err != nil {
		fmt.Fprintf(o.Stderr, "weir: %s\n", err)
		return 1
	}
	return exitCode(n.Run(list))
}

// isNotifyService reports whether systemd has started this process as a service of Type=notify, which must not fork
// into the background. SYSTEMD_EXEC_PID is set since systemd 248.
func isNotifyService() bool {
	return os.Getenv(notifyVariable) != "" && (os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()) || os.Getppid() == 1)
}

// upgradeCommandFunc captures the current environment and returns a function that builds the command for the new
// process of an upgrade.
func upgradeCommandFunc(args []string, service bool) func(binary string) (*exec.Cmd, error) {
	environment := os.Environ()
	return func(binary string) (*exec.Cmd, error) {
		return newProcessCommand(binary, args, environment, service), nil
	}
}

// options converts the command line to node options.
func (f *flags) options(stderr io.Writer) node.Options {
	return node.Options{
		File: cmp.Or(f.file, defaultConfigFile()), Prefix: f.prefix, Globals: f.globals, ErrorLog: f.errorLog,
		Version:    version,
		Stderr:     stderr,
		Profile:    os.Getenv("WEIR_PPROF"),
		StoreCheck: storeCheckCommand,
		OwnProcess: true,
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
