package accesslog

import (
	"io"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
)

// sink is a destination for whole lines. It is safe for concurrent use.
type sink interface {
	write(line []byte)
	close() error
}

// directSink writes each line immediately. It is used for syslog.
type directSink struct {
	out         io.WriteCloser
	errReporter *errorReporter
}

func (d *directSink) write(line []byte) {
	if _, err := d.out.Write(line); err != nil {
		d.errReporter.logError(err)
	}
}

func (d *directSink) close() error { return d.out.Close() }

// errorReporter logs a sink's write errors, at most once a minute.
type errorReporter struct {
	log   *errorlog.Logger
	tasks *task.Supervisor // receives the panics of timed flushes

	limiter errorlog.WriteErrorLimiter
}

func (r *errorReporter) logError(err error) {
	if r.limiter.Allow() {
		r.log.Logf(errorlog.Alert, 0, "%v while logging request", err)
	}
}
