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
	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/wire"
)

// BodyBufferOptions specifies where a request body is buffered.
type BodyBufferOptions struct {
	MaxMemory    int64  // in bytes; a larger body is written to a file
	Dir          string // directory for temporary files
	FileMode     config.BodyInFileMode
	SubdirLevels [3]int // name lengths of the subdirectories of Dir, for named files
}

// NewBufferOptions returns the body buffering options of a location.
func NewBufferOptions(s *config.Settings) BodyBufferOptions {
	opts := BodyBufferOptions{
		MaxMemory:    s.ClientBodyBufferSize,
		Dir:          s.ClientBodyTempPath.Path,
		FileMode:     s.BodyFile,
		SubdirLevels: s.ClientBodyTempPath.Levels,
	}
	if opts.FileMode != config.BodyFileOff {
		opts.MaxMemory = -1
	}
	return opts
}

// Buffer reads the whole body so that it can be sent more than once. A body that arrived with the header is not copied.
// The error comes from Next, or has status 500 if the file could not be written.
func (b *Body) Buffer(opts BodyBufferOptions) *Error {
	needsEmptyFile := b.DeclaredEmpty && opts.FileMode != config.BodyFileOff
	switch {
	case b.Buffered:
		return nil
	case (b.Framing == FramingNone || b.Source == nil) && !needsEmptyFile:
		b.Buffered = true
		return nil
	case opts.FileMode == config.BodyFileOff && b.BufferIfFullyReceived(opts.MaxMemory):
	default:
		if err := b.readAll(opts); err != nil {
			b.removeFileOnRelease = opts.FileMode != config.BodyFileOff // do not leave a partial file behind
			b.Discard()
			return err
		}
	}
	if opts.FileMode == config.BodyFileOff && b.BufferedSize > opts.MaxMemory {
		b.requestBodyFileVarOptions = new(opts)
	}
	return nil
}

// BufferIfFullyReceived is like Buffer for a body that has already been received in full. Otherwise it consumes nothing and
// returns false. maxMemory is as in BodyBufferOptions.
func (b *Body) BufferIfFullyReceived(maxMemory int64) bool {
	if b.Buffered || b.Source == nil {
		return b.Buffered
	}
	p, ok := b.Source.ReadIfComplete()
	if ok {
		b.InMemory = p
		b.BufferedSize = int64(len(p))
		b.Buffered = true
		b.BytesReceived = b.BufferedSize
		b.exceedsMaxMemory = b.BufferedSize > maxMemory
	}
	return ok
}

// maxPreallocatedBody limits the memory that a Content-Length reserves before the body has arrived.
const maxPreallocatedBody = 1 << 20

func (b *Body) readAll(opts BodyBufferOptions) *Error {
	if n, ok := b.Source.(ConfigNarrower); ok { // an upload may take long
		n.NarrowConfig()
	}
	if source, ok := b.Source.(requestHolder); ok {
		source.Request().BeginWait(WaitCause{Stage: activity.StageRequestBody})
		defer source.Request().EndWait()
	}
	if source, ok := b.Source.(BufferingSource); ok {
		source.BeginBuffering()
		defer source.EndBuffering()
	}
	if b.DeclaredLength > 0 && opts.MaxMemory > 0 {
		b.InMemory = make([]byte, 0, min(b.DeclaredLength, opts.MaxMemory, maxPreallocatedBody))
	}
	for {
		p, err := b.Next()
		atEnd := errors.Is(err, io.EOF)
		if err != nil && !atEnd {
			if e, ok := errors.AsType[*Error](err); ok {
				return e
			}
			return &Error{Source: Downstream, Status: 400, Reason: "client sent an invalid request body", Cause: err}
		}
		if !atEnd || b.BufferedSize == 0 { // an empty body may need a file too
			if err := b.appendChunk(p, opts); err != nil {
				return &Error{Source: Internal, Status: 500, Reason: "cannot buffer client request body", Cause: err}
			}
		}
		if atEnd {
			b.Buffered = true
			return nil
		}
	}
}

func (b *Body) appendChunk(p []byte, opts BodyBufferOptions) error {
	b.BufferedSize += int64(len(p))
	if b.File == nil {
		if b.BufferedSize <= opts.MaxMemory {
			b.InMemory = append(b.InMemory, p...)
			return nil
		}
		var file *os.File
		err := wire.RetryOutOfFDs(b.shedConns, func() (err error) {
			file, err = opts.createFile()
			return err
		})
		if err != nil {
			return fmt.Errorf("open() %q failed (%w)", opts.Dir, errno.Of(err))
		}
		b.File = file
		b.removeFileOnRelease = opts.FileMode == config.BodyFileClean
		p = append(b.InMemory, p...)
		b.InMemory = nil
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
	f, err = os.CreateTemp(dir, "")
	if err != nil {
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
	c = Body{
		Framing:                   b.Framing,
		DeclaredLength:            b.DeclaredLength,
		BytesReceived:             b.BytesReceived,
		Buffered:                  true,
		InMemory:                  bytes.Clone(b.InMemory),
		BufferedSize:              b.BufferedSize,
		requestBodyFileVarOptions: b.requestBodyFileVarOptions,
	}
	c.exceedsMaxMemory = b.exceedsMaxMemory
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
func (opts *BodyBufferOptions) createFile() (file *os.File, err error) {
	if opts.FileMode == config.BodyFileOff {
		return OpenTempFile(opts.Dir)
	}
	_, err = opts.createUniquePath(func(path string) (err error) {
		file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	return file, err
}

// createUniquePath calls try with random paths under Dir until one does not exist yet, and returns that path.
func (opts *BodyBufferOptions) createUniquePath(try func(path string) error) (string, error) {
	for {
		name := fmt.Sprintf("%010d", rand.Int64N(1e10))
		dir := opts.Dir
		end := len(name)
		for _, n := range opts.SubdirLevels {
			n = min(n, end)
			if n > 0 {
				dir = filepath.Join(dir, name[end-n:end])
				end = end - n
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

// fileName returns $request_body_file: the name of the file that holds the body, or "" if the body fits in
// client_body_buffer_size. An unnamed temporary file gets a name only on this call, so that a crash normally leaves no
// file behind.
func (b *Body) fileName() (name string, err error) {
	switch {
	case b.requestBodyFileVarOptions == nil && b.File != nil:
		return b.File.Name(), nil
	case b.requestBodyFileVarOptions != nil && b.requestBodyFileVarPath == "":
		b.requestBodyFileVarPath, err = b.requestBodyFileVarOptions.createUniquePath(b.saveAs)
	}
	return b.requestBodyFileVarPath, err
}

// saveAs creates a file with the body: a hard link if possible, otherwise a copy.
func (b *Body) saveAs(path string) error {
	var body io.Reader = bytes.NewReader(b.InMemory)
	if b.File != nil {
		if linkUnnamed(b.File, path) {
			return nil
		}
		body = io.NewSectionReader(b.File, 0, b.BufferedSize)
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, body)
	err = errors.Join(err, file.Close())
	if err != nil {
		_ = os.Remove(path) // Ignore this error: the write error is the one to report.
	}
	return err
}

// linkUnnamed gives a name to a file opened with O_TMPFILE and reports whether that succeeded.
// os.Link cannot do it: it does not follow the link in /proc.
func linkUnnamed(f *os.File, path string) bool {
	const atSymlinkFollow = 0x400
	atFDCWD := -100
	from := fmt.Appendf(nil, "/proc/self/fd/%d\x00", f.Fd())
	to := []byte(path + "\x00")
	_, _, e := syscall.Syscall6(syscall.SYS_LINKAT, uintptr(atFDCWD), uintptr(unsafe.Pointer(&from[0])),
		uintptr(atFDCWD), uintptr(unsafe.Pointer(&to[0])), atSymlinkFollow, 0)
	return e == 0
}

// Release frees the buffered body and its files.
func (b *Body) Release() {
	if b.File != nil {
		if b.removeFileOnRelease {
			_ = os.Remove(b.File.Name()) // The error is ignored: the upstream application may have moved the request body file.
		}
		_ = b.File.Close() // the contents are no longer needed
	}
	if b.requestBodyFileVarPath != "" {
		_ = os.Remove(b.requestBodyFileVarPath) // The error is ignored: the upstream application may have moved $request_body_file.
	}
	b.clearBuffered()
}
