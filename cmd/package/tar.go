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

// tarBuilder builds a reproducible tar archive. All files are owned by root and have the same time. Parent directories are
// added automatically.
type tarBuilder struct {
	entries map[string]tarEntry
	err     error // first error from reading a local file; returned by build
}

type tarEntry struct {
	header  tar.Header
	content []byte
}

func (a *tarBuilder) add(name string, h tar.Header, content []byte) {
	if a.entries == nil {
		a.entries = map[string]tarEntry{}
	}
	a.entries[name] = tarEntry{h, content}
	if dir := path.Dir(name); a.entries[dir].header.Mode == 0 && dir != "." {
		a.addDir(dir, 0o755)
	}
}

func (a *tarBuilder) addDir(name string, mode int64) {
	a.add(name, tar.Header{Typeflag: tar.TypeDir, Mode: mode}, nil)
}

func (a *tarBuilder) addSymlink(name, to string) {
	a.add(name, tar.Header{Typeflag: tar.TypeSymlink, Mode: 0o777, Linkname: to}, nil)
}

func (a *tarBuilder) addFile(name string, content []byte, mode int64) {
	a.add(name, tar.Header{Typeflag: tar.TypeReg, Mode: mode, Size: int64(len(content))}, content)
}

// addLocalFile adds a local file.
func (a *tarBuilder) addLocalFile(name, from string, mode int64) {
	content, err := os.ReadFile(from)
	a.err = cmp.Or(a.err, err)
	a.addFile(name, content, mode)
}

// build returns the encoded archive.
func (a *tarBuilder) build(modTime time.Time) ([]byte, error) {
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
		e.header.Name = name
		e.header.ModTime = modTime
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
	err = errors.Join(err, w.Close()) // Close writes the tar footer, so call it before reading buf
	return buf.Bytes(), err
}
