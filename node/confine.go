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

	"github.com/weir-lb/weir/config/errno"
)

// logMode is the mode of a log file, before the umask.
const logMode = 0o644

// maxLinks is how many symbolic links a path may lead over, as in Linux.
const maxLinks = 40

// confine finds out whether the account could have a path lead elsewhere: it
// returns the first folder on the way in which the account may exchange what
// comes next, and the rest of the path. Both are empty where only others decide.
func (a *account) confine(path string) (folder, rest string, err error) { return lead(path, a.decides) }

// lead follows a path, and returns the first folder on the way of which decides
// says that what comes next may be exchanged there, and the rest of the path. Both
// are empty where there is none.
func lead(path string, decides func(folder string, entry fs.FileInfo) bool) (folder, rest string, err error) {
	if !filepath.IsAbs(path) {
		dir, err := syscall.Getwd()
		if err != nil {
			return "", "", err
		}
		path = dir + "/" + path // not filepath.Join, which would resolve ".." before links
	}
	at, steps := "/", stepsOf(path)
	for links := 0; len(steps) > 0; {
		if steps[0] == ".." {
			at, steps = filepath.Dir(at), steps[1:]
			continue
		}
		next := filepath.Join(at, steps[0])
		entry, err := os.Lstat(next)
		if decides(at, entry) {
			return at, filepath.Join(steps...), nil
		}
		if err != nil {
			return "", "", nil // who opens the path hears of it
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
		steps = append(stepsOf(target), steps...)
	}
	return "", "", nil
}

// stepsOf parts a path. It does not take out "..", which may follow a link.
func stepsOf(path string) []string {
	return slices.DeleteFunc(strings.Split(path, "/"), func(s string) bool { return s == "" || s == "." })
}

// decides tells whether the account may put something else in the place of an
// entry of a folder; the entry is nil where there is none.
func (a *account) decides(folder string, entry fs.FileInfo) bool {
	info, err := os.Lstat(folder)
	if err != nil {
		return false
	}
	if ownerOf(info) == a.uid {
		return true
	}
	const write = 2
	may := a.allowed(info, write)
	if !may && info.Mode().Perm()&0o020 != 0 { // of an access list this is the most that it allows anybody
		size, err := syscall.Getxattr(folder, "system.posix_acl_access", nil)
		may = err == nil && size > 0
	}
	return may && (info.Mode()&fs.ModeSticky == 0 || entry == nil || ownerOf(entry) != 0)
}

// mayChange tells whether the account may write a file, or put another in its
// place.
func (a *account) mayChange(path string) bool {
	const write = 2
	folder, _, err := a.confine(path)
	info, failed := os.Stat(path)
	return err == nil && folder != "" || failed == nil && (ownerOf(info) == a.uid || a.allowed(info, write))
}

func ownerOf(info fs.FileInfo) int {
	if of, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(of.Uid)
	}
	return -1
}

// allowed reports whether mode grants the account what need asks for, as bits
// of one digit of the mode.
func (a *account) allowed(info fs.FileInfo, need fs.FileMode) bool {
	of, ok := info.Sys().(*syscall.Stat_t)
	if !ok || a.uid == 0 {
		return true
	}
	mode := info.Mode().Perm()
	switch {
	case int(of.Uid) == a.uid:
		mode >>= 6
	case slices.Contains(a.groups, int(of.Gid)):
		mode >>= 3
	}
	return mode&need == need
}

// open opens a file for the account, with more rights than the account has. In a
// folder that the account may write it takes nothing that could be a file of
// others: no link out of the folder, no file with a second name, no device.
func (a *account) open(path string, flag int) (*os.File, error) {
	folder, rest, err := a.confine(path)
	if err != nil {
		return nil, err
	}
	if folder == "" {
		return os.OpenFile(path, flag, logMode)
	}
	root, err := os.OpenRoot(folder)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, err := root.OpenFile(rest, flag|syscall.O_NONBLOCK, logMode) // a pipe must not hold up anybody
	if err == nil && !isPlain(f) {
		err = errors.Join(&strayError{path, folder, a.name}, f.Close())
	}
	if err == nil {
		return f, nil
	}
	if _, known := errors.AsType[syscall.Errno](err); !known { // it leads out of the folder
		err = &strayError{path, folder, a.name}
	}
	return nil, err
}

// isPlain tells whether a file is a regular one with a single name.
func isPlain(f *os.File) bool {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	of, ok := info.Sys().(*syscall.Stat_t)
	return ok && of.Nlink == 1
}

// makeFolder has a folder be there and belong to the account, with all that is
// in it, whoever used it before.
func (a *account) makeFolder(path string) error {
	folder, rest, err := a.confine(path)
	if err != nil {
		return err
	}
	if folder != "" {
		return a.leaveFolder(folder, rest)
	}
	if err := makePrivate(path); err != nil {
		return err
	}
	if a.owns(path) {
		return nil
	}
	return a.ownAll(path)
}

// makePrivate makes a folder that only its owner may use, in one that others may
// pass.
func makePrivate(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// letPass lets the account pass a folder of weir's own to those in it: earlier
// starts as root made it for root alone.
func (a *account) letPass(path string) error {
	const search = 1
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() || ownerOf(info) != 0 || a.allowed(info, search) {
		return nil // who opens what is in it hears of the error
	}
	return os.Chmod(path, info.Mode().Perm()|0o011)
}

// leaveFolder leaves the making of a folder to the account, which may write the
// one above it. An empty one that belongs to another is removed for that; what is
// in others may be anybody's.
func (a *account) leaveFolder(folder, rest string) error {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close()
	if info, err := root.Lstat(rest); err == nil && info.IsDir() && ownerOf(info) != a.uid {
		_ = root.Remove(rest) // it is not empty: then who uses it hears that it may not
	}
	return nil
}

// owns tells whether a folder and those right in it belong to the account.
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

// ownAll gives the account a folder that weir made, with all that is below. Root without CAP_DAC_OVERRIDE cannot enter
// the account's directories, so those are skipped, and the others change their owner last.
func (a *account) ownAll(path string) error {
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
		case errors.Is(err, fs.ErrNotExist): // it was there a moment ago
		case errors.Is(err, fs.ErrPermission) && owned(root.Lstat(name)):
		case err != nil:
			return err
		case entry.IsDir():
			dirs = append(dirs, name)
		default:
			return a.own(root, name)
		}
		return nil
	})
	for _, name := range slices.Backward(dirs) {
		err = errors.Join(err, a.own(root, name))
	}
	return err
}

// own gives the account a regular file or a folder. Whoever may write the folder
// must not choose what is given away: nothing outside of root is, and a file with
// another name is left.
func (a *account) own(root *os.Root, name string) error {
	f, err := root.OpenFile(name, syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil // a socket, a link out of the folder, or gone
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || ownerOf(info) == a.uid || !info.IsDir() && !isPlain(f) {
		return err
	}
	if err := f.Chown(a.uid, a.gid); err != nil {
		return fmt.Errorf("fchown(\"%s\", %d) failed (%s)", f.Name(), a.uid, errno.Text(err))
	}
	return nil
}
