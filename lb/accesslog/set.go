package accesslog

import (
	"cmp"
	"container/list"
	"errors"
	"fmt"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/variable"
)

// Options holds the dependencies of a LogSet.
type Options struct {
	Outputs         *errorlog.OutputSet // opens files and syslog senders
	Variables       variable.Namespace  // variables available to formats
	Formats         []*config.LogFormat
	ErrorLog        *errorlog.Logger // receives write errors; may be nil
	Tasks           *task.Supervisor // may be nil
	BaseDir         string           // base directory for relative log paths that contain variables
	IncludeTraceIDs bool             // the weir_json log format includes the OpenTelemetry IDs
	// DocumentRootExists reports whether the request's document root exists. Files with variables in their path are written
	// only if it does, so that clients cannot create files by inventing hosts. If nil, the check is skipped.
	DocumentRootExists func(variable.Source) bool
}

// LogSet holds the formats and sinks of one configuration. Open is called by one goroutine while the configuration is
// compiled; the Logs that it returns are safe for concurrent use.
type LogSet struct {
	opts              Options
	formats           map[string]formatter
	sinks             map[string]openedSink
	variablePathFiles *variablePathFileCache
	bufPool           sync.Pool // holds *[]byte line buffers
}

// openedSink is a sink and the parameters that it was opened with.
type openedSink struct {
	sink       sink
	bufferOpts bufferOptions
}

// NewLogSet returns an empty LogSet.
func NewLogSet(o Options) *LogSet {
	return &LogSet{
		opts:    o,
		formats: map[string]formatter{},
		sinks:   map[string]openedSink{},
		variablePathFiles: &variablePathFileCache{
			outputs:     o.Outputs,
			pathPrefix:  o.BaseDir,
			errReporter: &errorReporter{log: o.ErrorLog},
			byName:      map[string]*list.Element{},
		},
	}
}

// Open returns the Log for an `access_log` setting, or nil if logging is off.
func (s *LogSet) Open(logs []config.AccessLog) (*Log, error) {
	if len(logs) == 0 {
		return nil, nil
	}
	l := &Log{logSet: s, directives: make([]logDirective, 0, len(logs))}
	for i := range logs {
		e, err := s.compileDirective(&logs[i])
		if err != nil {
			return nil, err
		}
		l.directives = append(l.directives, e)
	}
	return l, nil
}

func (s *LogSet) compileDirective(a *config.AccessLog) (e logDirective, err error) {
	e.format, err = s.compileFormat(a)
	if err != nil {
		return e, err
	}
	if !a.If.IsZero() {
		e.condition, err = variable.CompileConfig(s.opts.Variables, a.If)
		if err != nil {
			return e, err
		}
	}
	if a.Syslog != nil {
		e.sink, err = s.syslogSink(a)
		return e, err
	}
	e.path, err = variable.CompileConfig(s.opts.Variables, a.Path)
	if err != nil {
		return e, err
	}
	if path, static := e.path.ConstantValue(); static {
		e.sink, err = s.fileSink(a, string(path))
	} else if a.Buffer > 0 {
		err = a.Pos.Errorf("buffered logs cannot have variables in name")
	}
	return e, err
}

func (s *LogSet) compileFormat(a *config.AccessLog) (formatter, error) {
	if f := s.formats[a.Format]; f != nil {
		return f, nil
	}
	for _, c := range s.opts.Formats {
		if c.Name == a.Format {
			f, err := Compile(s.opts.Variables, c)
			if err != nil {
				return nil, err
			}
			s.formats[a.Format] = f
			return f, nil
		}
	}
	if a.Format == config.JSONLogFormat {
		s.formats[a.Format] = compileJSON(s.opts.Variables, s.opts.IncludeTraceIDs)
		return s.formats[a.Format], nil
	}
	return nil, a.Pos.Errorf("unknown log format %q", a.Format)
}

func (s *LogSet) fileSink(a *config.AccessLog, path string) (sink, error) {
	b := bufferOptions{size: a.Buffer, flushInterval: a.Flush, gzipLevel: a.Gzip}
	if o, ok := s.sinks[path]; ok {
		if o.bufferOpts != b {
			return nil, a.Pos.Errorf("access_log %q already defined with conflicting parameters", path)
		}
		return o.sink, nil
	}
	f, err := s.opts.Outputs.OpenFile(path)
	if err != nil {
		return nil, errorWithConfigPos(a.Pos, err)
	}
	buffer, err := newBufferedSink(f, cmp.Or(b, bufferOptions{size: maxBatchBytes}), &errorReporter{log: s.opts.ErrorLog, tasks: s.opts.Tasks})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	var out sink = buffer
	if b.size == 0 {
		out = &groupCommitSink{bufferedSink: buffer}
	}
	s.sinks[path] = openedSink{out, b}
	return out, nil
}

func (s *LogSet) syslogSink(a *config.AccessLog) (sink, error) {
	o := errorlog.SyslogOptions{
		Server: a.Syslog.Server, Facility: a.Syslog.Facility, Tag: a.Syslog.Tag, NoHost: a.Syslog.NoHost,
	}
	if a.Syslog.Severity != "" {
		var err error
		o.Severity, err = errorlog.ParseLevel(a.Syslog.Severity)
		if err != nil {
			return nil, errorWithConfigPos(a.Pos, err)
		}
	}
	key := fmt.Sprintf("syslog:%+v", o)
	if known, ok := s.sinks[key]; ok {
		return known.sink, nil
	}
	sender, err := s.opts.Outputs.OpenSyslog(o)
	if err != nil {
		return nil, errorWithConfigPos(a.Pos, err)
	}
	out := &directSink{sender, &errorReporter{log: s.opts.ErrorLog}}
	s.sinks[key] = openedSink{sink: out}
	return out, nil
}

func (s *LogSet) documentRootExists(src variable.Source) bool {
	return s.opts.DocumentRootExists == nil || s.opts.DocumentRootExists(src)
}

func (s *LogSet) acquireBuffer() *[]byte {
	if b, ok := s.bufPool.Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, 0, 1024)
	return &b
}

func (s *LogSet) releaseBuffer(b *[]byte) {
	const maxPooledBufferSize = 32 << 10 // one unusual line must not pin a large buffer
	if cap(*b) <= maxPooledBufferSize {
		s.bufPool.Put(b)
	}
}

// DisableBuffering flushes all buffers and disables buffering. It is called when the configuration is retired, while
// requests may still be in flight. s may be nil.
func (s *LogSet) DisableBuffering() {
	if s == nil {
		return
	}
	for _, o := range s.sinks {
		if b, ok := o.sink.(*bufferedSink); ok {
			b.disableBuffering()
		}
	}
}

// Close flushes all buffers and releases the outputs. Nothing may be logged afterwards.
func (s *LogSet) Close() error {
	var errs []error
	for _, o := range s.sinks {
		errs = append(errs, o.sink.close())
	}
	clear(s.sinks)
	errs = append(errs, s.variablePathFiles.close())
	return errors.Join(errs...)
}

// errorWithConfigPos adds a directive's position to err.
func errorWithConfigPos(p config.Pos, err error) error {
	if p.IsZero() {
		return err
	}
	return fmt.Errorf("%w in %s", err, p)
}

// EndCompilation drops what only Open needs, so that a Log does not keep all variables of its configuration in memory.
func (s *LogSet) EndCompilation() {
	s.opts.Variables = nil
	s.opts.Formats = nil
	s.formats = nil
}
