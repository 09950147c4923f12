package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// StrictGlob is like filepath.Glob for an absolute pattern, but fails if a directory that could hold a match exists and
// cannot be read. filepath.Glob skips such a directory, so included files would be missing without a trace.
func StrictGlob(pattern string) ([]string, error) {
	dirs := []string{filepath.Dir(pattern)}
	if strings.ContainsAny(dirs[0], `*?[\`) {
		var err error
		dirs, err = StrictGlob(dirs[0])
		if err != nil {
			return nil, err
		}
	}
	for _, dir := range dirs {
		f, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
			continue
		}
		if err != nil {
			return nil, err
		}
		_ = f.Close() // nothing was written
	}
	return filepath.Glob(pattern)
}
