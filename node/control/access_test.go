package control

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/admin"
)

// newGuestListener returns a listener to which this process is neither root nor weir's user.
func newGuestListener(t *testing.T, log func(string)) *accessListener {
	dir, err := os.MkdirTemp("", "weir") // socket paths have a length limit
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket, err := listen(host.Host{}, SocketPath(dir))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	l := newAccessListener(socket, admin.RoleLocal, log)
	l.isOwner = func(int) bool { return false }
	return l
}

func dialListener(t *testing.T, l net.Listener) net.Conn {
	c, err := net.Dial("unix", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func acceptConn(t *testing.T, l *accessListener) *authenticatedConn {
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.(*authenticatedConn)
}

func TestUnauthorizedUserIsRejected(t *testing.T) {
	t.Parallel()
	var logged string
	var l *accessListener
	l = newGuestListener(t, func(text string) {
		logged = text
		l.isOwner = func(int) bool { return true }
	})
	rejected := dialListener(t, l)
	dialListener(t, l)
	if caller := acceptConn(t, l).caller(); caller.Role != admin.RoleLocal {
		t.Errorf("the owner is %+v", caller)
	}
	if !strings.Contains(logged, `rejected a connection from user "`+l.names.Lookup(os.Geteuid())+`"; only root`) {
		t.Errorf("logged %q", logged)
	}
	if _, err := rejected.Read(make([]byte, 1)); err == nil {
		t.Error("the rejected connection is still open")
	}
}

func TestChangeOfViewerGroupDisconnectsViewers(t *testing.T) {
	t.Parallel()
	l := newGuestListener(t, func(text string) { t.Error(text) })
	l.setViewerGroup(ViewerGroup{Name: "ours", GID: os.Getegid()})
	viewer := dialListener(t, l)
	if caller := acceptConn(t, l).caller(); caller.Role != admin.RoleViewer || caller.Rejection != nil {
		t.Errorf("a member is %+v", caller)
	}
	l.setViewerGroup(ViewerGroup{Name: "others", GID: 1<<31 - 2})
	if _, err := viewer.Read(make([]byte, 1)); err == nil {
		t.Error("the former viewer's connection is still open")
	}
	dialListener(t, l)
	if caller := acceptConn(t, l).caller(); caller.Role != "" || admin.CodeOf(caller.Rejection) != admin.Forbidden {
		t.Errorf("a former member is %+v", caller)
	}
}

func TestGuestsCannotLockOutOthersOrChooseTheirName(t *testing.T) {
	t.Parallel()
	l := newAccessListener(nil, admin.RoleLocal, nil)
	l.isOwner = func(uid int) bool { return uid == 0 }
	l.setViewerGroup(ViewerGroup{Name: "ops", GID: 50})
	admit := func(p peer) (*authenticatedConn, error) {
		c := &authenticatedConn{uid: p.uid}
		return c, l.admit(c, p)
	}
	for i := range maxGuestConns + 1 {
		_, strangerErr := admit(peer{uid: 2000 + i})
		_, memberErr := admit(peer{uid: 1000, groups: []uint32{50}})
		if isOver := i == maxGuestConns; (strangerErr != nil) != isOver || (memberErr != nil) != isOver {
			t.Fatalf("connection %d: %v, %v", i+1, strangerErr, memberErr)
		}
	}
	if c, err := admit(peer{uid: 1001, groups: []uint32{7, 50}, loginUID: 1000}); err != nil || c.uid != 1001 {
		t.Errorf("another member is user %d: %v", c.uid, err)
	}
	if c, err := admit(peer{uid: 0, loginUID: 1000}); err != nil || c.uid != 1000 {
		t.Errorf("root is user %d: %v", c.uid, err)
	}
}

// TestExitedPeerIsNotMistakenForAnotherProcess lets this process stand for one that has received the peer's PID.
func TestExitedPeerIsNotMistakenForAnotherProcess(t *testing.T) {
	t.Parallel()
	const variable = "WEIR_TEST_CONNECT_TO"
	if path := os.Getenv(variable); path != "" {
		_, _ = net.Dial("unix", path) // the parent fails without it
		return
	}
	l := newGuestListener(t, nil)
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"="+l.Addr().String())
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	dialListener(t, l)
	self, err := os.OpenRoot("/proc/self")
	if err != nil {
		t.Fatal(err)
	}
	defer self.Close()
	for _, want := range []bool{false, true} {
		c, err := l.Listener.(*net.UnixListener).AcceptUnix()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		file, err := c.File()
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		fd := int(file.Fd())
		pidfd, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEERPIDFD)
		if err == unix.ENOPROTOOPT {
			want = true // an older kernel compares only the user
		} else if err == nil {
			defer unix.Close(pidfd)
		}
		if got := isPeer(fd, self, &unix.Ucred{Uid: uint32(os.Geteuid())}); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
