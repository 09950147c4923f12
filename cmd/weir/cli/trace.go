package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/weir-lb/weir/node/feature/tracing"
)

func traceCommand() command {
	startOptions := []string{"--for", "--host", "--path", "--client", "--upstream", "--status", "--slow", "--request", "--reason"}
	return command{
		subcommand: subcommand{name: "trace", summary: "Trace chosen requests on all nodes for a limited time"},
		subcommands: []subcommand{
			{name: "start", summary: "Start tracing the requests that match all options", subcommandOptions: startOptions, handler: startTrace},
			{name: "status", summary: "Show which requests are being traced", handler: showTraceStatus},
			{name: "stop", summary: "Stop tracing before the time is up", subcommandOptions: []string{"--request", "--reason"}, handler: stopTrace},
		},
	}
}

func startTrace(ctx context.Context, e *commandInvocation) error {
	f := &e.opts.requestFilter
	q := tracing.StartRequest{Filter: tracing.Filter{Host: f.host, Path: f.path, Client: f.client, Upstream: f.upstream, Status: f.status}}
	if f.minDuration != nil {
		q.Filter.MinMS = f.minDuration.Milliseconds()
	}
	if f.traceDuration != nil {
		q.DurationMS = new(f.traceDuration.Milliseconds())
	}
	if err := q.Validate(); err != nil {
		return &usageError{err.Error()}
	}
	r, err := tracing.StartEndpoint.Send(ctx, e.client, nil, q)
	if err != nil {
		return err
	}
	return e.printResult(r, func(w io.Writer) { writeTraceResult(w, &r) })
}

func stopTrace(ctx context.Context, e *commandInvocation) error {
	r, err := tracing.StopEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	return e.printResult(r, func(w io.Writer) { writeTraceResult(w, &r) })
}

func showTraceStatus(ctx context.Context, e *commandInvocation) error {
	r, err := tracing.StatusEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	return e.printResult(r, func(w io.Writer) { writeTraceRule(w, r.Rule) })
}

func writeTraceResult(w io.Writer, r *tracing.Result) {
	if r.Previous != nil {
		fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf("stopped tracing %v, started by %s", r.Previous.Filter, r.Previous.Actor)))
	}
	if r.Rule != nil || r.Previous == nil {
		writeTraceRule(w, r.Rule)
	}
	for _, n := range r.Missing {
		fmt.Fprintln(w, escapeUnprintable("node "+missingNodeText(n)))
	}
}

func writeTraceRule(w io.Writer, rule *tracing.Rule) {
	if rule == nil {
		fmt.Fprintln(w, "no trace is running")
		return
	}
	until := rule.Expires.Local().Format(time.DateTime)
	fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf("tracing %v until %s, started by %s", rule.Filter, until, rule.Actor)))
	fmt.Fprintln(w, `run "weir requests --traced" to list them`)
}
