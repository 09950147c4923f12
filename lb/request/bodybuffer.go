package request

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"unsafe"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
)

// BufferOptions specifies where a request body is buffered.
type BufferOptions struct {
	MaxMemory int64  // in bytes; a larger body is written to a file
	Dir       string // directory for temporary files
	FileMode  config.BodyFile
	Levels    [3]int // name lengths of the subdirectories of Dir, for named files
}

// NewBufferOptions returns the body buffering options of a location.
func NewBufferOptions(s *config.Settings) BufferOptions {
	opts := BufferOptions{MaxMemory: s.ClientBodyBufferSize, Dir: s.ClientBodyTempPath.Path, FileMode: s.BodyFile, Levels: s.ClientBodyTempPath.Levels}
	if opts.FileMode != config.BodyFileOff {
		opts.MaxMemory = -1
	}
	return opts
}

// Buffer reads the whole body so that it can be sent more than once. A body that arrived with the header is not copied.
// The error comes from Next, or has status 500 if the file could not be written.
func (b *Body) Buffer(opts BufferOptions) *Error {
	switch {
	case b.Buffered:
		return nil
	case b.Framing == FramingNone || b.Source == nil:
		b.Buffered = true
		return nil
	case opts.FileMode == config.BodyFileOff && b.BufferIfComplete():
	default:
		if err := b.readAll(opts); err != nil {
			b.removeFile = opts.FileMode != config.BodyFileOff // do not leave a partial file behind
			b.Discard()
			return err
		}
	}
	if opts.FileMode == config.BodyFileOff && b.Size > opts.MaxMemory {
		b.spillOpts = new(opts)
	}
	return nil
}

// BufferIfComplete is like Buffer for a body that has already been received in full. Otherwise it consumes nothing and
// returns false.
func (b *Body) BufferIfComplete() bool {
	if b.Buffered || b.Source == nil {
		return b.Buffered
	}
	p, ok := b.Source.ReadIfComplete()
	if ok {
		b.Memory, b.Size, b.Buffered = p, int64(len(p)), true
		b.Received = b.Size
	}
	return ok
}

func (b *Body) readAll(opts BufferOptions) *Error {
	if b.Length > 0 && opts.MaxMemory > 0 {
		b.Memory = make([]byte, 0, min(b.Length, opts.MaxMemory))
	}
	for {
		p, err := b.Next()
		if errors.Is(err, io.EOF) {
			b.Buffered = true
			return nil
		}
		if err != nil {
			if e, ok := errors.AsType[*Error](err); ok {
				return e
			}
			return &Error{Source: Downstream, Status: 400, Reason: "client sent a broken body", Cause: err}
		}
		if err := b.store(p, opts); err != nil {
			return &Error{Source: Internal, Status: 500, Reason: "a client request body could not be kept", Cause: err}
		}
	}
}

func (b *Body) store(p []byte, opts BufferOptions) error {
	b.Size += int64(len(p))
	if b.File == nil {
		if b.Size <= opts.MaxMemory {
			b.Memory = append(b.Memory, p...)
			return nil
		}
		file, err := opts.createFile()
		if err != nil {
			return fmt.Errorf("open() %q failed (%w)", opts.Dir, errno.Of(err))
		}
		b.File, b.removeFile = file, opts.FileMode == config.BodyFileClean
		p, b.Memory = append(b.Memory, p...), nil
	}
	if _, err := b.File.Write(p); err != nil {
		return fmt.Errorf("write() %q failed (%w)", opts.Dir, errno.Of(err))
	}
	return nil
}

// oTmpfile is the O_TMPFILE flag of open(2), which creates an unnamed file.
const oTmpfile = 0x400000 | syscall.O_DIRECTORY

// OpenTempFile creates an unnamed file in dir, creating dir if necessary. The file disappears when the process exits.
func OpenTempFile(dir string) (*os.File, error) {
	f, err := openUnnamed(dir)
	if errors.Is(err, os.ErrNotExist) {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		f, err = openUnnamed(dir)
	}
	return f, err
}

func openUnnamed(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|oTmpfile, 0o600)
	if !errors.Is(err, syscall.EOPNOTSUPP) && !errors.Is(err, syscall.EISDIR) {
		return f, err
	}
	// The file system does not support O_TMPFILE: create a file and unlink it.
	if f, err = os.CreateTemp(dir, ""); err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, fmt.Errorf("unlink: %w", errors.Join(err, f.Close()))
	}
	return f, nil
}

// Clone returns a copy of a buffered body with its own memory and file descriptor.
func (b *Body) Clone() (c Body, err error) {
	if !b.Buffered {
		return c, nil
	}
	c = Body{Framing: b.Framing, Length: b.Length, Received: b.Received, Buffered: true, Memory: bytes.Clone(b.Memory), Size: b.Size, spillOpts: b.spillOpts}
	if b.File != nil {
		fd, _, e := syscall.Syscall(syscall.SYS_FCNTL, b.File.Fd(), syscall.F_DUPFD_CLOEXEC, 0)
		if e != 0 {
			return Body{}, e
		}
		c.File = os.NewFile(fd, b.File.Name())
	}
	return c, nil
}

// createFile creates the body's file. It is named only if an application is meant to read it
// (`client_body_in_file_only`).
func (opts *BufferOptions) createFile() (file *os.File, err error) {
	if opts.FileMode == config.BodyFileOff {
		return OpenTempFile(opts.Dir)
	}
	_, err = opts.createUnique(func(path string) (err error) {
		file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	return file, err
}

// createUnique calls try with random paths under Dir until one does not exist yet, and returns that path.
func (opts *BufferOptions) createUnique(try func(path string) error) (string, error) {
	for {
		name, dir := fmt.Sprintf("%010d", rand.Int64N(1e10)), opts.Dir
		end := len(name)
		for _, n := range opts.Levels {
			if n = min(n, end); n > 0 {
				dir, end = filepath.Join(dir, name[end-n:end]), end-n
			}
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return "", err
		}
		path := filepath.Join(dir, name)
		if err := try(path); err == nil {
			return path, nil
		} else if !errors.Is(err, os.ErrExist) {
			return "", err
		}
	}
}

// fileName returns the name of the file that holds the body, or "" for a body that fits the buffer.
// A temporary file is named only on demand, so that a crash normally leaves nothing behind.
func (b *Body) fileName() (name string, err error) {
	switch {
	case b.spillOpts == nil && b.File != nil:
		return b.File.Name(), nil
	case b.spillOpts != nil && b.linkPath == "":
		b.linkPath, err = b.spillOpts.createUnique(b.saveAs)
	}
	return b.linkPath, err
}

// saveAs creates a file with the body: a hard link if possible, otherwise a copy.
func (b *Body) saveAs(path string) error {
	var body io.Reader = bytes.NewReader(b.Memory)
	if b.File != nil {
		if linkUnnamed(b.File, path) {
			return nil
		}
		body = io.NewSectionReader(b.File, 0, b.Size)
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, body)
	if err = errors.Join(err, file.Close()); err != nil {
		_ = os.Remove(path) // err is the cause worth reporting
	}
	return err
}

// linkUnnamed gives a name to a file opened with O_TMPFILE and reports whether that succeeded.
// os.Link cannot do it: it does not follow the link in /proc.
func linkUnnamed(f *os.File, path string) bool {
	const atSymlinkFollow = 0x400
	atFDCWD := -100
	from, to := fmt.Appendf(nil, "/proc/self/fd/%d\x00", f.Fd()), []byte(path+"\x00")
	_, _, e := syscall.Syscall6(syscall.SYS_LINKAT, uintptr(atFDCWD), uintptr(unsafe.Pointer(&from[0])),
		uintptr(atFDCWD), uintptr(unsafe.Pointer(&to[0])), atSymlinkFollow, 0)
	return e == 0
}

// Release frees the buffered body and its files.
func (b *Body) Release() {
	if b.File != nil {
		if b.removeFile {
			_ = os.Remove(b.File.Name()) // the application may have moved it
		}
		_ = b.File.Close() // the contents are no longer needed
	}
	if b.linkPath != "" {
		_ = os.Remove(b.linkPath) // the application may have moved it
	}
	b.clearBuffered()
}
