package roll

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/idle"
)

// phase is how far the restart of one server has come.
type phase int

const (
	draining   phase = iota // until it is idle
	stopping                // it is down, so that a late client does not reach it during the restart, and idle connections close
	restarting              // the command runs
	starting                // until a health check passes
	admitting               // it drains again: a client that one node binds to it must not find it down on another
	restoring               // it gets its former state
	ended
)

// adminState returns the admin state that a server has in phase p.
func (p phase) adminState() string {
	if p == draining || p == admitting {
		return "drain"
	}
	return "down"
}

const (
	// lastRequestsTimeout is how long the requests in flight may take when a server is restarted although it is not idle.
	lastRequestsTimeout = 5 * time.Second
	// missingNodeTimeout is how long a restarted server is kept from new clients because a node does not respond, as during its upgrade.
	missingNodeTimeout = 15 * time.Second
)

// job is the restart of one server.
type job struct {
	*roller
	address string
	former  AdminState
	waits   progressLimiter

	phase          phase
	phaseBeganAt   time.Time
	idleDeadline   time.Time
	wasLeftDown    bool // an earlier roll has already moved its clients away
	skipsIdleWait  bool // the wait has timed out, and the roll goes on
	commandResult  <-chan error
	commandEndedAt time.Time
}

func (r *roller) newJob(s *idle.ServerUsage) *job {
	j := &job{roller: r, address: s.Address, former: markerOf(s).former, idleDeadline: time.Now().Add(r.Timeout)}
	if s.AdminState == "down" {
		j.wasLeftDown = true
		j.report("left down by an earlier roll")
		j.enter(stopping)
		return j
	}
	j.report("draining")
	if len(s.OtherUpstreams) > 0 {
		j.Progress(OtherUpstreamsWarning(s))
	}
	j.enter(draining)
	return j
}

func (j *job) report(text string) { j.Progress(j.address + ": " + text) }

func (j *job) enter(p phase) {
	j.phase = p
	j.phaseBeganAt = time.Now()
	j.waits = progressLimiter{print: j.Progress}
	j.hasAdvanced = true
}

// cancel ends a job whose command has not run. A server that an earlier roll has left down may not work, so it stays down.
func (j *job) cancel() {
	if j.wasLeftDown {
		j.enter(ended)
	} else {
		j.enter(restoring)
	}
}

// advance takes the next step that the usage allows.
func (j *job) advance(ctx context.Context, u *idle.UpstreamUsage) error {
	s := u.Server(j.address)
	switch {
	case j.phase == restarting:
		return j.checkCommand()
	case j.phase == restoring:
		return j.restore(ctx, u, s)
	case s == nil || len(s.Nodes) == 0:
		return j.handleRemoval()
	case markerOf(s).rollID != j.id:
		return fmt.Errorf("someone else has changed the admin state of %s", j.address)
	case s.AdminState != j.phase.adminState():
		return j.setAdminState(ctx, u, j.address, AdminState{State: j.phase.adminState(), Reason: s.AdminStateReason})
	case j.phase == draining:
		return j.awaitIdle(u, s)
	case j.phase == stopping:
		return j.awaitDown(ctx, s)
	case j.phase == starting:
		return j.awaitStart(ctx, u, s)
	}
	return j.awaitAdmission(s)
}

func (j *job) handleRemoval() error {
	if j.phase > restarting { // a registry lists an instance again once it has started
		return j.waitUntilReady("it is not in the upstream")
	}
	j.skip(j.address, "it has left the upstream")
	j.enter(restoring)
	return nil
}

func (j *job) awaitIdle(u *idle.UpstreamUsage, s *idle.ServerUsage) error {
	remaining := whyInUse(s.Status, j.UntilIdle, *s)
	switch {
	case !canSpare(u, s):
		j.fail(fmt.Errorf("%s is needed again, because no other server of upstream %q is available", j.address, u.Name))
	case remaining == "":
		j.enter(stopping)
	default:
		return j.waitUntilIdle(remaining)
	}
	return nil
}

func (j *job) waitUntilIdle(remaining string) error {
	switch {
	case time.Now().Before(j.idleDeadline):
		j.waits.waiting(j.address, remaining)
	case j.ContinueOnTimeout:
		j.report(fmt.Sprintf("not idle after %v, going on: %s", j.Timeout, remaining))
		j.skipsIdleWait = true
		j.enter(stopping)
	default:
		return notIdleError(j.address, j.Timeout, remaining)
	}
	return nil
}

func (j *job) awaitDown(ctx context.Context, s *idle.ServerUsage) error {
	remaining := s.Remaining(0)
	if nodes := nodesWithout(s, stateDown); len(nodes) > 0 {
		remaining = "it is not down yet" + onNodes(s, nodes...)
	}
	switch {
	case !j.skipsIdleWait && !j.wasLeftDown && !s.IsIdleFor(j.UntilIdle): // a client has returned at the last moment
		j.enter(draining)
	case remaining != "" && time.Since(j.phaseBeganAt) < lastRequestsTimeout:
		j.waits.waiting(j.address, remaining)
	case remaining != "" && !j.skipsIdleWait:
		return j.waitUntilIdle(remaining)
	default:
		j.report("running the command")
		j.commandResult = j.startCommand(ctx, j.address)
		j.enter(restarting)
	}
	return nil
}

func (j *job) checkCommand() error {
	select {
	case err := <-j.commandResult:
		if err != nil {
			return fmt.Errorf("the command failed for %s: %w", j.address, err)
		}
		j.commandEndedAt = time.Now()
		j.enter(starting)
	default:
	}
	return nil
}

func (j *job) awaitStart(ctx context.Context, u *idle.UpstreamUsage, s *idle.ServerUsage) error {
	if u.HasHealthChecks {
		if reason := whyNoCheckHasPassed(s, j.usageRequestedAt.Sub(j.commandEndedAt)); reason != "" {
			return j.waitUntilReady(reason)
		}
	} else {
		conn, err := j.upstream.Connect(ctx, j.address)
		if err != nil {
			return err
		}
		if !conn.Connected {
			return j.waitUntilReady("it accepts no connection: " + conn.Reason)
		}
	}
	j.enter(admitting)
	return nil
}

// whyNoCheckHasPassed returns "" if a health check that began within maxAge has passed on every node that runs one. An older check that
// is still running could otherwise fail after the server has got new clients.
func whyNoCheckHasPassed(s *idle.ServerUsage, maxAge time.Duration) string {
	if len(s.NodesWhere(func(v idle.NodeView) bool { return v.RunsChecks })) == 0 {
		return "no node that checks it responds"
	}
	pending := s.NodesWhere(func(v idle.NodeView) bool {
		return v.RunsChecks && (v.PassedCheckAgeMS == nil || *v.PassedCheckAgeMS >= maxAge.Milliseconds())
	})
	if len(pending) > 0 {
		return "it has not passed a new health check" + onNodes(s, pending...)
	}
	return ""
}

func (j *job) awaitAdmission(s *idle.ServerUsage) error {
	if nodes := nodesWithout(s, stateDraining); len(nodes) > 0 {
		return j.waitUntilReady("it is still " + s.Nodes[nodes[0]].State + onNodes(s, nodes[0]))
	}
	if len(s.Unknown) > 0 && !j.skipsIdleWait && time.Since(j.phaseBeganAt) < missingNodeTimeout {
		j.waits.waiting(j.address, strings.Join(s.Unknown, ", and "))
		return nil
	}
	j.enter(restoring)
	return nil
}

func (j *job) waitUntilReady(reason string) error {
	if time.Since(j.commandEndedAt) >= j.ReadyTimeout {
		return fmt.Errorf("timed out: %s is not ready %v after the command: %s", j.address, j.ReadyTimeout, reason)
	}
	j.waits.waiting(j.address, reason)
	return nil
}

func (j *job) restore(ctx context.Context, u *idle.UpstreamUsage, s *idle.ServerUsage) error {
	hasLeft := s == nil || len(s.Nodes) == 0
	switch {
	case hasLeft: // its address must not be drained if it returns
		err := j.setAdminState(ctx, u, j.address, AdminState{State: "none"})
		if isTemporary(err) || errors.Is(err, errUsageOutdated) {
			return err
		}
	case markerOf(s).rollID == j.id:
		return j.setAdminState(ctx, u, j.address, j.former)
	case j.commandEndedAt.IsZero():
		j.report("restored without a restart")
	}
	if !j.commandEndedAt.IsZero() {
		j.report("restarted and restored")
		j.result.Restarted = append(j.result.Restarted, j.address)
	}
	j.enter(ended)
	return nil
}
