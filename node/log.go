package node

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
)

// nodeLogger writes to the main error log, and also to stderr while a user is waiting for the command to finish. It is
// safe for concurrent use.
type nodeLogger struct {
	logSet *errorlog.OutputSet

	mu           sync.RWMutex
	stderr       io.Writer        // receives a copy of messages during startup; nil once the node is running
	stderrLevel  errorlog.Level   // messages up to this level go to stderr
	mainLog      *errorlog.Logger // nil until a log is open
	logsToStderr bool             // the error log itself writes to stderr
}

// openNodeLogger returns the logger used until the configuration names an error log. It writes to stderr and to the
// default or -e log file. Only a file given with -e is created, or reported if it cannot be opened: -t and -s may be
// run by a user without access to the log, or by root, who would create a file that weir cannot write.
func openNodeLogger(o *Options, set *errorlog.OutputSet) *nodeLogger {
	l := &nodeLogger{logSet: set, stderr: o.Stderr, stderrLevel: errorlog.Warn}
	target := errorlog.Target{Level: errorlog.Notice, Path: o.fallbackErrorLogPath()}
	if target.Path == StderrLogName {
		target = errorlog.Target{Level: errorlog.Notice, Stderr: true}
	}
	if _, err := os.Stat(target.Path); o.ErrorLog == "" && err != nil {
		return l
	}
	log, err := set.Open([]errorlog.Target{target})
	switch {
	case err == nil:
		l.mainLog = log
		l.logsToStderr = target.Stderr
	case o.ErrorLog != "":
		l.logf(errorlog.Alert, "could not open error log file: %s", err)
	}
	return l
}

func (l *nodeLogger) logf(level errorlog.Level, format string, args ...any) {
	l.write(level, 0, fmt.Sprintf(format, args...))
}

// logError logs each line of err as a separate message.
func (l *nodeLogger) logError(level errorlog.Level, err error) {
	for line := range strings.Lines(err.Error()) {
		l.write(level, 0, strings.TrimSuffix(line, "\n"))
	}
}

// write logs one message to the error log and, during startup, to stderr. It is the callback for
// errorlog.NewFuncLogger.
func (l *nodeLogger) write(level errorlog.Level, conn uint64, message string) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.stderr != nil && level <= l.stderrLevel && !l.logsToStderr {
		// There is nowhere to report a failed write to stderr.
		_, _ = fmt.Fprintf(l.stderr, "weir: [%s] %s\n", level, message)
	}
	l.mainLog.Log(level, conn, message)
}

// errorLogger returns a logger for the node's components that stays valid across reloads.
func (l *nodeLogger) errorLogger() *errorlog.Logger {
	return errorlog.NewFuncLogger(errorlog.Debug, l.write)
}

// stopStderrOutput stops copying messages to stderr once startup is complete.
func (l *nodeLogger) stopStderrOutput() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stderr = nil
}

// replaceLog switches to log and closes the previous one.
func (l *nodeLogger) replaceLog(log *errorlog.Logger, logsToStderr bool) error {
	l.mu.Lock()
	old := l.mainLog
	l.mainLog = log
	l.logsToStderr = logsToStderr
	l.mu.Unlock()
	return old.Close()
}

// close closes the log. Later messages only reach stderr.
func (l *nodeLogger) close() error { return l.replaceLog(nil, false) }

// openMainLog opens the error log of cfg's main context and reports whether it includes stderr.
func openMainLog(set *errorlog.OutputSet, cfg *config.Config) (*errorlog.Logger, bool, error) {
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
		t := errorlog.Target{Level: level, Path: spec.Path, Stderr: spec.Stderr, JSON: spec.JSON}
		if s := spec.Syslog; s != nil {
			t.Syslog = &errorlog.SyslogOptions{Server: s.Server, Facility: s.Facility, Tag: s.Tag, NoHost: s.NoHost}
		}
		stderr = stderr || spec.Stderr
		targets = append(targets, t)
	}
	log, err := set.Open(targets)
	return log, stderr, err
}

// printf writes a line without a level to stderr only.
func (l *nodeLogger) printf(format string, args ...any) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.stderr != nil {
		// There is nowhere to report a failed write to stderr.
		_, _ = fmt.Fprintf(l.stderr, "weir: "+format+"\n", args...)
	}
}

// alertOnError logs msg and err as an alert if err is not nil.
func (n *Node) alertOnError(msg string, err error) {
	if err != nil {
		n.logger.logf(errorlog.Alert, "%s: %s", msg, err)
	}
}

// ReopenLogs reopens the log files (USR1).
func (l *mainLoop) ReopenLogs() error {
	l.logger.logf(errorlog.Notice, "reopening logs")
	err := l.logSet.Reopen()
	if err != nil {
		l.logger.logError(errorlog.Emerg, err)
	}
	if l.audit != nil {
		l.audit.ReopenLogs()
	}
	l.setCrashOutput(l.cfg)
	l.signalEarlierProcesses(syscall.SIGUSR1)
	l.oldProc.NotifyReopenLogs()
	return err
}

// setCrashOutput makes the runtime also write panic traces to cfg's first error log file, because a daemon's stderr is
// discarded. It is called again whenever the file may have changed.
func (n *Node) setCrashOutput(cfg *config.Config) {
	if !n.opts.ManagesProcessSettings {
		return
	}
	for _, l := range cfg.ErrorLogs {
		if l.Path == "" {
			continue
		}
		f, err := n.logSet.OpenFile(l.Path)
		if err == nil {
			err = errors.Join(f.SetCrashOutput(), f.Close())
		}
		if err != nil {
			n.logger.logf(errorlog.Warn, "cannot redirect crash traces to the error log: %s", err)
		}
		return
	}
}
