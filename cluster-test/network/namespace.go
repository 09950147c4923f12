package network

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/testing/program"
)

// namespace is an anonymous network namespace. It exists while its file is open or a process or socket is in it.
type namespace struct {
	t    testing.TB
	file *os.File
	mu   sync.Mutex // guards file against Close; clients may still be dialing when the test ends
}

func newNamespace(t testing.TB) *namespace {
	t.Helper()
	s := &namespace{t: t}
	var unshareErr, err error
	onDisposableThread(func() {
		unshareErr = unix.Unshare(unix.CLONE_NEWNET)
		if unshareErr == nil {
			s.file, err = os.Open("/proc/thread-self/ns/net")
		}
	})
	program.SkipIfDenied(t, "create network namespaces", unshareErr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.file.Close()
	})
	return s
}

// onDisposableThread runs do on a dedicated OS thread that exits afterwards, so changes to the thread affect no other
// goroutine.
func onDisposableThread(do func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked
		do()
	}()
	<-done
}

// run calls do on a thread in the namespace, so the sockets it creates belong to the namespace.
func (s *namespace) run(do func() error) (err error) {
	onDisposableThread(func() {
		err = s.enter()
		if err == nil {
			err = do()
		}
	})
	return err
}

func (s *namespace) enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return unix.Setns(int(s.file.Fd()), unix.CLONE_NEWNET)
}

// path returns a path by which other programs can open the namespace.
func (s *namespace) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), s.file.Fd()) }

// command returns a command that runs program in the namespace. It uses nsenter because a child with Pdeathsig would be
// killed when the disposable thread that started it exits.
func (s *namespace) command(program string, args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--net=" + s.path(), "--", program}, args...)...)
}

// runWithStdin runs a program in the namespace with text as its input.
func (s *namespace) runWithStdin(text, program string, args ...string) {
	s.t.Helper()
	cmd := s.command(program, args...)
	cmd.Stdin = strings.NewReader(text)
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v: %s\nIt read: %s", program, err, out, text)
	}
}

// ip runs a batch of ip(8) commands in the namespace.
func (s *namespace) ip(commands ...string) {
	s.t.Helper()
	s.runWithStdin(strings.Join(commands, "\n")+"\n", "ip", "-batch", "-")
}
