// OpenSSL accepts certificates with a negative serial number, which old devices have.
//go:debug x509negativeserial=1

// Command weir is a load balancer that runs an nginx configuration; see `weir help`.
//
// This package runs the server process: it starts the daemon and the helper processes, and translates signals into commands
// for the node. Package cli parses the command line and implements the commands. Package node does everything else.
package main

//go:generate sh -c "go run . help --markdown >../../docs/reference/commands.md"

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/weir-lb/weir/cmd/weir/cli"
	"github.com/weir-lb/weir/node"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/preflight"
	"github.com/weir-lb/weir/node/process/upgrade"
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
	if args[0] == upgrade.LauncherName {
		err := upgrade.Launch(args[1:])
		if err != nil {
			fmt.Fprintf(stderr, "weir: %s\n", err)
		}
		return exitCode(err)
	}
	role := os.Getenv(roleEnvVar)
	if role == roleRaftStoreCheck && len(args) == 2 {
		return cluster.CheckRaftStore(args[1], stderr)
	}
	if role == roleTrialLoad {
		err := preflight.RunSubprocess(stdout)
		if err != nil {
			fmt.Fprintln(stderr, err)
		}
		return exitCode(err)
	}
	program := &cli.Program{
		Name:    filepath.Base(args[0]),
		Version: version,
		Stdout:  stdout,
		Stderr:  stderr,
		Serve:   func(o node.Options) int { return runServerProcess(args, o, role) },
	}
	return program.Run(args[1:])
}

// runServerProcess runs a node, or its privileged process, which has the same command line.
func runServerProcess(args []string, o node.Options, role string) int {
	o.PprofAddr = os.Getenv("WEIR_PPROF")
	o.RaftStoreCheckCommand = raftStoreCheckCommand
	o.TrialLoadCommand = trialLoadCommand
	switch {
	case role == rolePrivileged:
		// false: the new process must be our child; as a sibling (CLONE_PARENT) it would be a child of the serving
		// process, which would not reap it.
		o.UpgradeCommand = upgradeCommandFunc(args, false)
		o.SystemdSupervised = os.Getenv(notifySocketEnvVar) != ""
		return runPrivilegedProcess(o)
	case o.Ingress != nil:
		return serve(args, o, "")
	}
	return serve(args, o, role)
}

// serve runs a node until a signal stops it, as a daemon if so configured.
func serve(args []string, o node.Options, role string) int {
	o.GCTuner = node.TuneMemory() // must run first: loading the configuration would trigger a GC
	environment := os.Environ()   // saved before the configuration's env directives change it
	daemon := role == roleDaemon
	switch {
	case role == roleUpgradeNewProcess:
		attachToOldProcess(&o)
	case daemon:
		syscall.CloseOnExec(readyPipeFD) // the privileged process must not inherit the readiness pipe
	case !isSystemdNotifyService() && node.WantsDaemon(&o):
		if err := startDaemon(args); err != nil {
			fmt.Fprintf(o.Stderr, "weir: %s\n", err)
			return 1
		}
		return 0
	default:
		o.InheritedSockets.Activated = systemdSocketFDs()
	}
	supervisor := os.Getenv(notifySocketEnvVar)
	o.Binary = binaryPath(args[0])
	isPod := o.Ingress != nil // Kubernetes replaces a pod instead of upgrading it, and asks it to stop with SIGTERM
	if !isPod {
		o.UpgradeCommand = upgradeCommandFunc(args, supervisor != "")
	}
	o.PrivilegedProcessCommand = func() (*exec.Cmd, error) { return privilegedProcessCommand(args, environment, daemon) }
	started := make(chan struct{})
	o.BeforeWritingPIDFile = func() { close(started) }
	o.OnReady = func() error {
		switch role {
		case roleDaemon:
			return detachFromTerminal()
		case roleUpgradeNewProcess: // in an upgrade, the old process has already signaled readiness
			return nil
		}
		return sdNotify(supervisor, "READY=1")
	}
	o.OnUpgraded = func(pid int) error { return sdNotify(supervisor, fmt.Sprintf("MAINPID=%d", pid)) }
	o.CannotNotifySystemd = supervisor == "" && os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid())
	n, err := node.New(o)
	if err != nil {
		fmt.Fprintf(o.Stderr, "weir: %s\n", err)
		return 1
	}
	return exitCode(n.Run(commandsFromSignals(daemon || role == roleUpgradeNewProcess, isPod, started, n.RecordCleanExit)))
}

// isSystemdNotifyService reports whether systemd has started this process as a service of Type=notify, which must not fork
// into the background. SYSTEMD_EXEC_PID is set since systemd 248.
func isSystemdNotifyService() bool {
	return os.Getenv(notifySocketEnvVar) != "" && (os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()) || os.Getppid() == 1)
}

// upgradeCommandFunc returns a function that builds the command to start the new process of a binary upgrade, with the
// environment as it is now.
func upgradeCommandFunc(args []string, service bool) func(binary string) (*exec.Cmd, error) {
	environment := os.Environ()
	return func(binary string) (*exec.Cmd, error) {
		return newProcessCommand(binary, args, environment, service), nil
	}
}

// exitCode returns 1 for an error, which has already been printed, and otherwise 0.
func exitCode(err error) int {
	if err != nil {
		return 1
	}
	return 0
}
