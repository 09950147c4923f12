package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/internal/errno"
)

// logMode is the mode of a log file, before the umask.
const logMode = 0o644

// maxLinks limits the symbolic links in a path, as Linux does.
const maxLinks = 40

// untrustedDir checks whether the account could redirect path. It returns the first directory in which the account can
// replace the next component, and the rest of the path. Both are empty if there is none.
func (a *account) untrustedDir(path string) (dir, rest string, err error) {
	return findReplaceable(path, a.canReplace)
}

// findReplaceable walks path, following symbolic links. It returns the first directory whose next component is
// replaceable, and the rest of the path. Both are empty if there is none.
func findReplaceable(path string, replaceable func(dir string, entry fs.FileInfo) bool) (dir, rest string, err error) {
	if !filepath.IsAbs(path) {
		dir, err := syscall.Getwd()
		if err != nil {
			return "", "", err
		}
		path = dir + "/" + path // not filepath.Join, which would resolve ".." before links
	}
	at, steps := "/", splitPath(path)
	for links := 0; len(steps) > 0; {
		if steps[0] == ".." {
			at, steps = filepath.Dir(at), steps[1:]
			continue
		}
		next := filepath.Join(at, steps[0])
		entry, err := os.Lstat(next)
		if replaceable(at, entry) {
			return at, filepath.Join(steps...), nil
		}
		if err != nil {
			return "", "", nil // opening the path will report the error
		}
		if steps = steps[1:]; entry.Mode().Type() != fs.ModeSymlink {
			at = next
			continue
		}
		target, err := os.Readlink(next)
		if links++; err != nil || links > maxLinks {
			return "", "", errors.Join(err, syscall.ELOOP)
		}
		if filepath.IsAbs(target) {
			at = "/"
		}
		steps = append(splitPath(target), steps...)
	}
	return "", "", nil
}

// splitPath splits a path into components. It keeps "..", which may follow a symbolic link.
func splitPath(path string) []string {
	return slices.DeleteFunc(strings.Split(path, "/"), func(s string) bool { return s == "" || s == "." })
}

// canReplace reports whether the account can replace an entry of a directory. entry is nil if it does not exist.
func (a *account) canReplace(dir string, entry fs.FileInfo) bool {
	info, err := os.Lstat(dir)
	if err != nil {
		return false
	}
	if ownerOf(info) == a.uid {
		return true
	}
	const write = 2
	may := a.hasPermission(info, write)
	if !may && info.Mode().Perm()&0o020 != 0 { // with an ACL, the group bits are the mask
		size, err := syscall.Getxattr(dir, "system.posix_acl_access", nil)
		may = err == nil && size > 0
	}
	return may && (info.Mode()&fs.ModeSticky == 0 || entry == nil || ownerOf(entry) != 0)
}

// canModify reports whether the account can write or replace a file.
func (a *account) canModify(path string) bool {
	const write = 2
	dir, _, err := a.untrustedDir(path)
	info, failed := os.Stat(path)
	return err == nil && dir != "" || failed == nil && (ownerOf(info) == a.uid || a.hasPermission(info, write))
}

func ownerOf(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return -1
}

// hasPermission reports whether the file's mode grants the account the rwx bits in need.
func (a *account) hasPermission(info fs.FileInfo, need fs.FileMode) bool {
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

// safeOpen opens a file with root privileges on behalf of the account. Below a directory that the account can write, it
// rejects anything that could be another user's file: symbolic links out of the directory, hard links and devices.
func (a *account) safeOpen(path string, flag int) (*os.File, error) {
	dir, rest, err := a.untrustedDir(path)
	if err != nil {
		return nil, err
	}
	if dir == "" {
		return os.OpenFile(path, flag, logMode)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, err := root.OpenFile(rest, flag|syscall.O_NONBLOCK, logMode) // do not block on a FIFO
	if err == nil && !isSingleLinkFile(f) {
		err = errors.Join(&unsafePathError{path, dir, a.name}, f.Close())
	}
	if err == nil {
		return f, nil
	}
	if _, known := errors.AsType[syscall.Errno](err); !known { // the path escapes the directory
		err = &unsafePathError{path, dir, a.name}
	}
	return nil, err
}

// isSingleLinkFile reports whether f is a regular file with one hard link.
func isSingleLinkFile(f *os.File) bool {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 1
}

// ensureOwnedDir creates a directory if needed and makes the account the owner of it and its contents.
func (a *account) ensureOwnedDir(path string) error {
	dir, rest, err := a.untrustedDir(path)
	if err != nil {
		return err
	}
	if dir != "" {
		return a.removeForeignEmptyDir(dir, rest)
	}
	if err := makePrivateDir(path); err != nil {
		return err
	}
	if a.owns(path) {
		return nil
	}
	return a.chownAll(path)
}

// makePrivateDir creates a directory with mode 0700, and missing parents with 0755.
func makePrivateDir(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// allowTraversal lets the account traverse one of weir's own directories, which earlier runs as root created for root
// only.
func (a *account) allowTraversal(path string) error {
	const search = 1
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() || ownerOf(info) != 0 || a.hasPermission(info, search) {
		return nil // opening its contents will report any error
	}
	return os.Chmod(path, info.Mode().Perm()|0o011)
}

// removeForeignEmptyDir removes an empty directory of another user, so that the account, which can write the parent,
// can create it again. A non-empty one is left alone, because it may hold other users' files.
func (a *account) removeForeignEmptyDir(dir, rest string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if info, err := root.Lstat(rest); err == nil && info.IsDir() && ownerOf(info) != a.uid {
		_ = root.Remove(rest) // if it is not empty, using it will report the error
	}
	return nil
}

// owns reports whether the account owns a directory and its immediate subdirectories.
func (a *account) owns(path string) bool {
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

// chownAll recursively gives the account a directory that weir created. Root without CAP_DAC_OVERRIDE cannot enter the
// account's directories, so those are skipped, and the others change owner last.
func (a *account) chownAll(path string) error {
	owned := func(info fs.FileInfo, err error) bool { return err == nil && ownerOf(info) == a.uid }
	root, err := os.OpenRoot(path)
	if errors.Is(err, fs.ErrPermission) && owned(os.Stat(path)) {
		return nil
	}
	if err != nil {
		return err
	}
	defer root.Close()
	var dirs []string
	err = fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // removed meanwhile
		case errors.Is(err, fs.ErrPermission) && owned(root.Lstat(name)):
		case err != nil:
			return err
		case entry.IsDir():
			dirs = append(dirs, name)
		default:
			return a.chown(root, name)
		}
		return nil
	})
	for _, name := range slices.Backward(dirs) {
		err = errors.Join(err, a.chown(root, name))
	}
	return err
}

// chown gives the account a regular file or directory. A user who can write the directory must not control the target,
// so files outside root and hard-linked files are skipped.
func (a *account) chown(root *os.Root, name string) error {
	f, err := root.OpenFile(name, syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil // a socket, a link out of the directory, or removed
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || ownerOf(info) == a.uid || !info.IsDir() && !isSingleLinkFile(f) {
		return err
	}
	if err := f.Chown(a.uid, a.gid); err != nil {
		return fmt.Errorf("fchown(\"%s\", %d) failed (%s)", f.Name(), a.uid, errno.Text(err))
	}
	return nil
}
