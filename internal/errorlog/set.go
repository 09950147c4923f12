package errorlog

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/weir-lb/weir/internal/fifo"
)

// Options configures an OutputSet. The zero value uses the settings of the current process.
type Options struct {
	Stderr   io.Writer // os.Stderr if nil
	PID      int       // os.Getpid() if 0
	Hostname string    // sent to syslog; os.Hostname() if empty
	Recent   *Recent   // if not nil, it gets the messages of all Loggers of the set

	// Open opens a log file for appending, creating it if necessary. If nil, OpenAppend is used.
	Open func(path string) (*os.File, error)
}

// OutputSet holds the open log outputs of one balancer, shared by name and reference-counted. It is safe for concurrent use.
type OutputSet struct {
	stderr   io.Writer
	pid      int
	hostname string
	recent   *Recent
	openFunc func(path string) (*os.File, error)

	mu      sync.Mutex
	files   map[string]*File
	syslogs map[SyslogOptions]*Syslog
}

// NewOutputSet returns an empty OutputSet.
func NewOutputSet(o Options) *OutputSet {
	s := &OutputSet{
		stderr: cmp.Or[io.Writer](o.Stderr, os.Stderr), pid: cmp.Or(o.PID, os.Getpid()), hostname: o.Hostname, openFunc: o.Open,
		files: map[string]*File{}, syslogs: map[SyslogOptions]*Syslog{}, recent: o.Recent,
	}
	if s.openFunc == nil {
		s.openFunc = OpenAppend
	}
	if s.hostname == "" {
		// If os.Hostname fails, syslog messages are sent without a host name, as with nohostname.
		s.hostname, _ = os.Hostname()
	}
	return s
}

// OpenAppend opens a log file for appending, and creates it if it is missing. A path that leads to this process's
// stdout or stderr also works when that is a socket, as under journald, which Linux cannot open by name.
func OpenAppend(path string) (*os.File, error) {
	f, err := fifo.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, filePerm)
	var named syscall.Stat_t
	if !errors.Is(err, syscall.ENXIO) || syscall.Stat(path, &named) != nil {
		return f, err
	}
	for _, fd := range []int{syscall.Stdout, syscall.Stderr} {
		var std syscall.Stat_t
		if syscall.Fstat(fd, &std) != nil || std.Dev != named.Dev || std.Ino != named.Ino {
			continue
		}
		duplicate, _, sysErr := syscall.Syscall(syscall.SYS_FCNTL, uintptr(fd), syscall.F_DUPFD_CLOEXEC, 3)
		if sysErr != 0 {
			return nil, sysErr
		}
		return os.NewFile(duplicate, path), nil
	}
	return nil, err
}

// OpenFile opens a log file for appending, or adds a reference if it is already open. Each call must be matched by one
// Close.
func (s *OutputSet) OpenFile(path string) (*File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[path]
	if f == nil {
		file, err := s.openAppend(path)
		if err != nil {
			return nil, err
		}
		f = &File{set: s, path: path, file: file}
		s.files[path] = f
	}
	f.refs++
	return f, nil
}

// OpenSyslog returns a sender for a syslog server, reference-counted like a File. The host name is resolved
// immediately; the socket is opened for the first message.
func (s *OutputSet) OpenSyslog(o SyslogOptions) (*Syslog, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.syslogs[o]
	if l == nil {
		var err error
		l, err = newSyslog(s, o)
		if err != nil {
			return nil, err
		}
		s.syslogs[o] = l
	}
	l.refs++
	return l, nil
}

// Reopen flushes and reopens all files, for log rotation. If a path cannot be opened, the old file stays in use. All
// errors are joined.
func (s *OutputSet) Reopen() error {
	s.mu.Lock()
	open := make([]*File, 0, len(s.files))
	for _, f := range s.files {
		f.refs++ // hold a reference, so that the file is not closed while being reopened
		open = append(open, f)
	}
	s.mu.Unlock()
	var errs []error
	for _, f := range open {
		errs = append(errs, f.reopen(), f.Close())
	}
	return errors.Join(errs...)
}

// Paths returns the paths of the open files, in no particular order.
func (s *OutputSet) Paths() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.files))
}
