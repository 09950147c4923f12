package dryrun

import (
	"path"
	"slices"
	"strings"
)

// Files is a stand-in for a file system. Its files are empty.
type Files struct {
	// Paths lists what exists, besides its parent directories. A directory ends with a slash. "*/NAME" is a file in every directory.
	// Other relative paths are below the prefix of the configuration.
	Paths []string
}

// AbsPath returns the shortest form of a path that may be relative to prefix. It keeps a final slash.
func AbsPath(prefix, name string) string {
	if !path.IsAbs(name) {
		name = prefix + name
	}
	clean := path.Clean(name)
	if strings.HasSuffix(name, "/") && clean != "/" {
		return clean + "/"
	}
	return clean
}

// Stat reports whether name exists, and whether it is a directory.
func (f *Files) Stat(prefix, name string) (isDir, exists bool) {
	name = AbsPath(prefix, name)
	asDir := strings.TrimSuffix(name, "/") + "/"
	for _, p := range f.Paths {
		if strings.HasPrefix(p, "*/") && strings.HasSuffix(name, p[1:]) {
			return false, true
		}
		p = AbsPath(prefix, p)
		if p == name || strings.HasPrefix(p, asDir) {
			return strings.HasPrefix(p, asDir), true
		}
	}
	return false, false
}

// RecordLookup adds the outcome of looking for a static file.
func (r *Result) RecordLookup(name string, isDir, exists bool) {
	r.SeeksFiles = true
	if !exists {
		return
	}
	if isDir {
		name += "/"
	}
	name = AbsPath(r.Prefix, name)
	if !slices.Contains(r.FoundFiles, name) {
		r.FoundFiles = append(r.FoundFiles, name)
	}
}
