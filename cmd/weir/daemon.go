package main

import (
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

// The roles of the child processes that weir starts, passed in the environment variable roleVariable.
const (
	roleVariable   = "WEIR_ROLE"
	roleDaemon     = "daemon" // serves, and signals readiness on readyFD
	rolePrivileged = "keeper" // keeps the privileges that the node has dropped
	roleStoreCheck = "store"  // verifies the Raft store in a data directory
	// roleNewProcess replaces a serving process in an upgrade. upgradeFD is its connection to the old process.
	roleNewProcess = "successor"
)

// readyFD is the pipe on which a daemon signals readiness, by writing one byte and closing it.
const readyFD = 3

// startDaemon re-executes weir with the same arguments in a new session, and returns when it is serving. Until then the
// daemon writes to this process's stderr.
func startDaemon(args []string) error {
	cmd, err := selfCommand(roleDaemon)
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
	if n, err := io.ReadFull(ready, make([]byte, 1)); n == 1 {
		return nil
	} else if waitErr := cmd.Wait(); waitErr != nil {
		return fmt.Errorf("daemon: %w", waitErr) // the daemon has printed the cause
	} else {
		return fmt.Errorf("daemon: %w", err)
	}
}

// selfCommand returns a command that runs this binary in the given role.
func selfCommand(role string) (*exec.Cmd, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(binary)
	cmd.Env = append(os.Environ(), roleVariable+"="+role)
	return cmd, nil
}

// privilegedCommand returns the command for the privileged process, with the same arguments and environment. For a
// daemon, which detaches from the terminal, it does not inherit stdout and stderr.
func privilegedCommand(args, environment []string, daemon bool) (*exec.Cmd, error) {
	cmd, err := selfCommand(rolePrivileged)
	if err != nil {
		return nil, err
	}
	cmd.Env = append(slices.Clone(environment), roleVariable+"="+rolePrivileged)
	cmd.Args = append([]string{"weir: keeper"}, args[1:]...)
	if !daemon { // a log may be /dev/stdout
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	}
	return cmd, nil
}

// storeCheckCommand returns the command for a process that verifies a Raft store. A corrupt store may crash that
// process.
func storeCheckCommand(dir string) (*exec.Cmd, error) {
	cmd, err := selfCommand(roleStoreCheck)
	if err == nil {
		cmd.Args = []string{"weir: store check", dir}
	}
	return cmd, err
}

// runPrivileged is the main function of the privileged process.
func runPrivileged(o node.Options) int {
	// The init system may signal every process of the service. This one exits only after its node has exited.
	discardSignals(syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGPIPE)
	conn, err := node.PrivilegedConn()
	if err == nil {
		err = node.RunPrivileged(o, conn)
	}
	if err != nil {
		fmt.Fprintf(o.Stderr, "weir: keeper: %s\n", err)
	}
	return exitCode(err)
}

// notifyVariable holds the notification socket of a systemd service with Type=notify; see sd_notify(3).
const notifyVariable = "NOTIFY_SOCKET"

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
		return fmt.Errorf("telling systemd %s: %w", state, err)
	}
	return nil
}

// detach redirects the standard streams to /dev/null and signals readiness to the parent. Without a log file, the
// runtime's panic output is lost from then on.
func detach() error {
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
	ready := os.NewFile(readyFD, "ready")
	if _, err := ready.Write([]byte{1}); err != nil {
		return fmt.Errorf("telling that the daemon serves: %w", err)
	}
	return ready.Close()
}
