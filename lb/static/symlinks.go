package static

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Opener opens files, following only the symbolic links that `disable_symlinks` allows.
type Opener struct {
	rule config.SymlinkRule
	from *variable.Template // path prefix that is not checked (from=)
}

// NewOpener compiles `disable_symlinks`.
func NewOpener(conf config.Symlinks, names variable.Namespace) (o Opener, err error) {
	if conf.Rule == config.SymlinksFollowed {
		return o, nil
	}
	o.rule = conf.Rule
	o.from, err = variable.CompileConfig(names, conf.From)
	return o, err
}

// syscallName returns the system call to name in the error log: plain, unless symbolic links are checked.
func (o *Opener) syscallName(plain string) string {
	if o.rule == config.SymlinksFollowed {
		return plain
	}
	return "openat()"
}

// open opens a file for reading. O_NONBLOCK keeps a FIFO from blocking the request.
func (o *Opener) open(r *request.Request, name []byte) (*os.File, error) {
	const flags = syscall.O_RDONLY | syscall.O_NONBLOCK
	if o.rule == config.SymlinksFollowed {
		return os.OpenFile(string(name), flags, 0)
	}
	from := o.uncheckedPrefixLen(r, name)
	if from == len(name) {
		return os.OpenFile(string(name), flags, 0)
	}
	fd, err := o.openChecked(string(name), from, flags)
	if err != nil {
		return nil, &fs.PathError{Op: "openat", Path: string(name), Err: err}
	}
	return os.NewFile(uintptr(fd), string(name)), nil
}

// Stat is like os.Stat but applies `disable_symlinks`.
func (o *Opener) Stat(r *request.Request, name []byte) (fs.FileInfo, error) {
	if o.rule == config.SymlinksFollowed {
		return os.Stat(string(name))
	}
	file, err := o.open(r, name)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	return info, errors.Join(err, file.Close())
}

// uncheckedPrefixLen returns the length of the prefix of name that `from=` exempts. The prefix ends before a slash or
// is the whole name.
func (o *Opener) uncheckedPrefixLen(r *request.Request, name []byte) int {
	from := o.from.Value(r)
	n := len(from)
	switch {
	case n == 0 || !bytes.HasPrefix(name, from):
		return 0
	case n == len(name) || name[n] == '/':
		return n
	case from[n-1] == '/':
		return n - 1
	}
	return 0
}

// dirOpenFlags opens a directory only for traversal. O_PATH needs no read permission.
const (
	oPath        = 0x200000
	dirOpenFlags = oPath | syscall.O_DIRECTORY | syscall.O_CLOEXEC
)

// openChecked opens name one component at a time, checking those after offset from.
func (o *Opener) openChecked(name string, from, flags int) (fd int, err error) {
	parts := strings.FieldsFunc(name[from:], func(c rune) bool { return c == '/' })
	if strings.HasSuffix(name, "/") {
		parts = append(parts, ".")
	}
	start := name[:from]
	switch {
	case name == "":
		return -1, syscall.ENOENT
	case from == 0 && name[0] == '/':
		start = "/"
	case from == 0:
		start = "."
	}
	if fd, err = syscall.Open(start, dirOpenFlags, 0); err != nil {
		return -1, err
	}
	for i, part := range parts {
		how := dirOpenFlags
		if i == len(parts)-1 {
			how = flags | syscall.O_CLOEXEC
		}
		next, err := o.openComponent(fd, part, how)
		_ = syscall.Close(fd) // never written
		if err != nil {
			return -1, err
		}
		fd = next
	}
	return fd, nil
}

// openComponent opens one path component relative to the directory descriptor at.
func (o *Opener) openComponent(at int, part string, flags int) (int, error) {
	fd, err := syscall.Openat(at, part, flags|syscall.O_NOFOLLOW, 0)
	if o.rule == config.SymlinksRefused || err != syscall.ELOOP && err != syscall.ENOTDIR {
		return fd, err
	}
	link, err := syscall.Openat(at, part, oPath|syscall.O_NOFOLLOW|syscall.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	defer func() { _ = syscall.Close(link) }()
	if fd, err = syscall.Openat(at, part, flags, 0); err != nil {
		return -1, err
	}
	var from, to syscall.Stat_t
	err = cmp.Or(syscall.Fstat(link, &from), syscall.Fstat(fd, &to))
	if err == nil && from.Uid != to.Uid {
		err = syscall.ELOOP
	}
	if err != nil {
		_ = syscall.Close(fd)
		return -1, err
	}
	return fd, nil
}
