package static

import (
	"bytes"
	"cmp"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// symlinkPolicy says which symbolic links in one file name are followed (`disable_symlinks`).
type symlinkPolicy struct {
	rule                config.SymlinkRule
	exemptPathPrefixLen int // length of the leading part of the file name that from= exempts from symlink checks
}

func (o *FileOpener) symlinkPolicy(r *request.Request, name []byte) symlinkPolicy {
	if o.symlinkRule != config.SymlinksFollowed {
		if from := o.symlinkExemptPrefixLen(r, name); from < len(name) {
			return symlinkPolicy{o.symlinkRule, from}
		}
	}
	return symlinkPolicy{}
}

// syscallNameForLog returns the system call name for an error log message: "openat()" if disable_symlinks is in effect,
// and otherwise the argument plain.
func (o *FileOpener) syscallNameForLog(plain string) string {
	if o.symlinkRule == config.SymlinksFollowed {
		return plain
	}
	return "openat()"
}

// symlinkExemptPrefixLen returns the length of the prefix of name that `from=` exempts. The prefix ends before a slash or
// is the whole name.
func (o *FileOpener) symlinkExemptPrefixLen(r *request.Request, name []byte) int {
	from := o.symlinkExemptPrefix.Value(r)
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

// openCheckingSymlinks opens name one component at a time, checking those after the unchecked prefix.
func (p symlinkPolicy) openCheckingSymlinks(name string) (fd int, err error) {
	from := p.exemptPathPrefixLen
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
	fd, err = syscall.Open(start, dirOpenFlags, 0)
	if err != nil {
		return -1, err
	}
	for i, part := range parts {
		how := dirOpenFlags
		if i == len(parts)-1 {
			how = openFlags
		}
		next, err := p.openComponent(fd, part, how)
		_ = syscall.Close(fd) // the descriptor was only used for traversal, so a Close error does not matter
		if err != nil {
			return -1, err
		}
		fd = next
	}
	return fd, nil
}

// openComponent opens one path component relative to the directory descriptor at.
func (p symlinkPolicy) openComponent(at int, part string, flags int) (int, error) {
	fd, err := syscall.Openat(at, part, flags|syscall.O_NOFOLLOW, 0)
	if p.rule == config.SymlinksRefused || (err != syscall.ELOOP && err != syscall.ENOTDIR) {
		return fd, err
	}
	link, err := syscall.Openat(at, part, oPath|syscall.O_NOFOLLOW|syscall.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	defer func() { _ = syscall.Close(link) }()
	fd, err = syscall.Openat(at, part, flags, 0)
	if err != nil {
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
