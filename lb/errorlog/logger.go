package errorlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"
)

// maxLine is the length, including the newline, at which nginx truncates a line. Log parsers may rely on it.
const maxLine = 2048

// reportInterval limits reports of a full disk or an unreachable syslog server to nginx's rate.
const reportInterval = time.Minute

// Logger writes to the outputs of one `error_log` setting. It is safe for
// concurrent use. A nil Logger drops everything.
type Logger struct {
	level   Level // level of the most verbose output
	outputs []output
	pid     int
	bufPool sync.Pool // of *[]byte
	stderr  io.Writer // receives write errors

	mu         sync.Mutex
	lastReport time.Time // when a write error was last reported
}

// output is one destination of a Logger.
type output struct {
	level Level
	write func(level Level, conn uint64, message string) // set by NewFunc
	lines lineWriter
}

// lineWriter writes whole, newline-terminated lines.
type lineWriter interface {
	writeLine(level Level, line []byte) error
	io.Closer
}

// Target is one `error_log` directive. Exactly one of Path, Stderr and Syslog is set.
type Target struct {
	Level  Level
	Path   string
	Stderr bool
	Syslog *SyslogOptions
}

// Open returns a Logger that writes to all targets. It shares files and sockets with other users of the Set until it is
// closed.
func (s *Set) Open(targets []Target) (*Logger, error) {
	l := &Logger{pid: s.pid, stderr: s.stderr}
	for _, t := range targets {
		w, err := s.openTarget(t)
		if err != nil {
			return nil, errors.Join(err, l.Close())
		}
		l.outputs = append(l.outputs, output{level: t.Level, lines: w})
		l.level = max(l.level, t.Level)
	}
	return l, nil
}

func (s *Set) openTarget(t Target) (lineWriter, error) {
	switch {
	case t.Stderr:
		return streamWriter{s.stderr}, nil
	case t.Syslog != nil:
		return s.OpenSyslog(*t.Syslog)
	default:
		return s.OpenFile(t.Path)
	}
}

// NewFunc returns a Logger that passes each message at or above the given severity to write, which must be safe for
// concurrent use.
func NewFunc(level Level, write func(level Level, conn uint64, message string)) *Logger {
	return &Logger{level: level, outputs: []output{{level: level, write: write}}}
}

// Close releases the outputs. Nothing may be logged afterwards.
func (l *Logger) Close() error {
	if l == nil {
		return nil
	}
	var errs []error
	for _, o := range l.outputs {
		if o.lines != nil {
			errs = append(errs, o.lines.Close())
		}
	}
	return errors.Join(errs...)
}

// Enabled reports whether messages of this level are logged. Callers check it before building a message.
func (l *Logger) Enabled(level Level) bool { return l != nil && level <= l.level }

// Log writes one line. conn is the connection number, or 0 if there is none.
func (l *Logger) Log(level Level, conn uint64, message string) {
	if !l.Enabled(level) {
		return
	}
	var line []byte
	for i := range l.outputs {
		o := &l.outputs[i]
		if level > o.level {
			continue
		}
		if o.write != nil {
			o.write(level, conn, message)
			continue
		}
		if line == nil {
			buf, ok := l.bufPool.Get().(*[]byte)
			if !ok {
				buf = new([]byte)
			}
			defer l.bufPool.Put(buf)
			*buf = l.appendLine((*buf)[:0], level, conn, message)
			line = *buf
		}
		if err := o.lines.writeLine(level, line); err != nil {
			l.reportWriteError(err)
		}
	}
}

// Logf is like Log with fmt.Sprintf formatting, which it skips if the level is disabled.
func (l *Logger) Logf(level Level, conn uint64, format string, args ...any) {
	if l.Enabled(level) {
		l.Log(level, conn, fmt.Sprintf(format, args...))
	}
}

// appendLine formats a whole line. nginx prints PID#TID, which are equal in a single-threaded process, so the PID
// appears twice.
func (l *Logger) appendLine(dst []byte, level Level, conn uint64, message string) []byte {
	dst = time.Now().AppendFormat(dst, "2006/01/02 15:04:05")
	dst = append(dst, " ["...)
	dst = append(dst, level.String()...)
	dst = append(dst, "] "...)
	dst = strconv.AppendInt(dst, int64(l.pid), 10)
	dst = append(dst, '#')
	dst = strconv.AppendInt(dst, int64(l.pid), 10)
	dst = append(dst, ": "...)
	if conn != 0 {
		dst = append(dst, '*')
		dst = strconv.AppendUint(dst, conn, 10)
		dst = append(dst, ' ')
	}
	dst = appendPrintable(dst, message)
	if len(dst) > maxLine-1 {
		dst = dst[:maxLine-1]
	}
	return append(dst, '\n')
}

// appendPrintable escapes control bytes as \xXX, so that client input cannot inject log lines or terminal escape
// sequences.
func appendPrintable(dst []byte, s string) []byte {
	const hex = "0123456789ABCDEF"
	for i := 0; i < len(s) && len(dst) < maxLine; i++ {
		if c := s[i]; c < ' ' && c != '\t' || c == 0x7f {
			dst = append(dst, '\\', 'x', hex[c>>4], hex[c&15])
		} else if c == 0xc2 && i+1 < len(s) && s[i+1]&0xe0 == 0x80 { // U+0080 to U+009F, such as CSI
			i++
			dst = append(dst, '\\', 'x', 'C', '2', '\\', 'x', hex[s[i]>>4], hex[s[i]&15])
		} else {
			dst = append(dst, c)
		}
	}
	return dst
}

// reportWriteError reports a failing output on stderr, the only destination left.
func (l *Logger) reportWriteError(err error) {
	now := time.Now()
	l.mu.Lock()
	due := l.lastReport.IsZero() || now.Sub(l.lastReport) >= reportInterval
	if due {
		l.lastReport = now
	}
	l.mu.Unlock()
	if due {
		line := l.appendLine(nil, Alert, 0, "error log: "+err.Error())
		_, _ = l.stderr.Write(line) // there is nowhere to report this error
	}
}

// streamWriter writes lines to a stream that it does not own and never closes.
type streamWriter struct{ w io.Writer }

func (s streamWriter) writeLine(_ Level, line []byte) error {
	_, err := s.w.Write(line)
	return err
}

func (s streamWriter) Close() error { return nil }

// Writer returns an io.Writer that logs each line written to it, for libraries that can only log to a writer. It is
// safe for concurrent use.
func (l *Logger) Writer(level Level) io.Writer { return &lineSplitter{log: l, level: level} }

type lineSplitter struct {
	log   *Logger
	level Level
}

// Write logs each line of p, including an unterminated last line.
func (w *lineSplitter) Write(p []byte) (int, error) {
	for line := range bytes.Lines(p) {
		if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			w.log.Log(w.level, 0, string(line))
		}
	}
	return len(p), nil
}
