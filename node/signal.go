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

// Signal sends one of the signals of -s (stop, quit, reopen, reload) to the
// process whose pid file the configuration names. The error has been told on
// stderr when it returns.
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
	j := openJournal(&o, set)
	at, err := o.locate()
	if err == nil && name == "reload" {
		err = at.Problem
	}
	if err != nil {
		j.failed(&o, err)
		return errors.Join(err, j.close())
	}
	if at.Problem != nil {
		j.say("[warn] %s", at.Warning())
	}
	if err = o.deliver(at.cfg, name, sig, set, j); err == nil && name == "reload" {
		j.printOverrides(at.cfg)
	}
	return errors.Join(err, j.close())
}

// deliver has the running weir do what is meant, and logs where cfg wants it. A
// weir that answers at a control socket says what came of a reload; else, and for
// orders to end, it gets the signal.
func (o *Options) deliver(cfg *config.Config, name string, sig syscall.Signal, set *errorlog.Set, j *journal) error {
	// A log that was moved away is for the running weir to make anew.
	existing := *cfg
	existing.ErrorLogs = slices.DeleteFunc(slices.Clone(cfg.ErrorLogs), func(l config.ErrorLog) bool {
		_, err := os.Stat(l.Path)
		return l.Path != "" && err != nil
	})
	log, echoes, err := openMainLog(set, &existing)
	if err == nil {
		err = j.replace(log, echoes)
	}
	if err != nil && name == "reload" { // the other signals need nothing that the file names
		j.logf(errorlog.Emerg, "%s", err)
		return err
	}
	j.logf(errorlog.Notice, "signal process started")
	if outcome, told := ask(cfg, name); told {
		if outcome != nil {
			for line := range strings.Lines(outcome.Error()) { // they are in the log of the running weir
				j.say("[emerg] %s", strings.TrimSuffix(line, "\n"))
			}
		}
		return outcome
	}
	if sig == syscall.SIGTERM || sig == syscall.SIGQUIT {
		if err := dismiss(cfg, sig == syscall.SIGTERM); err != nil {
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

// ask has a running weir reload or reopen by its control socket. It reports false
// if nobody there could be asked: an older one, or none.
func ask(cfg *config.Config, name string) (outcome error, told bool) {
	client := &control.Client{Path: controlPath(cfg)}
	order := map[string]func(context.Context) error{"reload": client.Reload, "reopen": client.Reopen}[name]
	if order == nil {
		return nil, false
	}
	ctx, end := whileAnswering(client)
	defer end(nil)
	err := order(ctx)
	if context.Cause(ctx) == errSilent {
		return silent(cfg, name), true
	}
	failure, answered := errors.AsType[*control.Failure](err)
	if err != nil && (!answered || failure.Code == control.NotFound) {
		return nil, false
	}
	return err, true
}

// dismiss has a running weir end the process whose place it has taken, if that is there still: it would go on instead of the one
// that the pid file names. While that one is not ready to serve, both end by a signal to stop; one to quit waits.
func dismiss(cfg *config.Config, atOnce bool) error {
	for late := time.Now().Add(control.UpgradeWithin); time.Now().Before(late); time.Sleep(successorPause) {
		old, err := readPID(oldPID(cfg.PID))
		if err != nil {
			return nil // as nearly always
		}
		if now, err := readPID(cfg.PID); err != nil || now != old {
			break
		}
		if atOnce {
			return nil
		}
	}
	ctx, end := context.WithTimeout(context.Background(), silenceLimit)
	defer end()
	return (&control.Client{Path: controlPath(cfg)}).Dismiss(ctx, control.Dismissal{AtOnce: atOnce})
}

// successorPause is how often a successor is looked for.
const successorPause = 20 * time.Millisecond

// silenceLimit is how long a running weir may answer nothing at all while an order is carried out. What the order itself takes has no limit.
const silenceLimit = 10 * time.Second

var errSilent = errors.New("silent")

// whileAnswering returns a context that ends with errSilent once the process behind a control socket answers nothing any more.
func whileAnswering(client *control.Client) (context.Context, context.CancelCauseFunc) {
	ctx, end := context.WithCancelCause(context.Background())
	go func() {
		for client.Answers(silenceLimit) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
			}
		}
		end(errSilent)
	}()
	return ctx, end
}

// silent tells what a process may have that does not answer.
func silent(cfg *config.Config, name string) error {
	process, remedy := "its process", ""
	if pid, err := readPID(cfg.PID); err == nil {
		process, remedy = fmt.Sprintf("process %d", pid), fmt.Sprintf(" (kill -CONT %d)", pid)
	}
	return fmt.Errorf("weir does not answer: %s hangs or was stopped; it takes up the %s when it goes on%s, and tells the outcome in its error log",
		process, name, remedy)
}
