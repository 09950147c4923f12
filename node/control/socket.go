package control

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weir-lb/weir/internal/errno"
)

// SocketName is the name of the socket in the data directory.
const SocketName = "control.sock"

// maxSocketPathLen is the kernel's limit on the length of a unix socket path.
const maxSocketPathLen = 107

// SocketPath returns the path of the control socket in a data directory.
func SocketPath(data string) string { return filepath.Join(data, SocketName) }

// listen creates the socket with mode 0600. It replaces a stale socket left by a dead process, but not one that is in
// use.
func listen(path string) (*net.UnixListener, error) {
	if len(path) > maxSocketPathLen {
		return nil, fmt.Errorf("control socket path %q is too long: %d bytes, the limit is %d", path, len(path), maxSocketPathLen)
	}
	addr := &net.UnixAddr{Name: path, Net: "unix"}
	l, err := net.ListenUnix("unix", addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		if err := unlinkStale(addr); err != nil {
			return nil, err
		}
		l, err = net.ListenUnix("unix", addr)
	}
	if err != nil {
		return nil, fmt.Errorf("bind() to unix:%s failed (%w)", path, errno.Of(err))
	}
	// Other users may connect before the chmod, but accessListener rejects them.
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("chmod() %q failed (%w)", path, errno.Of(err)), l.Close())
	}
	return l, nil
}

// unlinkStale removes a socket that no process listens on.
func unlinkStale(addr *net.UnixAddr) error {
	if info, err := os.Lstat(addr.Name); err == nil && info.Mode().Type() != os.ModeSocket {
		return fmt.Errorf("cannot create control socket %q: a file that is not a socket exists at this path", addr.Name)
	}
	c, err := net.DialUnix("unix", nil, addr)
	if !errors.Is(err, syscall.ECONNREFUSED) {
		if err == nil {
			err = c.Close()
		}
		return errors.Join(fmt.Errorf("control socket %q is in use by another weir process", addr.Name), err)
	}
	if err := os.Remove(addr.Name); err != nil {
		return fmt.Errorf("unlink() %q failed (%w)", addr.Name, errno.Of(err))
	}
	return nil
}
