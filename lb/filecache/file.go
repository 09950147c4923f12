// Package filecache caches the parsed contents of files. A changed file takes effect almost immediately, and reading an
// unchanged one costs next to nothing.
package filecache

import (
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/fifo"
)

// Cache is a set of files that share a parser. T is the parsed form of a file.
type Cache[T any] struct {
	parse func(name string, text []byte) (T, error)

	mu     sync.Mutex
	byName map[string]*File[T]
}

// NewCache returns an empty cache that parses files with parse.
func NewCache[T any](parse func(name string, text []byte) (T, error)) *Cache[T] {
	return &Cache[T]{parse: parse, byName: map[string]*File[T]{}}
}

// maxFiles limits the number of cached files, because clients may influence the names.
const maxFiles = 1000

// Get returns the cache entry for name, whether or not the file exists.
func (f *Cache[T]) Get(name []byte) *File[T] {
	f.mu.Lock()
	defer f.mu.Unlock()
	file := f.byName[string(name)]
	if file == nil {
		if len(f.byName) >= maxFiles {
			clear(f.byName)
		}
		file = &File[T]{cache: f, name: string(name), cName: append(slices.Clone(name), 0)}
		f.byName[file.name] = file
	}
	return file
}

// NewInMemoryFile returns a File whose contents are always the parsed text. It does not exist on disk and is not added to the
// cache.
func (f *Cache[T]) NewInMemoryFile(name string, text []byte) (*File[T], error) {
	content, err := f.parse(name, text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	file := &File[T]{cache: f, name: name}
	r := &snapshot[T]{parsedContent: content}
	r.lastStatNanos.Store(math.MaxInt64) // no file backs this entry, so it must never be due for a stat call
	file.current.Store(r)
	return file, nil
}

// File is an entry of a Cache.
type File[T any] struct {
	cache   *Cache[T]
	name    string
	cName   []byte     // name with a terminating NUL
	mu      sync.Mutex // held while reloading
	current atomic.Pointer[snapshot[T]]
}

// snapshot is the parsed content of a file at one point in time.
type snapshot[T any] struct {
	parsedContent    T
	stamp            fileStamp
	recentlyModified bool         // the file was read within mtimeGranularity of its last change, so another change might leave its mtime the same
	lastStatNanos    atomic.Int64 // when the file was last found unchanged, in Unix nanoseconds
}

// fileStamp detects that a file has been replaced or modified.
type fileStamp struct {
	device, inode uint64
	size          int64
	mtime, ctime  syscall.Timespec
}

const (
	// minStatInterval is how long a file is assumed unchanged without a stat call.
	minStatInterval = 5 * time.Millisecond
	// mtimeGranularity is the coarsest timestamp resolution expected of a file system.
	mtimeGranularity = 20 * time.Millisecond
	// maxFileSize is the largest file that is loaded, in bytes. A larger one probably means that the path is wrong.
	maxFileSize = 64 << 20
)

// Name returns the file's name.
func (f *File[T]) Name() string { return f.name }

// Read returns the parsed current contents of the file.
func (f *File[T]) Read() (value T, err error) {
	now := time.Now()
	if r := f.current.Load(); r != nil && now.UnixNano()-r.lastStatNanos.Load() < int64(minStatInterval) {
		return r.parsedContent, nil
	}
	s, err := f.stat()
	if err != nil {
		return value, err
	}
	if r := f.current.Load(); r.isCurrent(&s) {
		r.lastStatNanos.Store(now.UnixNano())
		return r.parsedContent, nil
	}
	return f.reload(now)
}

func (r *snapshot[T]) isCurrent(s *fileStamp) bool {
	return r != nil && r.stamp == *s && !r.recentlyModified
}

// stat returns the file's stamp. Unlike os.Stat it does not allocate, because it runs on the request path.
func (f *File[T]) stat() (fileStamp, error) {
	var stat syscall.Stat_t
	code := syscall.EINTR
	if strings.IndexByte(f.name, 0) >= 0 {
		code = syscall.EINVAL
	}
	for code == syscall.EINTR {
		_, _, code = syscall.Syscall6(unix.SYS_NEWFSTATAT, atFDCWD, uintptr(unsafe.Pointer(&f.cName[0])), uintptr(unsafe.Pointer(&stat)), 0, 0, 0)
	}
	if code != 0 {
		return fileStamp{}, &fs.PathError{Op: "stat", Path: f.name, Err: code}
	}
	return stampOf(&stat), nil
}

// atFDCWD is AT_FDCWD as a system call argument.
const atFDCWD = ^uintptr(-unix.AT_FDCWD - 1)

func stampOf(s *syscall.Stat_t) fileStamp {
	return fileStamp{device: uint64(s.Dev), inode: s.Ino, size: s.Size, mtime: s.Mtim, ctime: s.Ctim}
}

// reload reads and parses the file. Concurrent callers share the result.
func (f *File[T]) reload(now time.Time) (value T, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	file, err := fifo.OpenFile(f.name, os.O_RDONLY, 0)
	if err != nil {
		return value, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return value, err
	}
	r := &snapshot[T]{stamp: stampOf(info.Sys().(*syscall.Stat_t)), recentlyModified: now.Sub(info.ModTime()).Abs() < mtimeGranularity}
	r.lastStatNanos.Store(now.UnixNano())
	if last := f.current.Load(); last.isCurrent(&r.stamp) {
		return last.parsedContent, nil
	}
	text, err := io.ReadAll(io.LimitReader(fifo.NewReader(file), maxFileSize+1))
	if err != nil {
		return value, err
	}
	if len(text) > maxFileSize {
		return value, fmt.Errorf("file %s exceeds the size limit of %d MB; check the path", f.name, maxFileSize>>20)
	}
	r.parsedContent, err = f.cache.parse(f.name, text)
	if err != nil {
		return value, fmt.Errorf("%s: %w", f.name, err)
	}
	f.current.Store(r)
	return r.parsedContent, nil
}
