package errorlog

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strconv"
	"sync"
	"time"
)

// maxLineLen is the length, including the newline, at which nginx truncates a line. Log parsers may rely on it.
const maxLineLen = 2048

// Logger writes to the outputs of one `error_log` setting. It is safe for
// concurrent use. A nil Logger drops everything.
type Logger struct {
	mostVerboseOutputLevel Level                        // level of the most verbose output
	forClient              func(netip.AddrPort) *Logger // nil without debug_connection
	outputs                []output
	pid                    int
	bufPool                sync.Pool // holds *[]byte line buffers
	stderr                 io.Writer // where errors in writing the log are reported
	recent                 *Recent

	writeErrLimiter WriteErrorLimiter
}

// output is one destination of a Logger.
type output struct {
	level     Level
	writeFunc func(level Level, conn uint64, message string) // if not nil, receives each message instead of writer
	writer    lineWriter
	json      bool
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
	JSON   bool // one JSON object per line
}

// ContextField is a part of a message's context, such as the client address. It is a member of a JSON line, and follows the
// message in a text line as `, name: "value"`.
type ContextField struct {
	Name            string
	Value           []byte
	TextFormatLabel string // if set, a text log line shows the field unquoted, as `, TextFormatLabel: value`
}

// Open returns a Logger that writes to all targets. It shares files and sockets with other users of the OutputSet until
// it is closed.
func (s *OutputSet) Open(targets []Target) (*Logger, error) {
	l := &Logger{pid: s.pid, stderr: s.stderr, recent: s.recent}
	for _, t := range targets {
		w, err := s.openTarget(t)
		if err != nil {
			return nil, errors.Join(err, l.Close())
		}
		l.outputs = append(l.outputs, output{level: t.Level, writer: w, json: t.JSON})
		l.mostVerboseOutputLevel = max(l.mostVerboseOutputLevel, t.Level)
	}
	return l, nil
}

func (s *OutputSet) openTarget(t Target) (lineWriter, error) {
	switch {
	case t.Stderr:
		return streamWriter{s.stderr}, nil
	case t.Syslog != nil:
		return s.OpenSyslog(*t.Syslog)
	default:
		return s.OpenFile(t.Path)
	}
}

// NewFuncLogger returns a Logger that passes each message at or above the given severity to write, which must be safe for
// concurrent use.
func NewFuncLogger(level Level, write func(level Level, conn uint64, message string)) *Logger {
	return &Logger{mostVerboseOutputLevel: level, outputs: []output{{level: level, writeFunc: write}}}
}

// Close releases the outputs. Nothing may be logged afterwards.
func (l *Logger) Close() error {
	if l == nil {
		return nil
	}
	var errs []error
	for _, o := range l.outputs {
		if o.writer != nil {
			errs = append(errs, o.writer.Close())
		}
	}
	return errors.Join(errs...)
}

// Enabled reports whether messages of this level are logged. Callers check it before building a message.
func (l *Logger) Enabled(level Level) bool { return l != nil && level <= l.mostVerboseOutputLevel }

// Log writes one line. conn is the connection number, or 0 if there is none.
func (l *Logger) Log(level Level, conn uint64, message string, fields ...ContextField) {
	if !l.Enabled(level) {
		if l != nil && conn == 0 { // messages of the process are rare, so they are kept even if no output takes them
			l.recent.add(level, conn, message, fields)
		}
		return
	}
	l.recent.add(level, conn, message, fields)
	buf, ok := l.bufPool.Get().(*[]byte)
	if !ok {
		buf = new([]byte)
	}
	defer l.bufPool.Put(buf)
	for i := range l.outputs {
		switch o := &l.outputs[i]; {
		case level > o.level:
		case o.writeFunc != nil:
			o.writeFunc(level, conn, withFields(message, fields))
		default:
			if o.json {
				*buf = l.appendJSONLine((*buf)[:0], level, conn, message, fields)
			} else {
				*buf = l.appendLine((*buf)[:0], level, conn, withFields(message, fields))
			}
			if err := o.writer.writeLine(level, *buf); err != nil && l.writeErrLimiter.Allow() {
				// Writing the log failed, so report that on stderr; a failure there cannot be reported.
				_, _ = l.stderr.Write(l.appendLine(nil, Alert, 0, "error log: "+err.Error()))
			}
		}
	}
}

// withFields returns a message followed by its context in nginx's text format.
func withFields(message string, fields []ContextField) string {
	if len(fields) == 0 {
		return message
	}
	text := append(make([]byte, 0, 512), message...)
	for _, f := range fields {
		name := f.Name
		quote := `"`
		if f.TextFormatLabel != "" {
			name = f.TextFormatLabel
			quote = ""
		}
		text = append(text, ", "+name+": "+quote...)
		text = append(append(text, f.Value...), quote...)
	}
	return string(text)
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
	return append(dst[:min(len(dst), maxLineLen-1)], '\n')
}

// appendPrintable escapes control bytes as \xXX, so that client input cannot inject log lines or terminal escape
// sequences.
func appendPrintable(dst []byte, s string) []byte {
	const hex = "0123456789ABCDEF"
	for i := 0; i < len(s) && len(dst) < maxLineLen; i++ {
		if c := s[i]; (c < ' ' && c != '\t') || c == 0x7f {
			dst = append(dst, '\\', 'x', hex[c>>4], hex[c&15])
		} else if c == 0xc2 && i+1 < len(s) && s[i+1]&0xe0 == 0x80 { // C1 control characters U+0080 to U+009F, such as CSI
			i++
			dst = append(dst, '\\', 'x', 'C', '2', '\\', 'x', hex[s[i]>>4], hex[s[i]&15])
		} else {
			dst = append(dst, c)
		}
	}
	return dst
}

// streamWriter writes lines to a stream that it does not own and never closes.
type streamWriter struct{ w io.Writer }

func (s streamWriter) writeLine(_ Level, line []byte) error {
	_, err := s.w.Write(line)
	return err
}

func (s streamWriter) Close() error { return nil }
