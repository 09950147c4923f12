package errorlog

import (
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/weir-lb/weir/internal/errno"
)

// filePerm is the mode of new log files, before the umask.
const filePerm = 0o644

// File is a log file of an OutputSet, open for appending. It is safe for concurrent use.
type File struct {
	set  *OutputSet
	path string
	refs int // reference count; guarded by set.mu

	mu       sync.RWMutex // guards the fields below; write-locked to replace them
	file     *os.File
	flushers []Flusher
}

// Flusher is a buffer in front of a File. Flush writes its contents to the file.
type Flusher interface {
	Flush()
}

// openAppend opens a log file. The error uses nginx's wording.
func (s *OutputSet) openAppend(path string) (*os.File, error) {
	f, err := s.openFunc(path)
	if err != nil {
		return nil, fmt.Errorf("open() %q failed (%w)", path, errno.Of(err))
	}
	return f, nil
}

// Write appends p, which should be whole lines, in one write.
func (f *File) Write(p []byte) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	n, err := f.file.Write(p)
	if err != nil {
		return n, fmt.Errorf("write() to %q failed (%w)", f.path, errno.Of(err))
	}
	return n, nil
}

func (f *File) writeLine(_ Level, line []byte) error {
	_, err := f.Write(line)
	return err
}

// Rotated reports whether the file has been renamed or removed since it was opened.
func (f *File) Rotated() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	opened, err := f.file.Stat()
	if err != nil {
		return true
	}
	current, err := os.Stat(f.path)
	return err != nil || !os.SameFile(opened, current)
}

// SetCrashOutput makes the runtime also write crash traces to the currently open file, because a fatal error bypasses
// the Logger.
func (f *File) SetCrashOutput() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return debug.SetCrashOutput(f.file, debug.CrashOptions{}) // SetCrashOutput duplicates the file descriptor
}

// AddFlusher registers b to be flushed before the file is reopened.
func (f *File) AddFlusher(b Flusher) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flushers = append(f.flushers, b)
}

// RemoveFlusher undoes AddFlusher.
func (f *File) RemoveFlusher(b Flusher) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := slices.Index(f.flushers, b); i >= 0 {
		f.flushers = slices.Delete(f.flushers, i, i+1)
	}
}

// reopen flushes the attached buffers, opens the path again and closes the old file.
func (f *File) reopen() error {
	f.mu.RLock()
	flushers := slices.Clone(f.flushers)
	f.mu.RUnlock()
	for _, b := range flushers {
		b.Flush()
	}
	file, err := f.set.openAppend(f.path)
	if err != nil {
		return err
	}
	f.mu.Lock()
	file, f.file = f.file, file
	f.mu.Unlock()
	return file.Close()
}

// Close releases one reference, and closes the file when none are left.
func (f *File) Close() error {
	f.set.mu.Lock()
	f.refs--
	last := f.refs == 0
	if last {
		delete(f.set.files, f.path)
	}
	f.set.mu.Unlock()
	if !last {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.file.Close()
}
