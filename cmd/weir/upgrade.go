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

// upgradeOptions are those of `weir upgrade`.
func upgradeOptions() []string { return []string{"--binary", "--within", "--watch"} }

// upgrade has a new program take the place of the one that runs.
func upgrade(ctx context.Context, e *nodeCommand) error {
	binary := e.option.binary
	if binary != "" {
		var err error
		if binary, err = filepath.Abs(binary); err != nil {
			return err
		}
	}
	request := control.Upgrade{Binary: binary, Within: e.option.within, Watch: e.option.watch}
	within, watch, err := request.Times()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within+watch+answerLimit)
	defer cancel()
	done, err := e.client.UpgradeBy(ctx, request)
	if err != nil {
		return err
	}
	return e.show(done, func(w io.Writer) {
		fmt.Fprintf(w, "weir/%s, process %d, has taken the place of weir/%s, process %d\n", done.After.Version, done.After.PID, done.Before.Version, done.Before.PID)
	})
}

// successorFD is where a successor finds the line to the process that it succeeds.
const successorFD = 3

// newSuccessor gives the command of a successor: a program with the arguments and the environment that this one was started with. That of a
// service is a child of the supervisor, as this process is: when systemd ends a service it waits for its own children only, and kills others.
func newSuccessor(program string, args, environment []string, service bool) *exec.Cmd {
	cmd := exec.Command(program)
	cmd.Args = append([]string{program}, args[1:]...)
	cmd.Env = append(slices.DeleteFunc(slices.Clone(environment), func(pair string) bool {
		return strings.HasPrefix(pair, "LISTEN_") // which were for this process
	}), roleVariable+"="+roleSuccessor)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr        // a log may be there
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // it lives on when this one, and the terminal, have gone
	if service {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_PARENT
	}
	return cmd
}

// programPath gives the path by which this program was started, which may lead to another one by now: that is what an upgrade is for.
func programPath(name string) string {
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
		return running // the name says nothing, as that of a keeper
	}
	return path
}

// firstLent is the first of the sockets that systemd passes; see sd_listen_fds(3).
const firstLent = 3

// lentSockets gives the listening sockets that systemd has opened for this process.
func lentSockets() (fds []int) {
	pid, count := os.Getenv("LISTEN_PID"), os.Getenv("LISTEN_FDS")
	n, err := strconv.Atoi(count)
	if pid != strconv.Itoa(os.Getpid()) || err != nil {
		return nil
	}
	for fd := range n {
		syscall.CloseOnExec(firstLent + fd)
		fds = append(fds, firstLent+fd)
	}
	return fds
}

// succeeds has a node take the place of the process that has started it.
func succeeds(o *node.Options) {
	syscall.CloseOnExec(successorFD)
	o.Predecessor = os.NewFile(successorFD, "line")
}
