package accesslog

import (
	"io"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
)

// sink is a destination for whole lines. It is safe for concurrent use.
type sink interface {
	write(line []byte)
	close() error
}

// directSink writes each line immediately. It is used for syslog.
type directSink struct {
	out    io.WriteCloser
	report *errorReporter
}

func (d *directSink) write(line []byte) {
	if _, err := d.out.Write(line); err != nil {
		d.report.logError(err)
	}
}

func (d *directSink) close() error { return d.out.Close() }

// reportInterval is the interval at which nginx repeats a log write error.
const reportInterval = time.Minute

// errorReporter logs a sink's write errors, at most once per reportInterval.
type errorReporter struct {
	log *errorlog.Logger

	mu   sync.Mutex
	last time.Time
}

func (r *errorReporter) logError(err error) {
	now := time.Now()
	r.mu.Lock()
	due := r.last.IsZero() || now.Sub(r.last) >= reportInterval
	if due {
		r.last = now
	}
	r.mu.Unlock()
	if due {
		r.log.Logf(errorlog.Alert, 0, "%v while logging request", err)
	}
}
