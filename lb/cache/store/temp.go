package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// tempDigits is the length of the numeric suffix of temporary file names, as in nginx.
const tempDigits = 10

// tempName returns a random temporary file name for key.
func (z *Zone) tempName(key Key) string {
	digits := fmt.Sprintf(".%0*d", tempDigits, rand.Uint32())
	if dir := z.conf.Load().TempPath; dir != "" {
		return filepath.Join(dir, key.String()+digits)
	}
	return z.filePath(key) + digits
}

// parseTempName reports whether name is a temporary file name and returns its key.
func parseTempName(name string) (key Key, ok bool) {
	base, digits, found := strings.Cut(name, ".")
	if !found || len(digits) != tempDigits || strings.Trim(digits, "0123456789") != "" {
		return key, false
	}
	return parseKey(base)
}

// createTemp creates and locks a temporary file. The lock tells loaders, including those of other processes, that the
// file is in use. If a loader gets to the file first, createTemp retries with a new one.
func (z *Zone) createTemp(name func() string) (f *os.File, path string, err error) {
	for try := 0; ; try++ {
		path = name()
		f, err = z.sys.Create(path)
		// Give up on locking eventually: on a file system without locks, loaders remove nothing.
		if err != nil || z.sys.TryLock(f) || try == 3 {
			return f, path, err
		}
		_ = f.Close() // it is empty
		if err := z.sys.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, path, err
		}
	}
}

// moveIntoPlace renames a finished file to its final path, or copies it if it is on another file system.
func (z *Zone) moveIntoPlace(temp string, key Key) error {
	to := z.filePath(key)
	err := z.withDirs(key, func() error { return z.sys.Rename(temp, to) })
	if !errors.Is(err, syscall.EXDEV) {
		return err
	}
	if err := z.withDirs(key, func() error { return z.copyFile(temp, to) }); err != nil {
		return err
	}
	return z.sys.Remove(temp)
}

// copyFile copies a file to another file system and atomically replaces the target.
func (z *Zone) copyFile(from, to string) error {
	in, err := z.sys.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // read-only
	out, tempPath, err := z.createTemp(func() string { return fmt.Sprintf("%s.%0*d", to, tempDigits, rand.Uint32()) })
	if err != nil {
		return err
	}
	err = z.copyTo(out, in)
	if err == nil {
		err = z.sys.Rename(tempPath, to) // while the lock is still held
	}
	err = errors.Join(err, out.Close())
	if err != nil {
		return errors.Join(err, z.sys.Remove(tempPath))
	}
	return nil
}

func (z *Zone) copyTo(out, in *os.File) error {
	buf := z.getBuffer()
	defer z.buffers.Put(buf)
	for at := int64(0); ; {
		n, err := in.ReadAt(buf[:], at)
		if n > 0 {
			if err := z.sys.WriteAt(out, buf[:n], at); err != nil {
				return err
			}
			at += int64(n)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
