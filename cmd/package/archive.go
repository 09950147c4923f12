package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"os"
	"path"
	"slices"
	"time"
)

// archive builds a reproducible tar archive. All files are owned by root and have the same time. Parent directories are
// added automatically.
type archive struct {
	entries map[string]entry
	err     error // the first error
}

type entry struct {
	header  tar.Header
	content []byte
}

func (a *archive) add(name string, h tar.Header, content []byte) {
	if a.entries == nil {
		a.entries = map[string]entry{}
	}
	a.entries[name] = entry{h, content}
	if dir := path.Dir(name); a.entries[dir].header.Mode == 0 && dir != "." {
		a.dir(dir, 0o755)
	}
}

func (a *archive) dir(name string, mode int64) {
	a.add(name, tar.Header{Typeflag: tar.TypeDir, Mode: mode}, nil)
}

func (a *archive) symlink(name, to string) {
	a.add(name, tar.Header{Typeflag: tar.TypeSymlink, Mode: 0o777, Linkname: to}, nil)
}

func (a *archive) file(name string, content []byte, mode int64) {
	a.add(name, tar.Header{Typeflag: tar.TypeReg, Mode: mode, Size: int64(len(content))}, content)
}

// copy adds a local file.
func (a *archive) copy(name, from string, mode int64) {
	content, err := os.ReadFile(from)
	a.err = cmp.Or(a.err, err)
	a.file(name, content, mode)
}

// build returns the encoded archive.
func (a *archive) build(modTime time.Time) ([]byte, error) {
	var buf bytes.Buffer
	w := tar.NewWriter(&buf)
	var names []string
	for name := range a.entries {
		names = append(names, name)
	}
	slices.Sort(names)
	err := a.err
	for _, name := range names {
		e := a.entries[name]
		e.header.Name, e.header.ModTime = name, modTime
		if e.header.Typeflag == tar.TypeDir {
			e.header.Name += "/"
		}
		if err == nil {
			err = w.WriteHeader(&e.header)
		}
		if err == nil {
			_, err = w.Write(e.content)
		}
	}
	err = errors.Join(err, w.Close()) // Close also writes
	return buf.Bytes(), err
}
