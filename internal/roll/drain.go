package roll

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/idle"
	"github.com/weir-lb/weir/internal/tick"
)

// WaitOptions says how to wait for a drained server.
type WaitOptions struct {
	UntilIdle time.Duration
	Timeout   time.Duration
	Progress  func(line string)
}

var errInterrupted = errors.New("interrupted")

// AwaitIdle waits until a server that has been set to drain is idle. server may stand for several addresses.
func AwaitIdle(ctx context.Context, upstream Upstream, server string, o WaitOptions) error {
	deadline := time.Now().Add(o.Timeout)
	progress := progressLimiter{print: o.Progress}
	for {
		u, err := upstream.Usage(ctx, server, "")
		remaining := whyInUse(u.Status, o.UntilIdle, u.Servers...)
		switch {
		case ctx.Err() != nil:
			return errInterrupted
		case isTemporary(err):
			remaining = "its use is unknown: " + err.Error()
		case err != nil:
			return err
		case remaining == "":
			return nil
		}
		if !time.Now().Before(deadline) {
			return notIdleError(server, o.Timeout, remaining)
		}
		progress.waiting(server, remaining)
		tick.Sleep(ctx, pollInterval)
	}
}

// whyInUse returns why drained servers with a status cannot be stopped yet, or "".
func whyInUse(status idle.Status, untilIdle time.Duration, servers ...idle.ServerUsage) string {
	for i := range servers {
		if nodes := nodesWith(&servers[i], stateUp); len(nodes) > 0 {
			return "it still gets new clients" + onNodes(&servers[i], nodes...)
		}
	}
	return status.Remaining(untilIdle)
}

// OtherUpstreamsWarning returns the progress line for a server whose address is in other upstreams too.
func OtherUpstreamsWarning(s *idle.ServerUsage) string {
	return s.Address + ": warning: it may still have clients in other upstreams: " + strings.Join(s.OtherUpstreams, ", ")
}

func notIdleError(server string, timeout time.Duration, remaining string) error {
	return fmt.Errorf("timed out: %s is not idle after %v: %s", server, timeout, remaining)
}

// Progress is printed once a wait has lasted progressDelay, and then every progressInterval.
const (
	progressDelay    = 2 * pollInterval
	progressInterval = 5 * time.Second
)

// progressLimiter prints what one wait is waiting for.
type progressLimiter struct {
	print  func(line string)
	nextAt time.Time
}

func (p *progressLimiter) waiting(subject, reason string) {
	switch now := time.Now(); {
	case p.nextAt.IsZero():
		p.nextAt = now.Add(progressDelay)
	case !now.Before(p.nextAt):
		p.nextAt = now.Add(progressInterval)
		p.print(subject + ": waiting: " + reason)
	}
}
