package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/weir-lb/weir/internal/errno"
)

// ownedFile is a socket or pid file that this process created and must remove, unless another process has replaced it.
type ownedFile struct {
	path string // empty if there is none
	info fs.FileInfo
}

// statOwnedFile records the identity of the file at path.
func statOwnedFile(path string) (ownedFile, error) {
	info, err := os.Lstat(path)
	return ownedFile{path, info}, err
}

// isUnchanged reports whether the path still refers to the same file. A replacement may reuse the inode number, so the
// modification time is compared too.
func (f ownedFile) isUnchanged() bool {
	info, err := os.Lstat(f.path)
	return err == nil && f.path != "" && os.SameFile(info, f.info) && info.ModTime().Equal(f.info.ModTime())
}

func (f ownedFile) remove() error {
	if !f.isUnchanged() {
		return nil
	}
	if err := os.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("unlink() \"%s\" failed (%w)", f.path, errno.Of(err))
	}
	return nil
}

func (f *ownedFile) rename(path string) error {
	if !f.isUnchanged() || path == f.path {
		return nil
	}
	if err := os.Rename(f.path, path); err != nil {
		return fmt.Errorf("rename() \"%s\" to \"%s\" failed (%w)", f.path, path, errno.Of(err))
	}
	f.path = path
	return nil
}
