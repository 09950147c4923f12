// Package pidfile writes, reads and removes pid files, and names the files that lie next to them.
package pidfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/fifo"
)

// maxFileSize limits how much of a pid file is read.
const maxFileSize = 32

// Write writes the pid file atomically, so a reader never sees it empty. A non-regular file (/dev/null, a symbolic
// link) or a file in an unwritable directory is written in place.
func Write(name string, pid int) error {
	text := []byte(strconv.Itoa(pid) + "\n")
	info, err := os.Lstat(name)
	if err == nil && !info.Mode().IsRegular() {
		return writeInPlace(name, text)
	}
	temp, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".*")
	if err != nil {
		return writeInPlace(name, text)
	}
	_, err = temp.Write(text)
	if err == nil {
		err = temp.Chmod(0o644)
	}
	closeErr := temp.Close()
	if err == nil {
		err = closeErr
	}
	if err == nil {
		err = os.Rename(temp.Name(), name)
	}
	if err != nil {
		_ = os.Remove(temp.Name()) // ignore this error: the write error is returned
		return fmt.Errorf("write() \"%s\" failed (%w)", name, errno.Of(err))
	}
	return nil
}

func writeInPlace(name string, text []byte) error {
	f, err := fifo.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return fmt.Errorf("open() \"%s\" failed (%w)", name, errno.Of(err))
	}
	_, err = f.Write(text)
	closeErr := f.Close()
	if err == nil {
		err = closeErr
	}
	if err != nil {
		return fmt.Errorf("write() \"%s\" failed (%w)", name, errno.Of(err))
	}
	return nil
}

// Read returns the PID in a pid file.
func Read(name string) (int, error) {
	f, err := fifo.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return 0, fmt.Errorf("open() \"%s\" failed (%w)", name, errno.Of(err))
	}
	defer f.Close()
	var text [maxFileSize]byte
	n, err := fifo.NewReader(f).Read(text[:])
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, fmt.Errorf("read() \"%s\" failed (%w)", name, errno.Of(err))
	}
	word := bytes.TrimRight(text[:n], "\r\n")
	pid, err := strconv.Atoi(string(word))
	if err != nil || pid <= 0 {
		return 0, fmt.Errorf(`invalid PID number "%s" in "%s"`, word, name)
	}
	return pid, nil
}

// Remove removes the pid file name unless it belongs to another process,
// which may have been started with the same configuration meanwhile.
func Remove(name string, pid int) error {
	owner, err := Read(name)
	if err != nil || owner != pid {
		return nil // the file is already gone, or belongs to another process
	}
	if err := os.Remove(name); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("unlink() \"%s\" failed (%w)", name, errno.Of(err))
	}
	return nil
}

// OldProcessPath returns the name of the old process's pid file, as in nginx.
func OldProcessPath(path string) string { return path + ".oldbin" }

// ControlSocketPath returns the control socket path used without a data directory: /run/weir.control.sock for
// /run/weir.pid.
func ControlSocketPath(pid string) string {
	return strings.TrimSuffix(pid, filepath.Ext(pid)) + ".control.sock"
}
