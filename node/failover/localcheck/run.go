package localcheck

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
)

const (
	taskName = "local check"
	// maxStartDelay is how long a starting node waits for a first result. It may be the only node, whatever the check's timeout is.
	maxStartDelay = 10 * time.Second
)

// Controllers implements admin.Feature.
func (svc *Service) Controllers() []admin.Controller {
	return []admin.Controller{{Name: taskName, Run: svc.runChecks, PrimaryOnly: true}}
}

// runChecks keeps one goroutine running for each check until ctx is done.
func (svc *Service) runChecks(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	defer svc.cancelChecks()
	startDelay := time.After(maxStartDelay)
	for {
		svc.startChecks(ctx, &running)
		select {
		case <-ctx.Done():
			return
		case <-svc.configChanged:
		case <-startDelay:
			svc.failAwaitedChecks()
			svc.report()
		}
	}
}

func (svc *Service) startChecks(ctx context.Context, running *sync.WaitGroup) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	for _, c := range svc.checks {
		if c.stop != nil {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		c.stop = stop
		conf := c.conf
		running.Go(func() { svc.env.Tasks.Loop(ctx.Done(), taskName, func() { svc.repeat(ctx, c, conf) }) })
	}
}

func (svc *Service) cancelChecks() {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	for _, c := range svc.checks {
		c.cancel()
	}
}

// cancel kills the check's program and discards its result.
func (c *check) cancel() {
	if c.stop != nil {
		c.stop()
		c.stop = nil
	}
}

func (svc *Service) failAwaitedChecks() {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	for _, c := range svc.checks {
		if c.isAwaited() {
			c.IsFailing = true
			c.Cause = fmt.Sprintf("no result within %v of the start", maxStartDelay)
		}
	}
}

func (svc *Service) repeat(ctx context.Context, c *check, conf *config.LocalCheck) {
	var lastOutput, redacted string
	for ctx.Err() == nil {
		began := time.Now()
		output, err := svc.env.RunProgram(ctx, &conf.Program, hook.Input{})
		duration := time.Since(began)
		if err != nil && output != lastOutput {
			lastOutput = output
			redacted = svc.redact(output)
		}
		level, message := svc.record(ctx, c, result{output: redacted, err: err, duration: duration})
		if message != "" {
			svc.env.Log.Logf(level, 0, "%s", message)
		}
		svc.report()
		tick.Sleep(ctx, time.Until(began.Add(conf.Interval)))
	}
}

// redact hides the secrets of the node's own file, because programs quote their arguments. It reads that whole file.
func (svc *Service) redact(output string) string {
	return svc.localConfig.Load().RedactError(errors.New(output)).Error()
}

// result is the outcome of one run.
type result struct {
	output   string
	err      error
	duration time.Duration
}

// record counts a result, unless the check was canceled. It returns a line for the log if the check has changed its state.
func (svc *Service) record(ctx context.Context, c *check, r result) (level errorlog.Level, message string) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	if ctx.Err() != nil {
		return 0, ""
	}
	cause := ""
	if r.err != nil {
		cause = describeFailure(r.err, r.output)
		c.Duration = r.duration
	}
	wasUntested := c.IsUntested
	hasChanged := c.record(cause)
	switch {
	case c.IsFailing && (hasChanged || wasUntested):
		return errorlog.Warn, fmt.Sprintf("%s fails: %s", c, cause)
	case hasChanged:
		return errorlog.Notice, fmt.Sprintf("%s passes", c)
	}
	return 0, ""
}
