package accesslog

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/variable"
)

// Options holds the dependencies of a Set.
type Options struct {
	Outputs   *errorlog.Set      // opens files and syslog senders
	Variables variable.Namespace // variables available to formats
	Formats   []*config.LogFormat
	Errors    *errorlog.Logger // receives write errors; may be nil
	Prefix    string           // base directory for relative paths with variables
	// RootExists reports whether the request's document root exists. Files with variables in their path are written
	// only if it does, so that clients cannot create files by inventing hosts. If nil, the check is skipped.
	RootExists func(variable.Source) bool
}

// Set holds the formats and sinks of one configuration. Open is called by one goroutine while the configuration is
// compiled; the Logs that it returns are safe for concurrent use.
type Set struct {
	opts    Options
	formats map[string]*Format
	sinks   map[string]openSink
	dynamic *dynamicFiles
	bufPool sync.Pool // of *[]byte
}

// openSink is a sink and the parameters that it was opened with.
type openSink struct {
	sink   sink
	buffer bufferOptions
}

// NewSet returns an empty Set.
func NewSet(o Options) *Set {
	return &Set{
		opts:    o,
		formats: map[string]*Format{},
		sinks:   map[string]openSink{},
		dynamic: newDynamicFiles(o.Outputs, o.Prefix, &errorReporter{log: o.Errors}),
	}
}

// Open returns the Log for an `access_log` setting, or nil if logging is off.
func (s *Set) Open(logs []config.AccessLog) (*Log, error) {
	if len(logs) == 0 {
		return nil, nil
	}
	l := &Log{set: s, entries: make([]entry, 0, len(logs))}
	for i := range logs {
		e, err := s.newEntry(&logs[i])
		if err != nil {
			return nil, err
		}
		l.entries = append(l.entries, e)
	}
	return l, nil
}

func (s *Set) newEntry(a *config.AccessLog) (e entry, err error) {
	if e.format, err = s.compileFormat(a); err != nil {
		return e, err
	}
	if !a.If.IsZero() {
		if e.condition, err = variable.CompileConfig(s.opts.Variables, a.If); err != nil {
			return e, err
		}
	}
	if a.Syslog != nil {
		e.sink, err = s.syslogSink(a)
		return e, err
	}
	if e.path, err = variable.CompileConfig(s.opts.Variables, a.Path); err != nil {
		return e, err
	}
	if path, static := e.path.Static(); static {
		e.sink, err = s.fileSink(a, string(path))
	} else if a.Buffer > 0 {
		err = a.Pos.Errorf("buffered logs cannot have variables in name")
	}
	return e, err
}

func (s *Set) compileFormat(a *config.AccessLog) (*Format, error) {
	if f := s.formats[a.Format]; f != nil {
		return f, nil
	}
	for _, c := range s.opts.Formats {
		if c.Name == a.Format {
			f, err := Compile(s.opts.Variables, c)
			s.formats[a.Format] = f
			return f, err
		}
	}
	return nil, a.Pos.Errorf("unknown log format %q", a.Format)
}

func (s *Set) fileSink(a *config.AccessLog, path string) (sink, error) {
	b := bufferOptions{size: a.Buffer, flush: a.Flush, gzip: a.Gzip}
	if o, ok := s.sinks[path]; ok {
		if o.buffer != b {
			return nil, a.Pos.Errorf("access_log %q already defined with conflicting parameters", path)
		}
		return o.sink, nil
	}
	f, err := s.opts.Outputs.OpenFile(path)
	if err != nil {
		return nil, withPos(a.Pos, err)
	}
	buffer, err := newBufferedSink(f, cmp.Or(b, bufferOptions{size: batchSize}), &errorReporter{log: s.opts.Errors})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	var out sink = buffer
	if b.size == 0 {
		out = &batchedSink{bufferedSink: buffer}
	}
	s.sinks[path] = openSink{out, b}
	return out, nil
}

func (s *Set) syslogSink(a *config.AccessLog) (sink, error) {
	o := errorlog.SyslogOptions{
		Server: a.Syslog.Server, Facility: a.Syslog.Facility, Tag: a.Syslog.Tag, NoHost: a.Syslog.NoHost,
	}
	if a.Syslog.Severity != "" {
		var err error
		if o.Severity, err = errorlog.ParseLevel(a.Syslog.Severity); err != nil {
			return nil, withPos(a.Pos, err)
		}
	}
	key := fmt.Sprintf("syslog:%+v", o)
	if known, ok := s.sinks[key]; ok {
		return known.sink, nil
	}
	sender, err := s.opts.Outputs.OpenSyslog(o)
	if err != nil {
		return nil, withPos(a.Pos, err)
	}
	out := &directSink{sender, &errorReporter{log: s.opts.Errors}}
	s.sinks[key] = openSink{sink: out}
	return out, nil
}

func (s *Set) rootExists(src variable.Source) bool {
	return s.opts.RootExists == nil || s.opts.RootExists(src)
}

// acquireBuffer returns a pooled buffer for one line.
func (s *Set) acquireBuffer() *[]byte {
	if b, ok := s.bufPool.Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, 0, 1024)
	return &b
}

func (s *Set) releaseBuffer(b *[]byte) {
	const maxPooled = 32 << 10 // one unusual line must not pin a large buffer
	if cap(*b) <= maxPooled {
		s.bufPool.Put(b)
	}
}

// WriteThrough flushes all buffers and disables buffering. It is called when the configuration is retired, while
// requests may still be in flight. s may be nil.
func (s *Set) WriteThrough() {
	if s == nil {
		return
	}
	for _, o := range s.sinks {
		if b, ok := o.sink.(*bufferedSink); ok {
			b.writeThrough()
		}
	}
}

// Close flushes all buffers and releases the outputs. Nothing may be logged afterwards.
func (s *Set) Close() error {
	var errs []error
	for _, o := range s.sinks {
		errs = append(errs, o.sink.close())
	}
	clear(s.sinks)
	errs = append(errs, s.dynamic.close())
	return errors.Join(errs...)
}

// withPos adds a directive's position to err.
func withPos(p config.Pos, err error) error {
	if p.IsZero() {
		return err
	}
	return fmt.Errorf("%w in %s", err, p)
}
