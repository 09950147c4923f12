package privsep

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"

	"github.com/weir-lb/weir/internal/errno"
)

// CreatedFile is a socket or pid file that this process created and must remove, unless another process has replaced it.
type CreatedFile struct {
	path string // empty if there is no file
	info fs.FileInfo
}

// statCreatedFile records the identity of the file at path.
func statCreatedFile(path string) (CreatedFile, error) {
	info, err := os.Lstat(path)
	return CreatedFile{path, info}, err
}

// isUnchanged reports whether the path still refers to the same file. A replacement may reuse the inode number, so the
// modification time is compared too.
func (f CreatedFile) isUnchanged() bool {
	info, err := os.Lstat(f.path)
	return err == nil && f.path != "" && os.SameFile(info, f.info) && info.ModTime().Equal(f.info.ModTime())
}

// Remove removes the file, unless it has been replaced.
func (f CreatedFile) Remove() error {
	if !f.isUnchanged() {
		return nil
	}
	if err := os.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("unlink() \"%s\" failed (%w)", f.path, errno.Of(err))
	}
	return nil
}

// Rename moves the file, unless it has been replaced.
func (f *CreatedFile) Rename(path string) error {
	if !f.isUnchanged() || path == f.path {
		return nil
	}
	if err := os.Rename(f.path, path); err != nil {
		return fmt.Errorf("rename() \"%s\" to \"%s\" failed (%w)", f.path, path, errno.Of(err))
	}
	f.path = path
	return nil
}

// replaceControlSocket creates a control socket, replacing any existing one. As with the pid file, the most recently
// started process takes over the path.
func replaceControlSocket(path string) (*net.UnixListener, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == os.ModeSocket {
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("unlink() %q failed (%w)", path, errno.Of(err))
		}
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("bind() to unix:%s failed (%w)", path, errno.Of(err))
	}
	l.SetUnlinkOnClose(false) // by the time the listener closes, another weir may have replaced the socket
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("chmod() %q failed (%w)", path, errno.Of(err)), l.Close())
	}
	return l, nil
}
