package privsep

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/fifo"
)

// logFileMode is the mode of a log file, before the umask.
const logFileMode = 0o644

// maxSymlinks limits the symbolic links in a path, as Linux does.
const maxSymlinks = 40

// findWorkerWritableParent checks whether the worker user could make path refer to another file. It returns the first
// directory in which that user can replace the next component, and the rest of the path. Both are empty if there is
// none.
func (a *WorkerAccount) findWorkerWritableParent(path string) (dir, rest string, err error) {
	return findReplaceableComponent(path, a.canReplaceDirEntry)
}

// findReplaceableComponent walks path, following symbolic links, until replaceable returns true for a directory and its
// next path component. It returns that directory and the rest of the path, or two empty strings.
func findReplaceableComponent(path string, replaceable func(dir string, entry fs.FileInfo) bool) (dir, rest string, err error) {
	if !filepath.IsAbs(path) {
		dir, err := syscall.Getwd()
		if err != nil {
			return "", "", err
		}
		path = dir + "/" + path // not filepath.Join, which would resolve ".." before links
	}
	parent := "/"
	names := splitPath(path)
	for links := 0; len(names) > 0; {
		if names[0] == ".." {
			parent = filepath.Dir(parent)
			names = names[1:]
			continue
		}
		next := filepath.Join(parent, names[0])
		entry, err := os.Lstat(next)
		if replaceable(parent, entry) {
			return parent, filepath.Join(names...), nil
		}
		if err != nil {
			return "", "", nil // ignore the error here; the caller gets it when opening the path
		}
		names = names[1:]
		if entry.Mode().Type() != fs.ModeSymlink {
			parent = next
			continue
		}
		target, err := os.Readlink(next)
		links++
		if err != nil || links > maxSymlinks {
			return "", "", errors.Join(err, syscall.ELOOP)
		}
		if filepath.IsAbs(target) {
			parent = "/"
		}
		names = append(splitPath(target), names...)
	}
	return "", "", nil
}

// splitPath splits a path into components. It keeps "..", which may follow a symbolic link.
func splitPath(path string) []string {
	return slices.DeleteFunc(strings.Split(path, "/"), func(s string) bool { return s == "" || s == "." })
}

// canReplaceDirEntry reports whether the worker user can replace an entry of a directory. entry is nil if it does not
// exist.
func (a *WorkerAccount) canReplaceDirEntry(dir string, entry fs.FileInfo) bool {
	info, err := os.Lstat(dir)
	if err != nil {
		return false
	}
	if ownerOf(info) == a.uid {
		return true
	}
	writable := a.hasPermission(info, unix.W_OK)
	if !writable && info.Mode().Perm()&0o020 != 0 { // check for a POSIX ACL, which can grant write access only if the group write bit (its mask) is set
		size, err := syscall.Getxattr(dir, "system.posix_acl_access", nil)
		writable = err == nil && size > 0
	}
	return writable && (info.Mode()&fs.ModeSticky == 0 || entry == nil || ownerOf(entry) != 0)
}

// canModify reports whether the worker user can write or replace a file.
func (a *WorkerAccount) canModify(path string) bool {
	dir, _, err := a.findWorkerWritableParent(path)
	info, statErr := os.Stat(path)
	return (err == nil && dir != "") || (statErr == nil && (ownerOf(info) == a.uid || a.hasPermission(info, unix.W_OK)))
}

func ownerOf(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return -1
}

// hasPermission reports whether the file's mode grants the worker user the rwx bits in need.
func (a *WorkerAccount) hasPermission(info fs.FileInfo, need fs.FileMode) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || a.uid == 0 {
		return true
	}
	mode := info.Mode().Perm()
	switch {
	case int(stat.Uid) == a.uid:
		mode >>= 6
	case slices.Contains(a.groups, int(stat.Gid)):
		mode >>= 3
	}
	return mode&need == need
}

// safeOpen opens a file with root privileges on behalf of the worker user. Below a directory that this user can write,
// it rejects anything that could be another user's file: symbolic links out of the directory, hard links and devices.
func (a *WorkerAccount) safeOpen(path string, flag int) (*os.File, error) {
	dir, rest, err := a.findWorkerWritableParent(path)
	if err != nil {
		return nil, err
	}
	if dir == "" {
		return fifo.OpenFile(path, flag, logFileMode)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, err := root.OpenFile(rest, flag|syscall.O_NONBLOCK, logFileMode) // do not block on a FIFO
	if err == nil && !isRegularWithOneHardLink(f) {
		err = errors.Join(a.errUnsafePath(path, dir), f.Close())
	}
	if err == nil {
		return f, nil
	}
	if _, known := errors.AsType[syscall.Errno](err); !known { // an error without an errno means that the path escapes the directory
		err = a.errUnsafePath(path, dir)
	}
	return nil, err
}

// errUnsafePath returns the error for a path that the worker user could redirect to another file, because that user can
// write dir.
func (a *WorkerAccount) errUnsafePath(path, dir string) error {
	return &errnoWithMessage{syscall.EACCES, fmt.Sprintf("refusing to open %q as root: user %q can write to %q and could link it to another user's file; "+
		"give the file to that user, or move it to a directory that only root can write", path, a.name, dir)}
}

// isRegularWithOneHardLink reports whether f is a regular file with one hard link.
func isRegularWithOneHardLink(f *os.File) bool {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 1
}

// ensureWorkerOwnedDir creates a directory if needed and makes the worker user the owner of it and its contents.
func (a *WorkerAccount) ensureWorkerOwnedDir(path string) error {
	dir, rest, err := a.findWorkerWritableParent(path)
	if err != nil {
		return err
	}
	if dir != "" {
		return a.removeOtherUsersEmptyDir(dir, rest)
	}
	if err := MakePrivateDir(path); err != nil {
		return err
	}
	if a.ownsDirAndSubdirs(path) {
		return nil
	}
	root, err := openConfined(path, replaceableByNonRoot) // a package may have given the parent to a third user
	if err != nil {
		return err
	}
	defer root.Close()
	return a.chownTree(root)
}

// openConfined opens a directory. It follows no link out of the first directory on its path for which replaceable returns true.
func openConfined(path string, replaceable func(dir string, entry fs.FileInfo) bool) (*os.Root, error) {
	dir, rest, err := findReplaceableComponent(path, replaceable)
	if err != nil {
		return nil, err
	}
	if dir == "" {
		return os.OpenRoot(path)
	}
	parent, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	return parent.OpenRoot(rest)
}

// MakePrivateDir creates a directory with mode 0700, and missing parents with 0755.
func MakePrivateDir(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// makeDirSearchable lets the worker user traverse a directory of weir that is closed to it, because root created it in an earlier
// run, or a package did for another user.
func (a *WorkerAccount) makeDirSearchable(path string) error {
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() || a.hasPermission(info, unix.X_OK) {
		return nil // ignore the error; it recurs when a file in the directory is opened
	}
	return os.Chmod(path, info.Mode().Perm()|0o011)
}

// removeOtherUsersEmptyDir removes an empty directory of another user, so that the worker user, who can write the
// parent, can create it again. A non-empty one is left alone, because it may hold other users' files.
func (a *WorkerAccount) removeOtherUsersEmptyDir(dir, rest string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if info, err := root.Lstat(rest); err == nil && info.IsDir() && ownerOf(info) != a.uid {
		_ = root.Remove(rest) // fails if the directory is not empty; an error is then reported when weir uses it
	}
	return nil
}

// ownsDirAndSubdirs reports whether the worker user owns a directory and its immediate subdirectories.
func (a *WorkerAccount) ownsDirAndSubdirs(path string) bool {
	info, err := os.Stat(path)
	if err != nil || ownerOf(info) != a.uid {
		return false
	}
	entries, err := os.ReadDir(path)
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		info, err := e.Info()
		return err == nil && e.IsDir() && ownerOf(info) != a.uid
	})
}

// ChownAll recursively makes the worker user the owner of a directory that weir created. Root without CAP_DAC_OVERRIDE
// cannot enter directories that this user owns, so ChownAll skips those, and changes the owner of the other directories
// last. It leaves a directory such as /tmp alone.
func (a *WorkerAccount) ChownAll(path string) error {
	root, err := os.OpenRoot(path)
	if errors.Is(err, fs.ErrPermission) && a.owns(os.Stat(path)) {
		return nil
	}
	if err != nil {
		return err
	}
	defer root.Close()
	return a.chownTree(root)
}

// owns reports whether the result of a stat call describes a file of the worker user.
func (a *WorkerAccount) owns(info fs.FileInfo, err error) bool {
	return err == nil && ownerOf(info) == a.uid
}

// chownTree implements ChownAll for an open directory.
func (a *WorkerAccount) chownTree(root *os.Root) error {
	if info, err := root.Stat("."); err != nil || isPublicTempDir(info) {
		return err
	}
	var dirs []string
	err := fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // the entry was removed during the walk
		case errors.Is(err, fs.ErrPermission) && a.owns(root.Lstat(name)):
		case err != nil:
			return err
		case entry.IsDir():
			dirs = append(dirs, name)
		case !a.owns(entry.Info()):
			return a.chown(root, name)
		}
		return nil
	})
	for _, name := range slices.Backward(dirs) {
		err = errors.Join(err, a.chown(root, name))
	}
	return err
}

// chown makes the worker user the owner of a regular file or directory. It skips hard-linked files and those outside
// the os.Root, so that a user who can write the directory cannot choose the target.
func (a *WorkerAccount) chown(root *os.Root, name string) error {
	f, err := root.OpenFile(name, syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil // skip a socket, a link out of the directory, or a removed file
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || ownerOf(info) == a.uid || (!info.IsDir() && !isRegularWithOneHardLink(f)) {
		return err
	}
	if err := f.Chown(a.uid, a.gid); err != nil {
		return fmt.Errorf("fchown(\"%s\", %d) failed (%s)", f.Name(), a.uid, errno.Text(err))
	}
	return nil
}

// CheckOnlyRootCanModify returns an error unless only root can modify or replace a binary. resolved is path with its symbolic
// links resolved, and info describes that file.
func CheckOnlyRootCanModify(path, resolved string, info fs.FileInfo) error {
	if ownerOf(info) != 0 || info.Mode().Perm()&0o022 != 0 {
		return fmt.Errorf("refusing to run %q as root: a non-root user can modify it; install it as root with \"install -m 755\"", path)
	}
	for _, p := range []string{path, resolved} {
		if dir, _, err := findReplaceableComponent(p, replaceableByNonRoot); err != nil || dir != "" {
			return errors.Join(err, fmt.Errorf("refusing to run %q as root: a non-root user can modify directory %q and replace the binary", path, dir))
		}
	}
	return nil
}

// replaceableByNonRoot reports whether a user other than root can replace an entry of a directory.
func replaceableByNonRoot(dir string, entry fs.FileInfo) bool {
	info, err := os.Lstat(dir)
	if err != nil || ownerOf(info) != 0 {
		return true
	}
	return info.Mode().Perm()&0o022 != 0 && (info.Mode()&fs.ModeSticky == 0 || entry == nil || ownerOf(entry) != 0)
}
