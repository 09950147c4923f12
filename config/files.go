package config

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/internal/fifo"
)

// Limits of the files that a configuration names.
const (
	maxFileSize = 512 << 20
	// maxUnsizedFileSize applies to a file whose size is not known in advance, such as a pipe or /dev/zero.
	maxUnsizedFileSize = 16 << 20
	// maxGlobMatches limits the names that match a pattern or its directories. Symbolic links that form a loop, as in
	// /proc, multiply them with every wildcard.
	maxGlobMatches = 200_000
)

// ReadFile is like os.ReadFile, for a file that a configuration names. It fails with EFBIG if the file is too large,
// and with ETIMEDOUT if it is a pipe or device that does not end in time.
func ReadFile(name string) ([]byte, error) {
	f, err := fifo.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadOpenFile(f)
}

// ReadOpenFile is like ReadFile, for a file that was opened with O_NONBLOCK.
func ReadOpenFile(f *os.File) ([]byte, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	tooLarge := func() error { return &fs.PathError{Op: "read", Path: f.Name(), Err: syscall.EFBIG} }
	if info.Size() > maxFileSize {
		return nil, tooLarge()
	}
	limit := info.Size() + maxUnsizedFileSize
	r := io.LimitReader(fifo.NewReader(f), limit+1)
	// Allocate little more than the size, because a Config keeps the text of thousands of files. Files in /proc have size 0,
	// and some must be read in one piece.
	text := make([]byte, 0, cmp.Or(info.Size(), bytes.MinRead)+1)
	for {
		n, err := r.Read(text[len(text):cap(text)])
		text = text[:len(text)+n]
		switch {
		case int64(len(text)) > limit:
			return nil, tooLarge()
		case err == io.EOF:
			return text, nil
		case err != nil:
			return text, err
		case len(text) == cap(text):
			text = slices.Grow(text, bytes.MinRead)
		}
	}
}

// Glob is like filepath.Glob, for the pattern of an include. It fails with E2BIG if too many names match.
func Glob(pattern string) ([]string, error) { return glob(pattern, false) }

// StrictGlob is like Glob, but fails if a directory that could hold a match exists and cannot be read. Glob skips such a
// directory, as nginx does, so included files would be missing without a trace.
func StrictGlob(pattern string) ([]string, error) { return glob(pattern, true) }

func glob(pattern string, strict bool) (names []string, err error) {
	parent, last := filepath.Split(pattern)
	if _, err := filepath.Match(last, ""); err != nil {
		return nil, err
	}
	dirs := []string{filepath.Clean(parent)}
	if strings.ContainsAny(parent, `*?[\`) {
		dirs, err = glob(strings.TrimRight(parent, "/"), strict)
		if err != nil {
			return nil, err
		}
	}
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		isAbsent := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
		if strict && err != nil && !isAbsent {
			return nil, err
		}
		for _, entry := range entries {
			matches, err := filepath.Match(last, entry.Name())
			if err != nil {
				return nil, err
			}
			if matches {
				names = append(names, filepath.Join(dir, entry.Name()))
			}
		}
		if len(names) > maxGlobMatches {
			return nil, syscall.E2BIG
		}
	}
	return names, nil
}
