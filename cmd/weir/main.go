// OpenSSL accepts certificates with a negative serial number, which old devices have.
//go:debug x509negativeserial=1

// Command weir is a load balancer that runs an nginx configuration; see `weir help`.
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
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/preflight"
	"github.com/weir-lb/weir/node/upgrade"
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
	if code, known := runCommand(args[1:], stdout, stderr); known {
		return code
	}
	f, err := parseFlags(args[1:])
	if err != nil {
		fmt.Fprintf(stderr, "weir: %s\n", err)
		return 1
	}
	if f.showVersion {
		f.printVersion(stderr, filepath.Base(args[0]) == "nginx")
		if !f.testConfig {
			return 0
		}
	}
	o := f.toNodeOptions(stderr)
	switch {
	case role == rolePrivileged:
		// false: the new process must be our child; as a sibling (CLONE_PARENT) it would be a child of the serving
		// process, which would not reap it.
		o.UpgradeCommand = upgradeCommandFunc(args, false)
		o.SystemdSupervised = os.Getenv(notifySocketEnvVar) != ""
		return runPrivilegedProcess(o)
	case f.signal != "" && f.localOption() == "" && os.Getenv(serverEnvVar) != "":
		fmt.Fprintf(stderr, "weir: %s\n", needsLocalNodeError("-s "+f.signal, false))
		return 1
	case f.signal != "":
		return exitCode(node.Signal(o, f.signal))
	case f.testConfig:
		c := node.CheckOptions{Quiet: f.quiet}
		if f.dumpConfig {
			c.DumpWriter = stdout
		}
		return exitCode(node.Check(o, c))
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

// toNodeOptions converts the command line to node options.
func (f *nginxFlags) toNodeOptions(stderr io.Writer) node.Options {
	return node.Options{
		ConfigFile: cmp.Or(f.configFile, defaultConfigFile()), Prefix: f.prefix, GlobalDirectives: f.globalDirectives, ErrorLog: f.errorLog,
		Version:                version,
		Stderr:                 stderr,
		PprofAddr:              os.Getenv("WEIR_PPROF"),
		RaftStoreCheckCommand:  raftStoreCheckCommand,
		TrialLoadCommand:       trialLoadCommand,
		ManagesProcessSettings: true,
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
