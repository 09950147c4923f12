package control

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/host"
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
	live, err := listen(host.Host{}, path)
	if err != nil {
		t.Fatal(err)
	}
	defer live.Close()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if _, err := listen(host.Host{}, path); err == nil || !strings.Contains(err.Error(), "in use by another weir") {
		t.Errorf("listen on a live socket: got %v", err)
	}
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := listen(host.Host{}, file); err == nil || !strings.Contains(err.Error(), "not a socket") {
		t.Errorf("listen on a regular file: got %v", err)
	}
	if _, err := listen(host.Host{}, filepath.Join(dir, strings.Repeat("a", 120))); err == nil || !strings.Contains(err.Error(), "the limit is 107") {
		t.Errorf("long path: %v", err)
	}
	if _, err := listen(host.Host{}, filepath.Join(dir, "none", "s")); err == nil || !strings.Contains(err.Error(), "2: No such file or directory") {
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
	l, err := listen(host.Host{}, stale)
	if err != nil {
		t.Fatalf("listen on a stale socket: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
