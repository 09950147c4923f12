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

// The roles of a process that weir starts of itself, told by the variable
// roleVariable in its environment.
const (
	roleVariable = "WEIR_ROLE"
	roleDaemon   = "daemon" // serves; file descriptor readyFD waits for its start
	roleKeeper   = "keeper" // keeps the rights of the start for a node that has given them up
	roleChecker  = "store"  // looks through the store of agreement in a data folder
	// roleSuccessor takes the place of a process that serves; file descriptor successorFD leads to that
	roleSuccessor = "successor"
)

// readyFD is where a daemon says that it serves, by closing after one byte.
const readyFD = 3

// startDaemon starts weir again with the same arguments, in a session of its
// own, and returns when it serves. Until then it writes to our stderr.
func startDaemon(args []string) error {
	cmd, err := self(roleDaemon)
	if err != nil {
		return err
	}
	cmd.Args = args
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	ready, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	cmd.ExtraFiles = []*os.File{theirs}
	if err := cmd.Start(); err != nil {
		return errors.Join(err, theirs.Close())
	}
	if err := theirs.Close(); err != nil {
		return err
	}
	if n, err := io.ReadFull(ready, make([]byte, 1)); n == 1 {
		return nil
	} else if waitErr := cmd.Wait(); waitErr != nil {
		return fmt.Errorf("daemon: %w", waitErr) // it has told why
	} else {
		return fmt.Errorf("daemon: %w", err)
	}
}

// self gives a command that runs this program in a role.
func self(role string) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), roleVariable+"="+role)
	return cmd, nil
}

// newKeeper gives the command of a keeper, which has the same arguments and
// environment. A daemon will leave the terminal, and so has its keeper no part in it.
func newKeeper(args, environment []string, daemon bool) (*exec.Cmd, error) {
	cmd, err := self(roleKeeper)
	if err != nil {
		return nil, err
	}
	cmd.Env = append(slices.Clone(environment), roleVariable+"="+roleKeeper)
	cmd.Args = append([]string{"weir: keeper"}, args[1:]...)
	if !daemon { // a log may be /dev/stdout
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	}
	return cmd, nil
}

// newChecker gives the command of a process that looks through a store, which
// may end by what it finds.
func newChecker(dir string) (*exec.Cmd, error) {
	cmd, err := self(roleChecker)
	if err == nil {
		cmd.Args = []string{"weir: store check", dir}
	}
	return cmd, err
}

// keep is the keeper's life.
func keep(o node.Options) int {
	// The init system may signal every process of the service; this one ends
	// when its node has ended.
	discard(syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGPIPE)
	conn, err := node.KeeperConn()
	if err == nil {
		err = node.Keep(o, conn)
	}
	if err != nil {
		fmt.Fprintf(o.Stderr, "weir: keeper: %s\n", err)
	}
	return exitCode(err)
}

// notifyVariable names the socket at which systemd waits for services with
// Type=notify; see sd_notify(3).
const notifyVariable = "NOTIFY_SOCKET"

// notify tells systemd something, such as that weir serves. Without a socket nobody waits.
func notify(socket, what string) error {
	if socket == "" {
		return nil
	}
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err == nil {
		_, err = c.Write([]byte(what))
		err = errors.Join(err, c.Close())
	}
	if err != nil {
		return fmt.Errorf("telling systemd %s: %w", what, err)
	}
	return nil
}

// detach leaves the terminal: a daemon that serves has no use for it. What the
// runtime writes to stderr when a goroutine panics is lost without a log file.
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
