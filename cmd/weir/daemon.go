package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"syscall"

	"github.com/weir-lb/weir/node"
)

// The roles of the child processes that weir starts, passed in the environment variable roleEnvVar.
const (
	roleEnvVar         = "WEIR_ROLE"
	roleDaemon         = "daemon" // the background server process, which signals readiness on readyPipeFD
	rolePrivileged     = "keeper" // helper process that stays privileged after the serving process drops its privileges
	roleRaftStoreCheck = "store"  // verifies the Raft store in a data directory
	roleTrialLoad      = "trial"  // loads a version of the shared configuration within limits
	// roleUpgradeNewProcess replaces a serving process in an upgrade. oldProcessConnFD is its connection to the old process.
	roleUpgradeNewProcess = "successor"
)

// readyPipeFD is the pipe on which a daemon signals readiness, by writing one byte and closing it.
const readyPipeFD = 3

// startDaemon re-executes weir with the same arguments in a new session, and returns when it is serving. Until then the
// daemon writes to this process's stderr.
func startDaemon(args []string) error {
	cmd, err := reexecCommand(roleDaemon)
	if err != nil {
		return err
	}
	cmd.Args = args
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	ready, childEnd, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	cmd.ExtraFiles = []*os.File{childEnd}
	if err := cmd.Start(); err != nil {
		return errors.Join(err, childEnd.Close())
	}
	if err := childEnd.Close(); err != nil {
		return err
	}
	if _, err := io.ReadFull(ready, make([]byte, 1)); err != nil {
		return fmt.Errorf("start daemon: %w", cmp.Or(cmd.Wait(), err)) // the daemon has already printed the cause to stderr
	}
	return nil
}

// reexecCommand returns a command that runs this binary in the given role.
func reexecCommand(role string) (*exec.Cmd, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(binary)
	cmd.Env = append(os.Environ(), roleEnvVar+"="+role)
	return cmd, nil
}

// privilegedProcessCommand returns the command for the privileged process, with the same arguments and environment. For a
// daemon, which detaches from the terminal, it does not inherit stdout and stderr.
func privilegedProcessCommand(args, environment []string, daemon bool) (*exec.Cmd, error) {
	cmd, err := reexecCommand(rolePrivileged)
	if err != nil {
		return nil, err
	}
	cmd.Env = append(slices.Clone(environment), roleEnvVar+"="+rolePrivileged)
	cmd.Args = append([]string{"weir: keeper"}, args[1:]...)
	if !daemon { // inherit stdout and stderr, because a log may be configured as /dev/stdout
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
	}
	return cmd, nil
}

// raftStoreCheckCommand returns the command for a process that verifies a Raft store. A corrupt store may crash that
// process.
func raftStoreCheckCommand(dir string) (*exec.Cmd, error) {
	cmd, err := reexecCommand(roleRaftStoreCheck)
	if err == nil {
		cmd.Args = []string{"weir: store check", dir}
	}
	return cmd, err
}

// trialLoadCommand returns the command for a process that tests a version of the shared configuration. It runs the binary of
// this process, even if the file has been replaced or is in a directory that the worker user cannot enter.
func trialLoadCommand() *exec.Cmd {
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = []string{"weir: trial load"}
	cmd.Env = append(os.Environ(), roleEnvVar+"="+roleTrialLoad)
	return cmd
}

// runPrivilegedProcess is the main function of the privileged process.
func runPrivilegedProcess(o node.Options) int {
	// The init system may signal every process of the service. The privileged process ignores signals and exits only
	// after its node has exited.
	discardSignals(syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGPIPE)
	err := node.RunPrivileged(o)
	if err != nil {
		fmt.Fprintf(o.Stderr, "weir: privileged process: %s\n", err)
	}
	return exitCode(err)
}

// notifySocketEnvVar holds the notification socket of a systemd service with Type=notify; see sd_notify(3).
const notifySocketEnvVar = "NOTIFY_SOCKET"

// sdNotify sends a state such as READY=1 to systemd. It does nothing if socket is empty.
func sdNotify(socket, state string) error {
	if socket == "" {
		return nil
	}
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err == nil {
		_, err = c.Write([]byte(state))
		err = errors.Join(err, c.Close())
	}
	if err != nil {
		return fmt.Errorf("send %s to systemd: %w", state, err)
	}
	return nil
}

// detachFromTerminal redirects the standard streams to /dev/null and signals readiness to the parent. Without a log file, the
// runtime's panic output is lost from then on.
func detachFromTerminal() error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	for fd := range 3 {
		if err := syscall.Dup3(int(null.Fd()), fd, 0); err != nil {
			return fmt.Errorf("dup3(%d): %w", fd, err)
		}
	}
	ready := os.NewFile(readyPipeFD, "ready")
	if _, err := ready.Write([]byte{1}); err != nil {
		return fmt.Errorf("signal readiness to the parent process: %w", err)
	}
	return ready.Close()
}
