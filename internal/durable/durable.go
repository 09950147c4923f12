// Package durable provides crash-safe file operations: after a power loss, a file has either its old or its new state.
// This requires syncing the directory as well as the file; otherwise a created or renamed file may lose its directory
// entry.
package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// IsDiskError reports whether err means that the disk is full, read-only or failing.
func IsDiskError(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO)
}

// CheckWritable tests that dir is writable by creating and removing a file. Querying the file system is not enough: one that has
// turned read-only may still be reported as writable.
func CheckWritable(dir string) error {
	f, err := os.CreateTemp(dir, "try.*.tmp")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// WriteFile atomically replaces the named file with one that has the given contents and mode. Readers see either the
// old or the new file in full. It returns once the new file is on disk. Errors come from package os.
func WriteFile(name string, text []byte, mode fs.FileMode) error {
	return WriteFileWithOwner(name, text, mode, -1, -1)
}

// WriteFileWithOwner is like WriteFile, but sets the file's owner and group before renaming it into place. An ID of -1 keeps
// that of the process.
func WriteFileWithOwner(name string, text []byte, mode fs.FileMode, uid, gid int) error {
	f, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".*")
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	err = errors.Join(err, f.Chmod(mode), f.Chown(uid, gid), f.Sync(), f.Close())
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if err := os.Rename(f.Name(), name); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return SyncDir(filepath.Dir(name))
}

// Rename renames a file or directory whose contents are already synced, and returns once the rename is on disk.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	fromDir := filepath.Dir(from)
	toDir := filepath.Dir(to)
	err := SyncDir(toDir)
	if fromDir != toDir {
		err = errors.Join(err, SyncDir(fromDir))
	}
	return err
}

// MkdirAll creates a directory and any missing parents with the given mode, and returns once they are on disk. It does
// nothing if the directory exists.
func MkdirAll(dir string, mode fs.FileMode) error {
	if info, err := os.Stat(dir); err == nil && info.IsDir() {
		return nil
	}
	if parent := filepath.Dir(dir); parent != dir {
		if err := MkdirAll(parent, mode); err != nil {
			return err
		}
	}
	if err := os.Mkdir(dir, mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() { // the path may already have existed, and not as a directory
		return errors.Join(err, &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR})
	}
	return SyncDir(filepath.Dir(dir))
}

// SyncDir flushes a directory's entries to disk. It is not an error if the file system does not support this, or if the
// directory is writable but not readable.
func SyncDir(dir string) error {
	f, err := os.Open(dir)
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
