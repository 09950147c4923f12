// Package durable provides crash-safe file operations: after a power loss, a file has either its old or its new state.
// This requires syncing the directory as well as the file; otherwise a created or renamed file may lose its directory
// entry.
//
// A disk can also be full, or hang for minutes. Choose by what the caller needs:
//
//   - [File] keeps a small value. It saves in the background, retries, and reports a lasting failure.
//   - [Journal] keeps records that are too many to rewrite for each change. It blocks for as long as the disk does.
//   - [Run], or [Start] and [Wait], bound the wait for anything that blocks.
package durable

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/weir-lb/weir/internal/host"
)

// IsDiskError reports whether err means that the disk is full, read-only or failing.
func IsDiskError(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO)
}

// Cause returns the text of err without the name of a temporary file, which changes with each attempt.
func Cause(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	return err.Error()
}

// CheckWritable tests that dir is writable by creating and removing a file. Querying the file system is not enough: one that has
// turned read-only may still be reported as writable.
func CheckWritable(h host.Host, dir string) error {
	f, err := h.CreateTemp(dir, "try.*.tmp")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), h.Remove(f.Name()))
}

// WriteFile atomically replaces the named file with one that has the given contents and mode. Readers see either the
// old or the new file in full. It returns once the new file is on disk. Errors come from package os.
func WriteFile(h host.Host, name string, text []byte, mode fs.FileMode) error {
	return WriteFileWithOwner(h, name, text, mode, processOwner())
}

// Owner is the user and group ID of a file. An ID of -1 keeps that of the process.
type Owner struct{ UID, GID int }

func processOwner() Owner { return Owner{UID: -1, GID: -1} }

// WriteFileWithOwner is like WriteFile, but sets the file's owner and group before renaming it into place.
func WriteFileWithOwner(h host.Host, name string, text []byte, mode fs.FileMode, owner Owner) error {
	temp, err := writeTemp(h, name, text, mode, owner)
	if err != nil {
		return err
	}
	return commitTemp(h, temp, name)
}

// tempPrefix returns how the names of the temporary files for the named file begin.
func tempPrefix(name string) string { return "." + filepath.Base(name) + "." }

// writeTemp writes and syncs a temporary file beside the named one, and returns its path.
func writeTemp(h host.Host, name string, text []byte, mode fs.FileMode, owner Owner) (string, error) {
	f, err := h.CreateTemp(filepath.Dir(name), tempPrefix(name)+"*")
	if err != nil {
		return "", err
	}
	_, err = f.Write(text)
	err = errors.Join(err, f.Chmod(mode), f.Chown(owner.UID, owner.GID), f.Sync(), f.Close())
	if err != nil {
		return "", errors.Join(err, h.Remove(f.Name()))
	}
	return f.Name(), nil
}

// commitTemp renames a file from writeTemp into place.
func commitTemp(h host.Host, temp, name string) error {
	if err := h.Rename(temp, name); err != nil {
		return errors.Join(err, h.Remove(temp))
	}
	return SyncDir(h, filepath.Dir(name))
}

// Rename renames a file or directory whose contents are already synced, and returns once the rename is on disk.
func Rename(h host.Host, from, to string) error {
	if err := h.Rename(from, to); err != nil {
		return err
	}
	fromDir := filepath.Dir(from)
	toDir := filepath.Dir(to)
	err := SyncDir(h, toDir)
	if fromDir != toDir {
		err = errors.Join(err, SyncDir(h, fromDir))
	}
	return err
}

// MkdirAll creates a directory and any missing parents with the given mode, and returns once they are on disk. It does
// nothing if the directory exists.
func MkdirAll(h host.Host, dir string, mode fs.FileMode) error {
	if info, err := h.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	if parent := filepath.Dir(dir); parent != dir {
		if err := MkdirAll(h, parent, mode); err != nil {
			return err
		}
	}
	if err := h.Mkdir(dir, mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if info, err := h.Stat(dir); err != nil || !info.IsDir() { // the path may already have existed, and not as a directory
		return errors.Join(err, &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR})
	}
	return SyncDir(h, filepath.Dir(dir))
}

// SyncDir flushes a directory's entries to disk. It is not an error if the file system does not support this, or if the
// directory is writable but not readable.
func SyncDir(h host.Host, dir string) error {
	f, err := h.Open(dir)
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	if err != nil {
		return err
	}
	err = f.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENOTSUP) {
		err = nil
	}
	return errors.Join(err, f.Close())
}
