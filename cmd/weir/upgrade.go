package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/node"
	"github.com/weir-lb/weir/node/control"
)

// upgradeOptions returns the options of `weir upgrade`.
func upgradeOptions() []string { return []string{"--binary", "--within", "--watch"} }

// upgrade implements `weir upgrade`, which replaces the running process with a new binary.
func upgrade(ctx context.Context, e *nodeCommand) error {
	binary := e.option.binary
	if binary != "" {
		var err error
		if binary, err = filepath.Abs(binary); err != nil {
			return err
		}
	}
	request := control.Upgrade{Binary: binary, Within: e.option.within, Watch: e.option.watch}
	within, watch, err := request.Durations()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within+watch+commandTimeout)
	defer cancel()
	done, err := e.client.UpgradeWithOptions(ctx, request)
	if err != nil {
		return err
	}
	return e.print(done, func(w io.Writer) {
		fmt.Fprintf(w, "weir/%s, process %d, has taken the place of weir/%s, process %d\n", done.After.Version, done.After.PID, done.Before.Version, done.Before.PID)
	})
}

// upgradeFD is the descriptor on which the new process inherits its connection to the old one.
const upgradeFD = 3

// newProcessCommand returns the command for the new process of an upgrade, with this process's original arguments and
// environment. For a service, the new process is a child of the supervisor, like this one: when systemd stops a
// service, it waits only for its own children and kills the rest.
func newProcessCommand(program string, args, environment []string, service bool) *exec.Cmd {
	cmd := exec.Command(program)
	cmd.Args = append([]string{program}, args[1:]...)
	cmd.Env = append(slices.DeleteFunc(slices.Clone(environment), func(pair string) bool {
		return strings.HasPrefix(pair, "LISTEN_") // these applied only to this process
	}), roleVariable+"="+roleNewProcess)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr        // a log may be /dev/stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // it outlives this process and the terminal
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
	here, err := os.Stat(path)
	itself, failed := os.Stat("/proc/self/exe")
	if err != nil || failed != nil || !os.SameFile(here, itself) {
		return running // argv[0] is not this binary, as in the privileged process
	}
	return path
}

// listenFDsStart is the first descriptor that systemd passes; see sd_listen_fds(3).
const listenFDsStart = 3

// activatedSockets returns the listening sockets passed by systemd socket activation.
func activatedSockets() (fds []int) {
	pid, count := os.Getenv("LISTEN_PID"), os.Getenv("LISTEN_FDS")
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
	syscall.CloseOnExec(upgradeFD)
	o.OldProcessConn = os.NewFile(upgradeFD, "line")
}
