package node

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
)

// nodeLogger writes to the main error log, and also to stderr while a user is waiting for the command to finish. It is
// safe for concurrent use.
type nodeLogger struct {
	set *errorlog.Set

	mu           sync.RWMutex
	stderr       io.Writer        // nil once the node is running
	echoLevel    errorlog.Level   // messages up to this level go to stderr
	log          *errorlog.Logger // nil until a log is open
	logsToStderr bool             // log already writes to stderr
}

// openNodeLogger returns a logger that writes to stderr and to an initial log file, until the configuration names
// another. Only an explicitly requested file is created, or reported if it cannot be opened: -t and -s are run by users
// without access to the log, and by root, whose files weir could not write.
func openNodeLogger(o *Options, set *errorlog.Set) *nodeLogger {
	j := &nodeLogger{set: set, stderr: o.Stderr, echoLevel: errorlog.Warn}
	target := errorlog.Target{Level: errorlog.Notice, Path: o.errorLog()}
	if target.Path == StderrLog {
		target = errorlog.Target{Level: errorlog.Notice, Stderr: true}
	}
	if _, err := os.Stat(target.Path); o.ErrorLog == "" && err != nil {
		return j
	}
	log, err := set.Open([]errorlog.Target{target})
	switch {
	case err == nil:
		j.log, j.logsToStderr = log, target.Stderr
	case o.ErrorLog != "":
		j.logf(errorlog.Alert, "could not open error log file: %s", err)
	}
	return j
}

func (j *nodeLogger) logf(level errorlog.Level, format string, args ...any) {
	j.write(level, 0, fmt.Sprintf(format, args...))
}

// logError logs each line of err as a separate message.
func (j *nodeLogger) logError(level errorlog.Level, err error) {
	for line := range strings.Lines(err.Error()) {
		j.write(level, 0, strings.TrimSuffix(line, "\n"))
	}
}

// write has the signature that errorlog.NewFunc expects.
func (j *nodeLogger) write(level errorlog.Level, conn uint64, message string) {
	j.mu.RLock()
	defer j.mu.RUnlock()
	if j.stderr != nil && level <= j.echoLevel && !j.logsToStderr {
		// There is nowhere to report a failed write to stderr.
		_, _ = fmt.Fprintf(j.stderr, "weir: [%s] %s\n", level, message)
	}
	j.log.Log(level, conn, message)
}

// errorLogger returns a logger for the node's components that stays valid across reloads.
func (j *nodeLogger) errorLogger() *errorlog.Logger { return errorlog.NewFunc(errorlog.Debug, j.write) }

// stopEcho stops copying messages to stderr once startup is complete.
func (j *nodeLogger) stopEcho() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.stderr = nil
}

// replace switches to log and closes the previous one.
func (j *nodeLogger) replace(log *errorlog.Logger, logsToStderr bool) error {
	j.mu.Lock()
	old := j.log
	j.log, j.logsToStderr = log, logsToStderr
	j.mu.Unlock()
	return old.Close()
}

// close closes the log. Later messages only reach stderr.
func (j *nodeLogger) close() error { return j.replace(nil, false) }

// openMainLog opens the error log of cfg's main context and reports whether it includes stderr.
func openMainLog(set *errorlog.Set, cfg *config.Config) (*errorlog.Logger, bool, error) {
	if err := makeDefaultDirs(cfg); err != nil {
		return nil, false, err
	}
	var targets []errorlog.Target
	stderr := false
	for _, spec := range cfg.ErrorLogs {
		level, err := errorlog.ParseLevel(spec.Level)
		if err != nil {
			return nil, false, fmt.Errorf("%w in %s", err, spec.Pos)
		}
		t := errorlog.Target{Level: level, Path: spec.Path, Stderr: spec.Stderr}
		if s := spec.Syslog; s != nil {
			t.Syslog = &errorlog.SyslogOptions{Server: s.Server, Facility: s.Facility, Tag: s.Tag, NoHost: s.NoHost}
		}
		stderr = stderr || spec.Stderr
		targets = append(targets, t)
	}
	log, err := set.Open(targets)
	return log, stderr, err
}
