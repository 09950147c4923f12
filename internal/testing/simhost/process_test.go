package simhost

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/host"
)

// faultableCalls returns a call of the server for each kind but packets.
func (f *fixture) faultableCalls() map[Calls]func() error {
	p := f.server
	p.machine.InstallHook("/hook", func(context.Context, []string) (string, error) { return "", nil })
	return map[Calls]func() error{
		Listen:     func() error { return errorOf(p.Listen("tcp", ":0")) },
		RunHook:    func() error { return errorOf(p.RunHook(f.Context(), hook.Command{Path: "/hook", Timeout: time.Hour})) },
		DiskRead:   func() error { return p.AccessDisk(host.DiskRead, "/data/file") },
		DiskWrite:  func() error { return p.AccessDisk(host.DiskWrite, "/data/file") },
		DiskChange: func() error { return p.AccessDisk(host.DiskChange, "/data/file") },
	}
}

func TestCallsFailHangOrAreSlow(t *testing.T) {
	simulate(t, func(f *fixture) {
		m := f.server.machine
		for kind, call := range f.faultableCalls() {
			f.Logf("kind %b", kind)
			repairOthers := m.Inject(Fault{Calls: ^kind, Err: syscall.EINVAL})
			repair := m.Inject(Fault{Calls: kind, Err: syscall.EPERM})
			f.expect(syscall.EPERM, 0, call)
			repair()
			repair = m.Inject(Fault{Calls: kind, Delay: time.Second})
			f.expect(nil, time.Second, call)
			repair()
			time.AfterFunc(time.Minute, m.Inject(Fault{Calls: kind, Hang: true}))
			f.expect(nil, time.Minute, call)
			repairOthers()
		}
	})
}

func TestFullDiskFailsOnlyWritesInItsDirectory(t *testing.T) {
	simulate(t, func(f *fixture) {
		Disk{Machine: f.server.machine, Dir: "/data"}.Fill()
		calls := f.faultableCalls()
		f.expect(syscall.ENOSPC, 0, calls[DiskWrite])
		f.expect(nil, 0, calls[DiskChange])
		f.must(f.server.AccessDisk(host.DiskWrite, "/log/file"))
		if free, err := f.server.FreeSpace("/data"); free != 0 || err != nil {
			f.Errorf("FreeSpace = %d, %v", free, err)
		}
	})
}

func TestHookHasOutputAndTimeout(t *testing.T) {
	simulate(t, func(f *fixture) {
		command := hook.Command{Path: "/echo", Args: []string{"a", "b"}, Timeout: time.Second}
		f.expect(os.ErrNotExist, 0, func() error { return errorOf(f.server.RunHook(f.Context(), command)) })
		f.server.machine.InstallHook("/echo", func(_ context.Context, args []string) (string, error) { return strings.Join(args, " "), nil })
		if output, err := f.server.RunHook(f.Context(), command); output != "a b" || err != nil {
			f.Errorf("got %q, %v", output, err)
		}
		f.server.machine.Inject(Fault{Calls: RunHook, Hang: true})
		if _, err := f.server.RunHook(f.Context(), command); err == nil || err.Error() != "killed after 1s" {
			f.Errorf("a hook that hangs: %v", err)
		}
	})
}

func TestKillClosesSockets(t *testing.T) {
	simulate(t, func(f *fixture) {
		client, server := f.connect(net.Dialer{})
		l := f.listen("tcp", ":80")
		time.AfterFunc(time.Second, f.server.Kill)
		f.expect(net.ErrClosed, time.Second, func() error { return errorOf(l.Accept()) })
		f.expect(net.ErrClosed, 0, f.reading(server, ""))
		f.expect(io.EOF, 0, f.reading(client, ""))
		f.expect(syscall.ECONNREFUSED, 0, f.dialing(f.client, 80))
		f.must(errorOf(f.server.machine.NewProcess().Listen("tcp", ":80")))
	})
}

func TestKillEndsHungCalls(t *testing.T) {
	simulate(t, func(f *fixture) {
		calls := f.faultableCalls()
		calls[Send] = func() error {
			return errorOf(f.server.Host().Dial(f.Context(), "tcp", f.client.machine.Addr.String()+":80"))
		}
		time.AfterFunc(time.Minute, f.server.Kill)
		var callers sync.WaitGroup
		for kind, call := range calls {
			repair := f.server.machine.Inject(Fault{Calls: kind, Hang: true})
			callers.Go(func() {
				f.expect(errKilled, time.Minute, call)
				repair()
				f.expect(errKilled, 0, call)
			})
		}
		callers.Wait()
	})
}

func TestSocketFileOutlivesKilledProcess(t *testing.T) {
	simulate(t, func(f *fixture) {
		path := filepath.Join(f.TempDir(), "socket")
		other := f.server.machine.NewProcess().Host()
		dial := func() error { return errorOf(other.Dial(f.Context(), "unix", path)) }
		f.must(f.listen("unix", path).Close())
		f.expect(os.ErrNotExist, 0, dial)
		l := f.listen("unix", path)
		f.expect(nil, 0, dial)
		f.server.Kill()
		f.expect(net.ErrClosed, 0, l.Close)
		f.expect(syscall.ECONNREFUSED, 0, dial)
		f.expect(syscall.EADDRINUSE, 0, func() error { return errorOf(other.Listen("unix", path)) })
	})
}

// On ext4, the new file gets the inode of the removed one.
func TestReplacedSocketFileSurvivesFormerOwner(t *testing.T) {
	simulate(t, func(f *fixture) {
		path := filepath.Join(f.TempDir(), "socket")
		f.listen("unix", path)
		f.must(os.Remove(path))
		next := f.server.machine.NewProcess().Host()
		f.must(errorOf(next.Listen("unix", path)))
		f.server.Kill()
		f.must(errorOf(next.Dial(f.Context(), "unix", path)))
	})
}
