package release

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/idle"
	"github.com/weir-lb/weir/node/admin"
)

// A release with Spec.UntilIdleMS drains the stable upstream before it is promoted. It remains in progress at a step of 100%, at which
// every version of weir sends new clients to the canary and leaves sticky sessions where they are.

const (
	maxDrainTimeout = 7 * 24 * time.Hour
	// All releases share one document, so these are limited.
	maxIgnoredNodes = 32
	maxNodeNameLen  = 253
)

func (s *Spec) untilIdle() time.Duration    { return time.Duration(s.UntilIdleMS) * time.Millisecond }
func (s *Spec) drainTimeout() time.Duration { return time.Duration(s.TimeoutMS) * time.Millisecond }

func (s *Spec) validateDrain() error {
	for _, name := range s.IgnoreNodes {
		if err := admin.ValidatePrintable("ignore_nodes", name, maxNodeNameLen); err != nil {
			return err
		}
	}
	switch {
	case len(s.IgnoreNodes) > maxIgnoredNodes:
		return admin.Errorf(admin.BadParameter, "a release can ignore at most %d nodes", maxIgnoredNodes)
	case len(s.IgnoreNodes) > 0 && s.UntilIdleMS == 0:
		return admin.Errorf(admin.BadParameter, "a release ignores nodes only while it waits for an idle time: add --until-idle, or until_idle_ms in the API")
	case s.UntilIdleMS < 0 || s.UntilIdleMS > idle.MaxDuration.Milliseconds():
		return admin.Errorf(admin.BadParameter, "the idle time of a release must be from 0 to 24 hours")
	case s.TimeoutMS == 0:
	case s.UntilIdleMS == 0:
		return admin.Errorf(admin.BadParameter, "the timeout of a release needs an idle time: add --until-idle, or until_idle_ms in the API")
	case s.TimeoutMS < 0 || s.TimeoutMS > maxDrainTimeout.Milliseconds():
		return admin.Errorf(admin.BadParameter, "the timeout of a release must be from 0 to 7 days")
	}
	return nil
}

// drainOverride holds the parameters of "promote" that replace those of the release. A nil field keeps its value.
type drainOverride struct {
	untilIdleMS, timeoutMS *int64
	ignoreNodes            []string
}

func (o drainOverride) applyTo(s *Spec) error {
	if o.untilIdleMS != nil {
		s.UntilIdleMS = *o.untilIdleMS
	}
	if o.timeoutMS != nil {
		s.TimeoutMS = *o.timeoutMS
	} else if s.UntilIdleMS == 0 {
		s.TimeoutMS = 0
	}
	if o.ignoreNodes != nil || s.UntilIdleMS == 0 {
		s.IgnoreNodes = o.ignoreNodes
	}
	return s.validateDrain()
}

// IsDraining reports whether the release has passed its steps, and waits for the stable upstream to become idle.
func (r *Release) IsDraining() bool { return r.InProgress() && !r.DrainStarted.IsZero() }

// startDrain sends all new clients to the canary. It resumes a drain that is paused.
func (r *Release) startDrain(rec LogEntry) {
	if !slices.Contains(r.Steps, 100) {
		r.Steps = append(slices.Clone(r.Steps), 100)
	}
	if r.Step != len(r.Steps) {
		r.Step = len(r.Steps)
		r.StepStarted = rec.Time
	}
	if r.DrainStarted.IsZero() {
		r.DrainStarted = rec.Time
	}
	r.recordStateChange(Running, rec)
}

// decidePromotion promotes a draining release if the stable upstream is idle or the timeout has passed. Otherwise it returns what remains.
func (r *Release) decidePromotion(now time.Time, use idle.Status, sides *ComparisonStats) (waiting string) {
	remaining := use.Remaining(r.untilIdle())
	waiting = fmt.Sprintf("waiting until %s is idle for %v: %s", r.Upstream, r.untilIdle(), remaining)
	left := r.DrainStarted.Add(r.drainTimeout()).Sub(now)
	rec := LogEntry{Time: now, Sides: sides}
	switch {
	case use.IsIdleFor(r.untilIdle()):
		rec.Text = fmt.Sprintf("promoted: %s has been idle for %v", r.Upstream, r.untilIdle())
	case r.TimeoutMS == 0:
		return waiting
	case left > 0:
		return fmt.Sprintf("%s; the timeout promotes the release in %v", waiting, roundUpToSecond(left))
	default:
		rec.Text = fmt.Sprintf("promoted at the timeout of %v, although %s is not idle: %s", r.drainTimeout(), r.Upstream, remaining)
	}
	r.recordStateChange(Promoted, rec)
	return ""
}

// stableUse returns the use of a draining release's stable upstream. A node in outOfSync may still start sessions there, so it makes the
// use unknown.
func (c *Controller) stableUse(ctx context.Context, r *Release, outOfSync []admin.MissingNode) idle.Status {
	if c.idleStatus == nil {
		return idle.Status{Unknown: []string{"this node does not track it"}}
	}
	use := c.idleStatus(ctx, config.UpstreamKey(r.Upstream)).Ignoring(r.IgnoreNodes)
	if len(use.Unknown) > 0 {
		return use
	}
	for _, n := range outOfSync {
		use.Unknown = append(use.Unknown, fmt.Sprintf("node %s is out of sync (%s)", n.Node, n.Reason))
	}
	return use.Ignoring(r.IgnoreNodes)
}
