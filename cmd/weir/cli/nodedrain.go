package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/failover/handover"
	"github.com/weir-lb/weir/node/failover/steering"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/monitor"
)

const (
	// While a node drains, its clients are counted every drainPollInterval. There must be none for drainQuietPeriod.
	drainPollInterval = 200 * time.Millisecond
	drainQuietPeriod  = time.Second
	// drainReportInterval is the minimum time between progress messages.
	drainReportInterval = 2 * time.Second
	// shortRequestsLimit is how long requests alone prolong a drain, or connections without one. They may come from a monitor or a
	// scanner that never stops.
	shortRequestsLimit = 10 * time.Second

	// A handover fails when an address has been pending for one of these times.
	noSuccessorLimit = 2 * time.Second
	stalledMoveLimit = 15 * time.Second
	handoverLimit    = 75 * time.Second // two hooks may time out before a third succeeds
	// minHandoverTime is how long the addresses may take even if --timeout is shorter.
	minHandoverTime = 3 * time.Second
)

// drainResult is what remains on a node when the wait for its drain ends.
type drainResult struct {
	Connections int64                     `json:"connections"`
	Unused      int64                     `json:"unused_connections,omitempty"` // not in Connections, because the drain no longer waits for them
	Requests    int64                     `json:"requests"`                     // requests in flight
	Pending     []handover.PendingAddress `json:"pending,omitempty"`
	Warnings    []string                  `json:"warnings,omitempty"` // about the successors
	Closed      []string                  `json:"closed,omitempty"`   // why moves have closed connections
}

func (r drainResult) describeTraffic() string {
	return fmt.Sprintf("%d connections, %d requests in flight", r.Connections, r.Requests)
}

func (r drainResult) describePending() string {
	var list []string
	for _, p := range r.Pending {
		list = append(list, p.Address+": "+p.Reason)
	}
	return escapeUnprintable(strings.Join(list, "; "))
}

// drainWatch follows the drain of a node.
type drainWatch struct {
	drainResult
	progress handover.Progress

	polledAt         time.Time
	lastConnectionAt time.Time
	lastRequestAt    time.Time // zero if none has arrived
	lastPendingAt    time.Time
	lastCompleteAt   time.Time // when no address was pending
	pendingSince     map[handover.PendingAddress]time.Time
}

func drainNode(ctx context.Context, e *commandInvocation) error {
	before, err := monitor.StatusEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	if err := e.startDrain(ctx); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // draining may outlast commandTimeout
	if err := e.setKeepLimit(ctx); err != nil {
		return err
	}
	w, err := e.waitForDrain(ctx)
	if err != nil {
		return err
	}
	if w.Pending == nil || e.opts.force || e.skipsDrainWait() {
		return e.printResult(w.drainResult, func(out io.Writer) { w.print(out, impairedNodes(ctx, e.client)) })
	}
	state := "is still draining"
	if !before.Draining {
		state = "is in service again"
		if _, err := lifecycle.UndrainEndpoint.Call(ctx, e.client, nil); err != nil {
			state = fmt.Sprintf("could not be returned to service: %v", err)
		}
	}
	return admin.Errorf(admin.Conflict, "drain failed: could not hand over %s; node %s %s", w.describePending(), before.Node, state)
}

func (e *commandInvocation) skipsDrainWait() bool {
	return e.opts.drainTimeout != nil && *e.opts.drainTimeout == 0
}

func (e *commandInvocation) startDrain(ctx context.Context) error {
	if !e.opts.force {
		_, err := handover.StartEndpoint.Call(ctx, e.client, nil)
		return err
	}
	_, err := lifecycle.DrainEndpoint.Call(ctx, e.client, nil)
	return err
}

// setKeepLimit makes the node keep the connections of its virtual IPs until --timeout, instead of for the default time.
func (e *commandInvocation) setKeepLimit(ctx context.Context) error {
	if e.opts.drainTimeout == nil || e.skipsDrainWait() {
		return nil
	}
	state, err := steering.ConnectionsEndpoint.Call(ctx, e.client, nil)
	if err != nil || len(state.Addresses) == 0 {
		return err
	}
	_, err = steering.KeepLimitEndpoint.Send(ctx, e.client, nil, steering.KeepLimit{Seconds: e.opts.drainTimeout.Seconds()})
	return err
}

// waitForDrain waits until the addresses and the clients have moved, the handover has failed, or --timeout expires. It prints progress.
func (e *commandInvocation) waitForDrain(ctx context.Context) (*drainWatch, error) {
	start := time.Now()
	w := &drainWatch{lastConnectionAt: start, lastPendingAt: start, lastCompleteAt: start}
	var reported string
	var reportedAt time.Time
	for {
		if err := w.poll(ctx, e.client); err != nil {
			return nil, err
		}
		if w.Warnings == nil && !e.opts.force {
			w.Warnings = w.progress.Warnings
			e.printDrainWarnings(w.Warnings)
		}
		elapsed := w.polledAt.Sub(start)
		timedOut := e.opts.drainTimeout != nil && elapsed >= *e.opts.drainTimeout
		hasFailed := w.isStalled() || (w.Pending != nil && timedOut && elapsed >= minHandoverTime)
		if e.skipsDrainWait() || (hasFailed && !e.opts.force) {
			return w, nil
		}
		handoverEnded := hasFailed || w.isSettled()
		if handoverEnded && (timedOut || w.isQuiet()) {
			return w, nil
		}
		report := reported
		if w.Connections > 0 {
			report = "remaining: " + w.describeTraffic()
		}
		if w.Pending != nil && !hasFailed && elapsed >= drainReportInterval {
			report = "waiting for " + w.describePending()
		}
		if !e.opts.printsJSON() && report != reported && time.Since(reportedAt) >= drainReportInterval {
			fmt.Fprintf(e.out, "draining; %s\n", report)
			reported = report
			reportedAt = time.Now()
		}
		time.Sleep(drainPollInterval)
	}
}

// printDrainWarnings does not wait for the end of the drain, so that the operator can still return the node to service.
func (e *commandInvocation) printDrainWarnings(warnings []string) {
	if e.opts.printsJSON() {
		return
	}
	for _, text := range warnings {
		fmt.Fprintf(e.out, "warning: %s\n", escapeUnprintable(text))
	}
}

func (w *drainWatch) poll(ctx context.Context, c *control.Client) error {
	s, err := monitor.StatusEndpoint.Call(ctx, c, nil)
	if err != nil {
		return err
	}
	if !s.Draining {
		return admin.Errorf(admin.Conflict, "drain canceled: the node was returned to service, or weir was restarted")
	}
	progress, err := handover.ProgressEndpoint.Call(ctx, c, nil)
	if err != nil {
		return err
	}
	kept, err := steering.ConnectionsEndpoint.Call(ctx, c, nil)
	if err != nil {
		return err
	}
	w.Connections = max(s.Traffic.Active, w.followKeptConnections(kept))
	now := time.Now()
	if now.Sub(w.lastPendingAt) >= shortRequestsLimit {
		w.Unused = min(progress.UnusedConnections, w.Connections)
		w.Connections -= w.Unused
	}
	if w.Connections > 0 {
		w.lastConnectionAt = now
	}
	if !w.polledAt.IsZero() && progress.Requests != w.progress.Requests {
		w.lastRequestAt = now
	}
	if progress.Pending == nil {
		w.lastCompleteAt = now
	} else {
		w.lastPendingAt = now
	}
	since := map[handover.PendingAddress]time.Time{}
	for _, p := range progress.Pending {
		since[p] = now
		if earlier, ok := w.pendingSince[p]; ok {
			since[p] = earlier
		}
	}
	w.pendingSince = since
	w.polledAt = now
	w.progress = progress
	w.Requests = s.Traffic.InFlight
	w.Pending = progress.Pending
	return nil
}

// followKeptConnections records which moves have closed their connections, and returns the number of those that remain. It includes
// closed ones whose data is still being sent.
func (w *drainWatch) followKeptConnections(state steering.Connections) (kept int64) {
	w.Closed = nil
	for _, a := range state.Addresses {
		kept += int64(a.RemainingConnections)
		if a.CloseReason != "" {
			w.Closed = append(w.Closed, fmt.Sprintf("the move of %s could not keep its connections: %s", a.Address, a.CloseReason))
		}
	}
	return kept
}

// isStalled reports whether an address has been pending for too long.
func (w *drainWatch) isStalled() bool {
	for p, since := range w.pendingSince {
		limit := stalledMoveLimit
		switch p.State {
		case handover.StateNoSuccessor:
			limit = noSuccessorLimit
		case handover.StateHookRunning:
			limit = handoverLimit
		}
		if w.polledAt.Sub(since) >= limit {
			return true
		}
	}
	return w.polledAt.Sub(w.lastCompleteAt) >= handoverLimit
}

// isSettled reports whether all addresses lead to other nodes.
func (w *drainWatch) isSettled() bool {
	return w.Pending == nil && w.polledAt.Sub(w.lastPendingAt) >= time.Duration(w.progress.SettleSeconds)*time.Second
}

func (w *drainWatch) receivesRequests() bool {
	return w.polledAt.Sub(w.lastRequestAt) < drainQuietPeriod
}

// isQuiet reports whether no client is left that is worth waiting for.
func (w *drainWatch) isQuiet() bool {
	awaitsRequests := w.Pending == nil && w.receivesRequests() && w.polledAt.Sub(w.lastPendingAt) < shortRequestsLimit
	return !awaitsRequests && w.polledAt.Sub(w.lastConnectionAt) >= drainQuietPeriod
}

func (w *drainWatch) print(out io.Writer, impaired string) {
	advice := `you can now stop weir ("weir -s quit") or reboot`
	if !w.isSettled() || w.receivesRequests() {
		advice = "clients may fail if the machine goes down now"
	}
	switch {
	case w.Connections > 0:
		fmt.Fprintf(out, "timed out waiting for the node to drain; remaining: %s\n", w.describeTraffic())
	case w.receivesRequests():
		fmt.Fprintln(out, `the node is draining, but still receives requests; "weir top" shows them`)
	case !w.isSettled():
		fmt.Fprintln(out, "the node is draining, but the handover of its addresses is not complete")
	case w.Unused > 0:
		fmt.Fprintf(out, "node drained: %d connections remain, but have sent no request\n", w.Unused)
	default:
		fmt.Fprintln(out, "node drained: no client connections remain")
	}
	for _, text := range w.Closed {
		fmt.Fprintf(out, "warning: %s\n", escapeUnprintable(text))
	}
	if w.Pending != nil {
		fmt.Fprintf(out, "warning: not handed over: %s\n", w.describePending())
	} else if w.progress.NoOtherReady {
		fmt.Fprintln(out, "warning: no other node is ready to serve the clients")
	}
	if impaired != "" {
		fmt.Fprintf(out, "warning: %s; stopping this node may lose the quorum\n", escapeUnprintable(impaired))
	}
	fmt.Fprintf(out, "%s; a restart or \"weir node up\" returns the node to service\n", advice)
}
