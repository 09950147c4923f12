package control

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestSocketPermissionsAndStaleFile checks that only the owner can open the socket, that a stale socket is replaced,
// and that a live socket or another file is left alone.
func TestSocketPermissionsAndStaleFile(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "weir") // socket paths have a length limit
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := SocketPath(dir)
	live, err := listen(path)
	if err != nil {
		t.Fatal(err)
	}
	defer live.Close()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if _, err := listen(path); err == nil || !strings.Contains(err.Error(), "in use by another weir") {
		t.Errorf("listen on a live socket: got %v", err)
	}
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := listen(file); err == nil || !strings.Contains(err.Error(), "not a socket") {
		t.Errorf("listen on a regular file: got %v", err)
	}
	if _, err := listen(filepath.Join(dir, strings.Repeat("a", 120))); err == nil || !strings.Contains(err.Error(), "the limit is 107") {
		t.Errorf("long path: %v", err)
	}
	if _, err := listen(filepath.Join(dir, "none", "s")); err == nil || !strings.Contains(err.Error(), "2: No such file or directory") {
		t.Errorf("missing directory: %v", err)
	}
	stale := filepath.Join(dir, "stale")
	dead, err := net.ListenUnix("unix", &net.UnixAddr{Name: stale, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	dead.SetUnlinkOnClose(false)
	if err := dead.Close(); err != nil {
		t.Fatal(err)
	}
	l, err := listen(stale)
	if err != nil {
		t.Fatalf("listen on a stale socket: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

// TestUnauthorizedUserIsRejected checks that the listener identifies the connecting user, and rejects and logs one that
// is not allowed.
func TestUnauthorizedUserIsRejected(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	l, err := listen(path)
	if err != nil {
		t.Fatal(err)
	}
	rejected := make(chan string, 1)
	first := true
	d := &uidFilterListener{l, func(uid int) bool {
		defer func() { first = false }()
		return uid == os.Geteuid() && !first
	}, func(user string) { rejected <- user }}
	var conns [2]net.Conn
	for i := range conns {
		conns[i], err = net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := d.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if user := <-rejected; user != c.(*authenticatedConn).user || user != userName(os.Geteuid()) {
		t.Errorf("rejected user %q and accepted user %q, want the current user for both", user, c.(*authenticatedConn).user)
	}
	if _, err := conns[0].Read(make([]byte, 1)); err == nil {
		t.Error("the rejected connection is still open")
	}
	if err := errors.Join(c.Close(), d.Close(), conns[0].Close(), conns[1].Close()); err != nil {
		t.Error(err)
	}
}
