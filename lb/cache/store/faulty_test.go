package store

import (
	"io/fs"
	"os"
	"strings"
	"sync"
	"syscall"
)

// faultyFS wraps the real file system and injects errors on demand.
type faultyFS struct {
	osFileSystem
	mu    sync.Mutex
	fails map[string]syscall.Errno // by operation
	free  int64                    // if nonzero, the result of FreeSpace
}

func (s *faultyFS) fail(op string, errno syscall.Errno) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fails == nil {
		s.fails = map[string]syscall.Errno{}
	}
	s.fails[op] = errno
}

func (s *faultyFS) setFreeSpace(free int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = free
}

func (s *faultyFS) clearFailures() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fails = nil
}

func (s *faultyFS) check(op, path string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if errno := s.fails[op]; errno != 0 {
		return &fs.PathError{Op: op, Path: path, Err: errno}
	}
	return nil
}

func (s *faultyFS) Open(path string) (*os.File, error) {
	if err := s.check("open", path); err != nil {
		return nil, err
	}
	return s.osFileSystem.Open(path)
}

func (s *faultyFS) OpenReadWrite(path string) (*os.File, error) {
	if err := s.check("change", path); err != nil {
		return nil, err
	}
	return s.osFileSystem.OpenReadWrite(path)
}

func (s *faultyFS) Create(path string) (*os.File, error) {
	if err := s.check("create", path); err != nil {
		return nil, err
	}
	return s.osFileSystem.Create(path)
}

func (s *faultyFS) WriteAt(f *os.File, p []byte, offset int64) error {
	if err := s.check("write", f.Name()); err != nil {
		return err
	}
	return s.osFileSystem.WriteAt(f, p, offset)
}

func (s *faultyFS) Preallocate(f *os.File, size int64) error {
	if err := s.check("fallocate", f.Name()); err != nil {
		return err
	}
	return s.osFileSystem.Preallocate(f, size)
}

func (s *faultyFS) Rename(from, to string) error {
	if err := s.check("rename", from); err != nil && !strings.HasPrefix(from, to) {
		return err
	}
	return s.osFileSystem.Rename(from, to)
}

func (s *faultyFS) Remove(path string) error {
	if err := s.check("unlink", path); err != nil {
		return err
	}
	return s.osFileSystem.Remove(path)
}

func (s *faultyFS) Mkdir(path string) error {
	if err := s.check("mkdir", path); err != nil {
		return err
	}
	return s.osFileSystem.Mkdir(path)
}

func (s *faultyFS) FreeSpace(path string) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.free != 0 {
		return s.free, nil
	}
	return s.osFileSystem.FreeSpace(path)
}
