// Package confine decides whether a path is inside a set of allowed directories, after resolving symbolic links. It
// restricts what a shared configuration can read, write and connect to.
package confine

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Dirs is a set of allowed directories or files, minus any protected paths below them. A nil *Dirs allows everything.
type Dirs struct {
	allowed, resolvedAllowed []string
	resolvedProtected        []string
}

// New returns the set of everything below allowed that is not below protected. All paths must be absolute. /proc is
// always protected, because it exposes the memory and the open files of the process.
func New(allowed, protected []string) *Dirs {
	return &Dirs{allowed, resolveAll(allowed), append(resolveAll(protected), procDir)}
}

const procDir = "/proc"

// Allows reports whether path, which need not exist, is in the set.
func (d *Dirs) Allows(path string) bool {
	if d == nil {
		return true
	}
	if !filepath.IsAbs(path) {
		return false
	}
	path = resolve(path)
	// Resolve the allowed directories again if needed: one may be a symbolic link that has been repointed since New was
	// called.
	return !containsAny(d.resolvedProtected, path) && (containsAny(d.resolvedAllowed, path) || containsAny(resolveAll(d.allowed), path))
}

// IsProtected reports whether path is a protected path or is below one.
func (d *Dirs) IsProtected(path string) bool {
	return filepath.IsAbs(path) && containsAny(d.resolvedProtected, resolve(path))
}

// Contains reports whether path is dir or is below it, after resolving symbolic links.
func Contains(dir, path string) bool { return containsAny([]string{resolve(dir)}, resolve(path)) }

func containsAny(dirs []string, path string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		rest, ok := strings.CutPrefix(path, dir)
		return ok && (rest == "" || rest[0] == '/' || dir == "/")
	})
}

func resolveAll(paths []string) (list []string) {
	for _, path := range paths {
		list = append(list, resolve(path))
	}
	return list
}

// maxSymlinks limits the symbolic links in a path, as Linux does.
const maxSymlinks = 40

// resolve returns the file that opening or creating an absolute path would reach. Unlike filepath.EvalSymlinks it
// follows dangling links and accepts missing components. It returns procDir (/proc, which is never allowed) for a path
// that cannot be resolved, and for one that leads through /proc, whose links do not have ordinary targets.
func resolve(path string) string {
	at := "/"
	rest := path
	for links := 0; rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		next := filepath.Join(at, name)
		info, err := os.Lstat(next)
		switch {
		case next == procDir, err != nil && slices.Contains(strings.Split(rest, "/"), ".."):
			// Reject ".." after a missing directory: it cannot be resolved now, but could be once MkdirAll creates that directory.
			return procDir
		case err != nil:
			return filepath.Join(next, rest)
		case info.Mode().Type() != os.ModeSymlink:
			at = next
			continue
		}
		target, err := os.Readlink(next)
		links++
		if err != nil || links > maxSymlinks {
			return procDir
		}
		rest = target + "/" + rest
		if filepath.IsAbs(target) {
			at = "/"
		}
	}
	return at
}
