package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/node"
)

// oldProcessConnFD is the descriptor on which the new process inherits its connection to the old one.
const oldProcessConnFD = 3

// newProcessCommand returns the command for the new process of an upgrade, with this process's original arguments and
// environment. For a service, the new process is a child of the supervisor, like this one: when systemd stops a
// service, it waits only for its own children and kills the rest.
func newProcessCommand(binary string, args, environment []string, service bool) *exec.Cmd {
	cmd := exec.Command(binary)
	cmd.Args = append([]string{binary}, args[1:]...)
	cmd.Env = append(slices.DeleteFunc(slices.Clone(environment), func(variable string) bool {
		return strings.HasPrefix(variable, "LISTEN_") // drop systemd's socket activation variables, which are valid only for this process
	}), roleEnvVar+"="+roleUpgradeNewProcess)
	// Inherit stdout and stderr, because a log may be configured as /dev/stdout.
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // the new process must outlive this one and the terminal
	if service {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_PARENT
	}
	return cmd
}

// binaryPath returns the path by which this process was started. By the time of an upgrade, that path may refer to a
// new binary.
func binaryPath(name string) string {
	running, err := os.Executable()
	if err != nil {
		running = name
	}
	path, err := exec.LookPath(name)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		return running
	}
	found, err := os.Stat(path)
	self, selfErr := os.Stat("/proc/self/exe")
	if err != nil || selfErr != nil || !os.SameFile(found, self) {
		return running // argv[0] names another file, as in the privileged helper process; use the running binary's path
	}
	return path
}

// listenFDsStart is the first descriptor that systemd passes; see sd_listen_fds(3).
const listenFDsStart = 3

// systemdSocketFDs returns the listening sockets passed by systemd socket activation.
func systemdSocketFDs() (fds []int) {
	pid := os.Getenv("LISTEN_PID")
	count := os.Getenv("LISTEN_FDS")
	n, err := strconv.Atoi(count)
	if pid != strconv.Itoa(os.Getpid()) || err != nil {
		return nil
	}
	for fd := range n {
		syscall.CloseOnExec(listenFDsStart + fd)
		fds = append(fds, listenFDsStart+fd)
	}
	return fds
}

// attachToOldProcess configures the node to take over from the process that started it.
func attachToOldProcess(o *node.Options) {
	syscall.CloseOnExec(oldProcessConnFD)
	o.OldProcessConn = os.NewFile(oldProcessConnFD, "upgrade")
}
