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

// Opener opens files, over those symbolic links only that `disable_symlinks`
// allows.
type Opener struct {
	rule config.SymlinkRule
	from *variable.Text // what is not checked of a name
}

// NewOpener compiles `disable_symlinks`.
func NewOpener(conf config.Symlinks, names variable.Names) (o Opener, err error) {
	if conf.Rule == config.SymlinksFollowed {
		return o, nil
	}
	o.rule = conf.Rule
	o.from, err = variable.CompileConfig(names, conf.From)
	return o, err
}

// call names what failed, for the error log; plain is the name where links are
// followed.
func (o *Opener) call(plain string) string {
	if o.rule == config.SymlinksFollowed {
		return plain
	}
	return "openat()"
}

// open opens a file to read it; a pipe does not block the request that asks for it.
func (o *Opener) open(r *request.Request, name []byte) (*os.File, error) {
	const flags = syscall.O_RDONLY | syscall.O_NONBLOCK
	if o.rule == config.SymlinksFollowed {
		return os.OpenFile(string(name), flags, 0)
	}
	from := o.unchecked(r, name)
	if from == len(name) {
		return os.OpenFile(string(name), flags, 0)
	}
	fd, err := o.walk(string(name), from, flags)
	if err != nil {
		return nil, &fs.PathError{Op: "openat", Path: string(name), Err: err}
	}
	return os.NewFile(uintptr(fd), string(name)), nil
}

// Stat is os.Stat under the rule for symbolic links.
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

// unchecked is the length of what `from=` spares, up to a slash; the whole where
// it is the file itself.
func (o *Opener) unchecked(r *request.Request, name []byte) int {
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

// searched opens a directory only to go on from it; O_PATH needs no right to read it.
const (
	oPath    = 0x200000
	searched = oPath | syscall.O_DIRECTORY | syscall.O_CLOEXEC
)

// walk opens a name part by part, from the place in it where checking begins.
func (o *Opener) walk(name string, from, flags int) (fd int, err error) {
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
	if fd, err = syscall.Open(start, searched, 0); err != nil {
		return -1, err
	}
	for i, part := range parts {
		how := searched
		if i == len(parts)-1 {
			how = flags | syscall.O_CLOEXEC
		}
		next, err := o.step(fd, part, how)
		_ = syscall.Close(fd) // nothing was written
		if err != nil {
			return -1, err
		}
		fd = next
	}
	return fd, nil
}

// step opens one part of a name in the directory at.
func (o *Opener) step(at int, part string, flags int) (int, error) {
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
