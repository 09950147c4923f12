package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/monitor"
)

const (
	// followOverlap is how far each poll reaches back before the previous one, for the events of a node that was cut off.
	followOverlap = 5 * time.Minute
	// followRetryTime is how long `weir events --follow` waits for an unreachable weir, such as one that restarts.
	followRetryTime = time.Minute
	// nodesPerPollSecond spaces the polls of a large cluster, because each reaches all nodes.
	nodesPerPollSecond = 25
)

// eventCursor finds the new events in overlapping lists. IDs do not suffice: that of a merged event changes when its earliest
// observation leaves the list, or arrives late.
type eventCursor struct {
	lastListed map[string]time.Time        // by ID
	latest     map[[2]string]history.Event // the last change of state, by kind and object
}

func newEventCursor() *eventCursor {
	return &eventCursor{lastListed: map[string]time.Time{}, latest: map[[2]string]history.Event{}}
}

// advance returns the events of list that no earlier list had. Both are newest first.
func (c *eventCursor) advance(now time.Time, list []history.Event) (added []history.Event) {
	for _, e := range slices.Backward(list) {
		_, isKnown := c.lastListed[e.ID]
		c.lastListed[e.ID] = now
		if isKnown {
			continue
		}
		if e.State != "" {
			object := [2]string{e.Kind, e.Object}
			last, found := c.latest[object]
			if found && (e.Time.Before(last.Time) || len(history.MergeEvents([]history.Event{last, e})) == 1) {
				continue
			}
			c.latest[object] = e
		}
		added = append(added, e)
	}
	maps.DeleteFunc(c.lastListed, func(_ string, at time.Time) bool { return now.Sub(at) > followOverlap })
	maps.DeleteFunc(c.latest, func(_ [2]string, e history.Event) bool { return c.lastListed[e.ID].IsZero() })
	slices.Reverse(added)
	return added
}

// followEvents prints the latest events and then each new one, until the command is interrupted.
func followEvents(ctx context.Context, e *commandInvocation, f *eventFilter) error {
	fetch := func(maxAge time.Duration) (monitor.EventList, error) {
		ctx, cancel := context.WithTimeout(ctx, commandTimeout)
		defer cancel()
		return fetchEvents(ctx, e.client, f.kind, maxAge)
	}
	cursor := newEventCursor()
	lastPoll := time.Now()
	earlier, err := fetch(2 * followOverlap) // the polls also return events from before --since
	if err != nil {
		return err
	}
	cursor.advance(lastPoll, earlier.Events)
	last, err := fetch(f.maxAge)
	if err != nil {
		return err
	}
	cursor.advance(lastPoll, last.Events)
	warnOfMissingEvents(e.errOut, last.Missing)
	matches := f.selectFrom(last.Events)
	if err := e.printEventLines(matches[:min(len(matches), f.limit)]); err != nil {
		return err
	}
	isRetrying := false
	for tick.Sleep(ctx, time.Duration(1+len(last.Nodes)/nodesPerPollSecond)*time.Second) {
		list, err := fetch(time.Since(lastPoll) + followOverlap)
		if errors.As(err, new(*control.UnreachableError)) && time.Since(lastPoll) < followRetryTime {
			if !isRetrying {
				fmt.Fprintf(e.errOut, "weir: %s; retrying\n", escapeUnprintable(err.Error()))
			}
			isRetrying = true
			continue
		}
		if err != nil {
			return err
		}
		if !slices.Equal(list.Missing, last.Missing) {
			warnOfMissingEvents(e.errOut, list.Missing)
		}
		isRetrying = false
		lastPoll = time.Now()
		last = list
		if err := e.printEventLines(f.selectFrom(cursor.advance(lastPoll, list.Events))); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// printEventLines prints a line of text or JSON for each event, in reverse order.
func (e *commandInvocation) printEventLines(list []history.Event) error {
	var out bytes.Buffer
	for _, event := range slices.Backward(list) {
		if e.opts.printsJSON() {
			var indented bytes.Buffer
			if err := errors.Join(e.writeJSON(&indented, event), json.Compact(&out, indented.Bytes())); err != nil {
				return err
			}
		} else {
			out.WriteString(escapeUnprintable(fmt.Sprintf("%s  %-10s  %-8s  %-11s  %s",
				event.Time.Local().Format(time.DateTime), event.Kind, event.Severity, eventNodes(&event), eventText(&event))))
		}
		out.WriteByte('\n')
	}
	_, err := out.WriteTo(e.out)
	return err
}
