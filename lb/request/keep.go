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
	"github.com/weir-lb/weir/config/errno"
)

// Keeping says where a body that is taken in goes.
type Keeping struct {
	Memory int64  // bytes kept in memory; a larger body goes into a file
	Dir    string // of the file
	Named  config.BodyFile
	Levels [3]int // of the folders in Dir, for files with names
}

// NewKeeping returns what the settings of a location say.
func NewKeeping(s *config.Settings) Keeping {
	k := Keeping{Memory: s.ClientBodyBufferSize, Dir: s.ClientBodyTempPath.Path, Named: s.BodyFile, Levels: s.ClientBodyTempPath.Levels}
	if k.Named != config.BodyFileOff {
		k.Memory = -1
	}
	return k
}

// Keep takes the whole body in, so that it can be sent more than once. What
// has arrived with the head stays where it is. An error is one of Next, or
// tells that the file could not be written (500).
func (b *Body) Keep(k Keeping) *Error {
	switch {
	case b.Kept:
		return nil
	case b.Framing == FramingNone || b.Source == nil:
		b.Kept = true
		return nil
	case k.Named == config.BodyFileOff && b.KeepArrived():
	default:
		if err := b.collect(k); err != nil {
			b.passing = k.Named != config.BodyFileOff // nobody wants a part
			b.GiveUp()
			return err
		}
	}
	if k.Named == config.BodyFileOff && b.Size > k.Memory {
		b.large = new(k)
	}
	return nil
}

// KeepArrived is Keep for a body that has arrived whole; false where more of
// it is to come, and nothing was taken in.
func (b *Body) KeepArrived() bool {
	if b.Kept || b.Source == nil {
		return b.Kept
	}
	p, ok := b.Source.Whole()
	if ok {
		b.Memory, b.Size, b.Kept = p, int64(len(p)), true
		b.Received = b.Size
	}
	return ok
}

func (b *Body) collect(k Keeping) *Error {
	if b.Length > 0 && k.Memory > 0 {
		b.Memory = make([]byte, 0, min(b.Length, k.Memory))
	}
	for {
		p, err := b.Next()
		if errors.Is(err, io.EOF) {
			b.Kept = true
			return nil
		}
		if err != nil {
			if e, ok := errors.AsType[*Error](err); ok {
				return e
			}
			return &Error{Source: Downstream, Status: 400, Reason: "client sent a broken body", Cause: err}
		}
		if err := b.store(p, k); err != nil {
			return &Error{Source: Internal, Status: 500, Reason: "a client request body could not be kept", Cause: err}
		}
	}
}

func (b *Body) store(p []byte, k Keeping) error {
	b.Size += int64(len(p))
	if b.File == nil {
		if b.Size <= k.Memory {
			b.Memory = append(b.Memory, p...)
			return nil
		}
		file, err := k.open()
		if err != nil {
			return fmt.Errorf("open() %q failed (%w)", k.Dir, errno.Of(err))
		}
		b.File, b.passing = file, k.Named == config.BodyFileClean
		p, b.Memory = append(b.Memory, p...), nil
	}
	if _, err := b.File.Write(p); err != nil {
		return fmt.Errorf("write() %q failed (%w)", k.Dir, errno.Of(err))
	}
	return nil
}

// unnamed asks open(2) for a file that never gets a name (O_TMPFILE).
const unnamed = 0x400000 | syscall.O_DIRECTORY

// OpenTemporary makes a file without a name in a folder, which it makes if it
// is not there: the file is gone with the process.
func OpenTemporary(dir string) (*os.File, error) {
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
	f, err := os.OpenFile(dir, os.O_RDWR|unnamed, 0o600)
	if !errors.Is(err, syscall.EOPNOTSUPP) && !errors.Is(err, syscall.EISDIR) {
		return f, err
	}
	// A file system that does not know of it: named for a moment.
	if f, err = os.CreateTemp(dir, ""); err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, fmt.Errorf("unlink: %w", errors.Join(err, f.Close()))
	}
	return f, nil
}

// Copy returns what Keep holds once more, with memory and a file of its own.
func (b *Body) Copy() (c Body, err error) {
	if !b.Kept {
		return c, nil
	}
	c = Body{Framing: b.Framing, Length: b.Length, Received: b.Received, Kept: true, Memory: bytes.Clone(b.Memory), Size: b.Size, large: b.large}
	if b.File != nil {
		fd, _, e := syscall.Syscall(syscall.SYS_FCNTL, b.File.Fd(), syscall.F_DUPFD_CLOEXEC, 0)
		if e != 0 {
			return Body{}, e
		}
		c.File = os.NewFile(fd, b.File.Name())
	}
	return c, nil
}

// open makes the file of a body, which has a name only where an application is to
// read it (`client_body_in_file_only`).
func (k *Keeping) open() (file *os.File, err error) {
	if k.Named == config.BodyFileOff {
		return OpenTemporary(k.Dir)
	}
	_, err = k.create(func(path string) (err error) {
		file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	return file, err
}

// create calls try with random paths below Dir until one does not exist yet, and returns that path.
func (k *Keeping) create(try func(path string) error) (string, error) {
	for {
		name, dir := fmt.Sprintf("%010d", rand.Int64N(1e10)), k.Dir
		end := len(name)
		for _, n := range k.Levels {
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
	case b.large == nil && b.File != nil:
		return b.File.Name(), nil
	case b.large != nil && b.link == "":
		b.link, err = b.large.create(b.saveAs)
	}
	return b.link, err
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

// Release gives back what Keep holds.
func (b *Body) Release() {
	if b.File != nil {
		if b.passing {
			_ = os.Remove(b.File.Name()) // the application may have taken it away
		}
		_ = b.File.Close() // an unnamed file that nobody will read
	}
	if b.link != "" {
		_ = os.Remove(b.link) // the application may have moved it
	}
	b.clearKept()
}
