package accesslog

import (
	"github.com/weir-lb/weir/lb/variable"
)

// Log is the `access_log` setting of one location. It is immutable and safe
// for concurrent use. A nil Log writes nothing.
type Log struct {
	set     *Set
	entries []entry
}

// entry is one `access_log` directive.
type entry struct {
	format    *Format
	condition *variable.Template // if= condition, or nil
	sink      sink               // nil if path contains variables
	path      *variable.Template
}

// Write logs a finished request or session. A concurrent Write call may write the line on its behalf (see batch.go).
func (l *Log) Write(s variable.Source) {
	if l == nil {
		return
	}
	line := l.set.acquireBuffer()
	for i := range l.entries {
		e := &l.entries[i]
		if e.condition != nil && !variable.IsTrue(e.condition.Value(s)) {
			continue
		}
		*line = e.format.Append((*line)[:0], s)
		if e.sink != nil {
			e.sink.write(*line)
		} else if name, err := e.path.Path(s); err != nil {
			l.set.dynamic.report.logError(err)
		} else if l.set.rootExists(s) {
			l.set.dynamic.write(name, *line)
		}
	}
	l.set.releaseBuffer(line)
}
