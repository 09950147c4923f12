package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/audit"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/monitor"
)

// maxEventsPerQuery is the most that the API returns.
const maxEventsPerQuery = 1000

// eventOptions holds the options that only `weir events` has.
type eventOptions struct {
	kind   string
	follow bool
}

func eventsCommand() command {
	return command{
		subcommand: subcommand{
			name:              "events",
			summary:           "List or follow the events of the cluster",
			subcommandOptions: []string{"--follow", "--kind", "--since", "--upstream", "--search", "--limit"},
			handler:           showEvents,
		},
	}
}

// eventOptionsHelp describes the options of `weir events`, some of which mean something else to other commands.
func eventOptionsHelp() [][2]string {
	return [][2]string{
		{"--follow", "Keep printing new events, oldest first; also -f"},
		{"--kind KIND", "Only events of this kind"},
		{"--since TIME", "Only events since TIME: an age such as 2h, or a date and time"},
		{"--upstream NAME", "Only events of this upstream and its servers"},
		{"--search TEXT", "Only events with TEXT in their description or object"},
		{"--limit N", "Show the newest N events (default: 100, maximum: 1000)"},
	}
}

// eventFilter selects events.
type eventFilter struct {
	kind, upstream, search string
	maxAge                 time.Duration
	limit                  int
}

func parseEventFilter(o *commandOptions, now time.Time) (eventFilter, error) {
	given := &o.requestFilter
	f := eventFilter{kind: o.events.kind, upstream: given.upstream, search: strings.ToLower(given.search)}
	if f.kind != "" && !slices.Contains(history.EventKinds(), f.kind) {
		return f, fmt.Errorf("invalid kind %q; use one of: %s", f.kind, strings.Join(history.EventKinds(), ", "))
	}
	period, err := audit.ParseFilter(admin.Params{"since": o.auditFilter.since}, now)
	if err != nil {
		return f, err
	}
	f.maxAge = now.Sub(period.Since)
	f.limit, err = strconv.Atoi(cmp.Or(given.limit, "100"))
	if err != nil || f.limit < 1 || f.limit > maxEventsPerQuery {
		return f, fmt.Errorf(`option "--limit" must be a number from 1 to %d`, maxEventsPerQuery)
	}
	return f, nil
}

// selectFrom applies the filters that the API lacks. They need merged events, whose text may differ between nodes.
func (f *eventFilter) selectFrom(list []history.Event) []history.Event {
	return slices.DeleteFunc(slices.Clone(list), func(e history.Event) bool {
		object, _, _ := strings.Cut(e.Object, " ")
		isOfUpstream := f.upstream == "" || object == f.upstream || strings.HasPrefix(strings.TrimPrefix(e.Text, "resolved: "), f.upstream+": ")
		return !isOfUpstream || !strings.Contains(strings.ToLower(e.Object+" "+eventText(&e)), f.search)
	})
}

// fetchEvents returns events, newest first. If there are too many for one query it asks for each kind, so that a frequent one does not
// hide the others.
func fetchEvents(ctx context.Context, c *control.Client, kind string, maxAge time.Duration) (monitor.EventList, error) {
	length := min(max(maxAge, time.Second), history.MaxRetention)
	list, err := monitor.EventsEndpoint.Call(ctx, c, admin.Params{"kind": kind, "range": length.String(), "limit": strconv.Itoa(maxEventsPerQuery)})
	if err != nil || kind != "" || len(list.Events) < maxEventsPerQuery {
		return list, err
	}
	list.Events = nil
	for _, kind := range history.EventKinds() {
		part, err := fetchEvents(ctx, c, kind, maxAge)
		if err != nil {
			return list, err
		}
		list.Events = append(list.Events, part.Events...)
	}
	slices.SortStableFunc(list.Events, func(a, b history.Event) int { return b.Time.Compare(a.Time) })
	return list, nil
}

// showEvents implements `weir events`.
func showEvents(ctx context.Context, e *commandInvocation) error {
	f, err := parseEventFilter(&e.opts, time.Now())
	if err != nil {
		return &usageError{err.Error()}
	}
	if e.opts.events.follow {
		return followEvents(context.WithoutCancel(ctx), e, &f)
	}
	list, err := fetchEvents(ctx, e.client, f.kind, f.maxAge)
	if err != nil {
		return err
	}
	matches := f.selectFrom(list.Events)
	list.Events = matches[:min(len(matches), f.limit)]
	return e.printResult(list, func(w io.Writer) {
		writeEvents(w, list.Events)
		if len(matches) > f.limit {
			fmt.Fprintln(e.errOut, "weir: older events match too; use --limit or a filter to see them")
		}
		warnOfMissingEvents(e.errOut, list.Missing)
	})
}

func warnOfMissingEvents(w io.Writer, missing []admin.MissingNode) {
	for _, n := range missing {
		fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf("weir: the latest events of node %s may be missing (%s)", n.Node, n.Reason)))
	}
}

func writeEvents(w io.Writer, list []history.Event) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no matching events")
		return
	}
	var t textTable
	t.addRow("TIME", "KIND", "SEVERITY", "NODES", "EVENT")
	for _, e := range list {
		t.addRow(e.Time.Local().Format(time.DateTime), e.Kind, e.Severity, eventNodes(&e), eventText(&e))
	}
	t.write(w)
}

func eventText(e *history.Event) string { return e.Text + prefixIfNonEmpty(": ", e.Key) }

// eventNodes names the first few nodes that have observed an event.
func eventNodes(e *history.Event) string {
	const maxNames = 3
	if more := len(e.Nodes) - maxNames; more > 0 {
		return fmt.Sprintf("%s,+%d", strings.Join(e.Nodes[:maxNames], ","), more)
	}
	return cmp.Or(strings.Join(e.Nodes, ","), "-")
}
