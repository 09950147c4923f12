package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/control"
)

// Signal sends a -s signal (stop, quit, reopen, reload) to the process in the configured pid file. It prints any error
// to stderr before returning it.
func Signal(o Options, name string) error {
	if err := o.validate(); err != nil {
		return err
	}
	var sig syscall.Signal
	switch name {
	case "stop":
		sig = syscall.SIGTERM
	case "quit":
		sig = syscall.SIGQUIT
	case "reopen":
		sig = syscall.SIGUSR1
	case "reload":
		sig = syscall.SIGHUP
	default:
		return fmt.Errorf("unknown signal %q", name)
	}
	set := errorlog.NewSet(errorlog.Options{Stderr: o.Stderr, Open: openLogFile})
	j := openNodeLogger(&o, set)
	at, err := o.locate()
	if err == nil && name == "reload" {
		err = at.Problem
	}
	if err != nil {
		j.logLoadError(&o, err)
		return errors.Join(err, j.close())
	}
	if at.Problem != nil {
		j.printf("[warn] %s", at.Warning())
	}
	if err = o.deliverSignal(at.cfg, name, sig, set, j); err == nil && name == "reload" {
		j.printOverrides(at.cfg)
	}
	return errors.Join(err, j.close())
}

// deliverSignal sends a -s command to the running weir and logs to cfg's error log. Reload and reopen use the control
// socket if possible, which reports the result. Otherwise it sends the signal.
func (o *Options) deliverSignal(cfg *config.Config, name string, sig syscall.Signal, set *errorlog.Set, j *nodeLogger) error {
	// Leave it to the running weir to recreate a rotated log.
	existing := *cfg
	existing.ErrorLogs = slices.DeleteFunc(slices.Clone(cfg.ErrorLogs), func(l config.ErrorLog) bool {
		_, err := os.Stat(l.Path)
		return l.Path != "" && err != nil
	})
	log, logsToStderr, err := openMainLog(set, &existing)
	if err == nil {
		err = j.replace(log, logsToStderr)
	}
	if err != nil && name == "reload" { // the other signals need nothing that the file names
		j.logf(errorlog.Emerg, "%s", err)
		return err
	}
	j.logf(errorlog.Notice, "signal process started")
	if outcome, handled := tryControlSocket(cfg, name); handled {
		if outcome != nil {
			for line := range strings.Lines(outcome.Error()) { // already in the running weir's log
				j.printf("[emerg] %s", strings.TrimSuffix(line, "\n"))
			}
		}
		return outcome
	}
	if sig == syscall.SIGTERM || sig == syscall.SIGQUIT {
		if err := stopOldProcess(cfg, sig == syscall.SIGTERM); err != nil {
			j.logf(errorlog.Error, "the process of before the upgrade may go on: %s", err)
		}
	}
	if err := sendSignal(cfg.PID, sig); err != nil {
		level := errorlog.Error
		if errors.Is(err, errKill) {
			level = errorlog.Alert
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			err = fmt.Errorf("%w: is weir running?", err)
		}
		j.logf(level, "%s", err)
		return err
	}
	return nil
}

// tryControlSocket sends reload or reopen through the control socket. handled is false if no weir, or an older version,
// is listening.
func tryControlSocket(cfg *config.Config, name string) (outcome error, handled bool) {
	client := &control.Client{Path: controlPath(cfg)}
	send := map[string]func(context.Context) error{"reload": client.Reload, "reopen": client.Reopen}[name]
	if send == nil {
		return nil, false
	}
	ctx, cancel := whileResponsive(client)
	defer cancel(nil)
	err := send(ctx)
	if context.Cause(ctx) == errUnresponsive {
		return unresponsiveError(cfg, name), true
	}
	failure, answered := errors.AsType[*control.Failure](err)
	if err != nil && (!answered || failure.Code == control.NotFound) {
		return nil, false
	}
	return err, true
}

// stopOldProcess makes the running weir stop the old process of an upgrade, which would otherwise roll back and keep
// serving. While the new process is not ready, stop ends both processes and quit waits.
func stopOldProcess(cfg *config.Config, immediate bool) error {
	for deadline := time.Now().Add(control.DefaultUpgradeTimeout); time.Now().Before(deadline); time.Sleep(newProcessPollInterval) {
		old, err := readPID(oldPIDPath(cfg.PID))
		if err != nil {
			return nil // the usual case: no upgrade
		}
		if now, err := readPID(cfg.PID); err != nil || now != old {
			break
		}
		if immediate {
			return nil
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), unresponsiveTimeout)
	defer cancel()
	return (&control.Client{Path: controlPath(cfg)}).StopOld(ctx, control.StopOldRequest{AtOnce: immediate})
}

const newProcessPollInterval = 20 * time.Millisecond

// unresponsiveTimeout is how long a running weir may fail to respond to probes during a command. The command itself has
// no time limit.
const unresponsiveTimeout = 10 * time.Second

var errUnresponsive = errors.New("silent")

// whileResponsive returns a context that is canceled with errUnresponsive when the control socket stops responding.
func whileResponsive(client *control.Client) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(context.Background())
	go func() {
		for client.IsResponsive(unresponsiveTimeout) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
			}
		}
		cancel(errUnresponsive)
	}()
	return ctx, cancel
}

// unresponsiveError describes a process that hangs or is stopped, with the fix.
func unresponsiveError(cfg *config.Config, name string) error {
	process, remedy := "its process", ""
	if pid, err := readPID(cfg.PID); err == nil {
		process, remedy = fmt.Sprintf("process %d", pid), fmt.Sprintf(" (kill -CONT %d)", pid)
	}
	return fmt.Errorf("weir does not answer: %s hangs or was stopped; it takes up the %s when it goes on%s, and tells the outcome in its error log",
		process, name, remedy)
}
