package host

import (
	"io/fs"
	"os"
	"path/filepath"
)

// DiskOp is a kind of file operation. The kinds differ in the faults that affect them.
type DiskOp int

// The kinds of file operations.
const (
	DiskRead   DiskOp = iota // opening for reading, listing, or reading
	DiskWrite                // creating, writing or syncing, which needs free space
	DiskChange               // opening for writing, renaming, truncating or removing, which needs none
)

// AccessDisk must precede an operation of a library that uses its files directly. The operation must fail with its error.
func (h Host) AccessDisk(op DiskOp, path string) error {
	if op == DiskWrite {
		return h.accessDisk(op, "write", path)
	}
	return h.accessDisk(op, "open", path)
}

// accessDisk returns the machine's error as package os would for the named system call.
func (h Host) accessDisk(op DiskOp, call, path string) error {
	if err := h.Machine().AccessDisk(op, path); err != nil {
		return &fs.PathError{Op: call, Path: path, Err: err}
	}
	return nil
}

// FreeSpace returns the available bytes on the file system of dir. Like statfs, it does not wait for the disk.
func (h Host) FreeSpace(dir string) (uint64, error) {
	return h.Machine().FreeSpace(dir)
}

// Open is like os.Open.
func (h Host) Open(name string) (*File, error) { return h.OpenFile(name, os.O_RDONLY, 0) }

// OpenFile is like os.OpenFile.
func (h Host) OpenFile(name string, flag int, mode fs.FileMode) (*File, error) {
	op := DiskRead
	switch {
	case flag&os.O_CREATE != 0:
		op = DiskWrite
	case flag&(os.O_WRONLY|os.O_RDWR) != 0:
		op = DiskChange
	}
	if err := h.accessDisk(op, "open", name); err != nil {
		return nil, err
	}
	return h.wrapFile(os.OpenFile(name, flag, mode))
}

// CreateTemp is like os.CreateTemp.
func (h Host) CreateTemp(dir, pattern string) (*File, error) {
	if err := h.accessDisk(DiskWrite, "open", filepath.Join(dir, pattern)); err != nil {
		return nil, err
	}
	return h.wrapFile(os.CreateTemp(dir, pattern))
}

// ReadFile is like os.ReadFile.
func (h Host) ReadFile(name string) ([]byte, error) {
	if err := h.accessDisk(DiskRead, "open", name); err != nil {
		return nil, err
	}
	return os.ReadFile(name)
}

// ReadDir is like os.ReadDir.
func (h Host) ReadDir(name string) ([]fs.DirEntry, error) {
	if err := h.accessDisk(DiskRead, "open", name); err != nil {
		return nil, err
	}
	return os.ReadDir(name)
}

// Stat is like os.Stat.
func (h Host) Stat(name string) (fs.FileInfo, error) {
	if err := h.accessDisk(DiskRead, "stat", name); err != nil {
		return nil, err
	}
	return os.Stat(name)
}

// Lstat is like os.Lstat.
func (h Host) Lstat(name string) (fs.FileInfo, error) {
	if err := h.accessDisk(DiskRead, "lstat", name); err != nil {
		return nil, err
	}
	return os.Lstat(name)
}

// WriteFile is like os.WriteFile.
func (h Host) WriteFile(name string, data []byte, mode fs.FileMode) error {
	if err := h.accessDisk(DiskWrite, "open", name); err != nil {
		return err
	}
	return os.WriteFile(name, data, mode)
}

// Mkdir is like os.Mkdir.
func (h Host) Mkdir(name string, mode fs.FileMode) error {
	if err := h.accessDisk(DiskWrite, "mkdir", name); err != nil {
		return err
	}
	return os.Mkdir(name, mode)
}

// Rename is like os.Rename.
func (h Host) Rename(name, newName string) error {
	if err := h.accessDisk(DiskChange, "rename", name); err != nil {
		return err
	}
	return os.Rename(name, newName)
}

// Remove is like os.Remove.
func (h Host) Remove(name string) error {
	if err := h.accessDisk(DiskChange, "remove", name); err != nil {
		return err
	}
	return os.Remove(name)
}

// RemoveAll is like os.RemoveAll.
func (h Host) RemoveAll(name string) error {
	if err := h.accessDisk(DiskChange, "remove", name); err != nil {
		return err
	}
	return os.RemoveAll(name)
}
