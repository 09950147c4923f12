package listen

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// transferSockets passes one set's sockets to another, as an upgrade does.
func transferSockets(t *testing.T, from, to *SocketSet) {
	t.Helper()
	own, borrowed, err := from.ExportFDs()
	if err != nil {
		t.Fatal(err)
	}
	for i, list := range [][]*os.File{own, borrowed} {
		if err := to.ImportFDs(duplicates(t, list), i == 1); err != nil {
			t.Fatal(err)
		}
	}
}

// duplicates returns unowned duplicates of the files' descriptors and closes the files.
func duplicates(t *testing.T, files []*os.File) (fds []int) {
	t.Helper()
	for _, f := range files {
		if err := withSocketFD(f, func(own int) error {
			fd, err := syscall.Dup(own)
			fds = append(fds, fd)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	return fds
}

func TestExportImport(t *testing.T) {
	t.Parallel()
	old := echoName(t)
	newSet := echoName(t)
	kept := AddressSpec{Addr: freePort(t)}
	dropped := AddressSpec{Addr: freePort(t)}
	path := AddressSpec{UnixPath: filepath.Join(t.TempDir(), "s")}
	apply(t, old, kept, dropped, path)
	if err := old.PauseAccepting(); err != nil {
		t.Fatal(err)
	}
	queued, err := net.Dial("tcp", kept.Name()) // before any process accepts
	if err != nil {
		t.Fatal(err)
	}
	defer queued.Close()
	transferSockets(t, old, newSet)

	c, err := newSet.Open([]AddressSpec{kept, path})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Abort(); err != nil { // unclaims them
		t.Fatal(err)
	}
	apply(t, newSet, kept, path)
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	queued.SetDeadline(time.Now().Add(30 * time.Second))
	if b, err := io.ReadAll(queued); err != nil || string(b) != kept.Name() {
		t.Errorf("the queued connection got %q, %v", b, err)
	}
	wantAnswer(t, "tcp", kept.Name(), kept.Name())
	wantAnswer(t, "unix", path.UnixPath, path.Name())
	wantRefused(t, dropped.Name())
}

func TestReclaim(t *testing.T) {
	t.Parallel()
	s := echoName(t)
	path := AddressSpec{UnixPath: filepath.Join(t.TempDir(), "s")}
	apply(t, s, path)
	files, _, err := s.ExportFDs()
	if err != nil {
		t.Fatal(err)
	}
	files[0].Close()
	s.TakeOwnershipOfSocketFiles()
	apply(t, s)
	if _, err := os.Stat(path.UnixPath); !os.IsNotExist(err) {
		t.Errorf("the file of a reclaimed socket is left: %v", err)
	}
}

func TestInheritedKeepAlive(t *testing.T) {
	t.Parallel()
	old := echoName(t)
	spec := AddressSpec{Addr: freePort(t)}
	apply(t, old, spec)
	if err := old.PauseAccepting(); err != nil {
		t.Fatal(err)
	}
	accepted := make(chan net.Conn, 1)
	newSet := New(Config{OnAccept: func(c net.Conn, _ *Socket) { accepted <- c }, ReportError: func(err error) { t.Error(err) }})
	defer newSet.Close()
	transferSockets(t, old, newSet)
	apply(t, newSet, spec)
	client, err := net.Dial("tcp", spec.Name())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	c := <-accepted
	defer c.Close()
	if on := sockoptOf(t, c, syscall.SOL_SOCKET, syscall.SO_KEEPALIVE); on != 0 {
		t.Error("a connection of an inherited socket has keepalive on")
	}
}

func TestImportRefuses(t *testing.T) {
	t.Parallel()
	file, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	fd, err := syscall.Dup(int(file.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	if err := New(Config{}).ImportFDs([]int{fd}, false); err == nil {
		t.Error("ImportFDs succeeded, want an error")
	}
}

// TestTakeover checks that the new set does not accept, even on Early sockets, until StartListening, and does not
// remove socket files until ResumeAccepting.
func TestTakeover(t *testing.T) {
	t.Parallel()
	old := echoName(t)
	newSet := New(Config{
		OnAccept: func(c net.Conn, _ *Socket) { io.WriteString(c, "new"); c.Close() }, ReportError: func(err error) { t.Error(err) },
	})
	defer newSet.Close()
	path := AddressSpec{UnixPath: filepath.Join(t.TempDir(), "s"), ExemptFromListenDelay: true}
	apply(t, old, path)
	transferSockets(t, old, newSet)
	newSet.BeginTakeoverFromOldProcess()
	apply(t, newSet, path)
	for range 10 {
		wantAnswer(t, "unix", path.UnixPath, path.Name())
	}
	if err := old.PauseAccepting(); err != nil {
		t.Fatal(err)
	}
	if err := newSet.StartListening(); err != nil {
		t.Fatal(err)
	}
	wantAnswer(t, "unix", path.UnixPath, "new")

	if err := newSet.PauseAccepting(); err != nil { // the new process fails and the old one continues
		t.Fatal(err)
	}
	old.ResumeAccepting()
	wantAnswer(t, "unix", path.UnixPath, path.Name())
	if err := old.PauseAccepting(); err != nil {
		t.Fatal(err)
	}
	newSet.ResumeAccepting()
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	wantAnswer(t, "unix", path.UnixPath, "new")
	newSet.TakeOwnershipOfSocketFiles()
	apply(t, newSet)
	if _, err := os.Stat(path.UnixPath); !os.IsNotExist(err) {
		t.Errorf("the file is left: %v", err)
	}
}

// TestActivatedSocketFileIsKept checks that the file of a Unix socket from socket activation is not removed, since the
// supervisor still owns it.
func TestActivatedSocketFileIsKept(t *testing.T) {
	t.Parallel()
	path := AddressSpec{UnixPath: filepath.Join(t.TempDir(), "s")}
	supervisor, err := Bind(&path)
	if err != nil {
		t.Fatal(err)
	}
	defer supervisor.Close()
	copied, err := supervisor.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var fds []int
	if err := copied.Control(func(fd uintptr) {
		own, _ := syscall.Dup(int(fd))
		fds = append(fds, own)
	}); err != nil {
		t.Fatal(err)
	}
	s := echoName(t)
	if err := s.ImportFDs(fds, true); err != nil {
		t.Fatal(err)
	}
	apply(t, s, path)
	wantAnswer(t, "unix", path.UnixPath, path.Name())
	if err := s.Drain(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path.UnixPath); err != nil {
		t.Error(err)
	}
}

// importActivated gives s a socket that a supervisor keeps open.
func importActivated(t *testing.T, s *SocketSet) (*net.TCPListener, AddressSpec) {
	t.Helper()
	supervisor, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { supervisor.Close() })
	borrowed, err := supervisor.File()
	if err != nil {
		t.Fatal(err)
	}
	defer borrowed.Close()
	fd, err := syscall.Dup(int(borrowed.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.ImportFDs([]int{fd}, true); err != nil {
		t.Fatal(err)
	}
	return supervisor, AddressSpec{Addr: netip.MustParseAddrPort(supervisor.Addr().String())}
}

// TestActivatedQueueIsKept checks that clients queued on a supervisor's socket are left for the next process and do not
// delay shutdown.
func TestActivatedQueueIsKept(t *testing.T) {
	t.Parallel()
	s := echoName(t)
	supervisor, spec := importActivated(t, s)
	apply(t, s, spec)
	wantAnswer(t, "tcp", spec.Name(), spec.Name())
	if err := s.PauseAccepting(); err != nil {
		t.Fatal(err)
	}
	client, err := net.Dial("tcp", spec.Name())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := s.Drain(); err != nil {
		t.Fatal(err)
	}
	if err := supervisor.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	next, err := supervisor.Accept()
	if err != nil {
		t.Fatal(err)
	}
	next.Close()
}

// TestDrainIgnoresActivatedSocket checks that continued traffic on a supervisor's socket does not delay draining the
// others.
func TestDrainIgnoresActivatedSocket(t *testing.T) {
	testtier.Timed(t)
	s := echoName(t)
	_, borrowed := importActivated(t, s)
	apply(t, s, borrowed, AddressSpec{Addr: freePort(t)})
	wantAnswer(t, "tcp", borrowed.Name(), borrowed.Name())
	coming, end := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	clients.Go(func() {
		for coming.Err() == nil {
			if c, err := (&net.Dialer{Timeout: 10 * time.Millisecond}).DialContext(coming, "tcp", borrowed.Name()); err == nil {
				c.Close()
			}
		}
	})
	begin := time.Now()
	err := s.Drain()
	took := time.Since(begin)
	end()
	clients.Wait()
	if err != nil || took > maxHandshakeWait*3/4 {
		t.Errorf("it took %v: %v", took, err)
	}
}
