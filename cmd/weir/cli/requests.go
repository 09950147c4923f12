package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

// requestFilter holds the options of `weir requests` and `weir trace start`.
type requestFilter struct {
	status, node, host, upstream, client, path, search, limit string
	minDuration, maxAge, traceDuration                        *time.Duration
	onlyFailed, onlyTraced                                    bool
	onlyWaiting, onlyRefused, onlyAbandoned                   bool
}

func requestFilterOptions() []string {
	return []string{
		"--failed", "--traced", "--waiting", "--refused", "--abandoned",
		"--status", "--slow", "--since", "--node", "--host", "--path", "--upstream", "--client", "--search", "--limit",
	}
}

// kinds returns the kinds that the options select. The name of each option is that of its kind.
func (f *requestFilter) kinds() (list []lb.TraceKind) {
	for _, option := range []struct {
		isSet bool
		kind  lb.TraceKind
	}{
		{f.onlyFailed, lb.TraceFailed},
		{f.onlyTraced, lb.TraceSelected},
		{f.onlyWaiting, lb.TraceWaiting},
		{f.onlyRefused, lb.TraceRefused},
		{f.onlyAbandoned, lb.TraceAbandoned},
	} {
		if option.isSet {
			list = append(list, option.kind)
		}
	}
	return list
}

// query converts the filter to the parameters that select request traces; see monitor.ParseTraceQuery.
func (f *requestFilter) query(id string) admin.Params {
	params := admin.Params{
		"id":       id,
		"status":   f.status,
		"node":     f.node,
		"host":     f.host,
		"upstream": f.upstream,
		"client":   f.client,
		"search":   f.search,
		"limit":    f.limit,
	}
	if f.path != "" {
		params["path"] = f.path
	}
	if kinds := f.kinds(); len(kinds) > 0 {
		params["kind"] = string(kinds[0])
	}
	if f.minDuration != nil {
		params["min_ms"] = strconv.FormatInt(f.minDuration.Milliseconds(), 10)
	}
	if f.maxAge != nil {
		params["since"] = f.maxAge.String()
	}
	return params
}

// showRequests implements `weir requests`.
func showRequests(ctx context.Context, e *commandInvocation) error {
	if e.opts.requestFilter.onlyFailed && e.opts.requestFilter.onlyTraced {
		return &usageError{"--failed and --traced cannot be combined; use --traced with --status"}
	}
	kinds := e.opts.requestFilter.kinds()
	if len(kinds) > 1 {
		return &usageError{fmt.Sprintf("--%s and --%s cannot be combined", kinds[0], kinds[1])}
	}
	id := strings.Join(e.args, "")
	query := e.opts.requestFilter.query(id)
	if _, err := monitor.ParseTraceQuery(query); err != nil {
		return &usageError{err.Error()}
	}
	r, err := monitor.TracesEndpoint.Call(ctx, e.client, query)
	switch {
	case err != nil:
		return err
	case id != "" && len(r.Requests) == 0:
		text := fmt.Sprintf("request %q not found among the recent failed, retried or slow requests", id)
		for _, n := range r.Missing {
			text += "; " + missingNodeText(n)
		}
		return admin.Errorf(admin.NotFound, "%s", text)
	}
	return e.printResult(r, func(w io.Writer) {
		switch {
		case id != "":
			writeRequest(w, &r.Requests[0])
		case len(r.Requests) > 0:
			writeRequests(w, r.Requests)
		case e.opts.requestFilter.minDuration != nil && !e.opts.requestFilter.onlyWaiting:
			fmt.Fprintln(w, `no matching requests; "weir trace start --slow TIME" also keeps downloads, WebSockets and faster requests`)
		default:
			fmt.Fprintln(w, "no matching requests")
		}
		for _, n := range r.Missing {
			fmt.Fprintln(w, escapeUnprintable("node "+missingNodeText(n)))
		}
		if id == "" && len(kinds) == 0 {
			hintAtOtherRequests(ctx, e, len(r.Requests) == 0)
		}
	})
}

// hintAtOtherRequests tells of matching requests that the list omits without an option. Every site has refusals, so those are
// mentioned only if the list is empty.
func hintAtOtherRequests(ctx context.Context, e *commandInvocation, isListEmpty bool) {
	for _, other := range []struct {
		kind lb.TraceKind
		text string
	}{
		{lb.TraceWaiting, "some requests are still waiting"},
		{lb.TraceRefused, "weir has refused some requests or connections"},
		{lb.TraceAbandoned, "some clients have given up"},
	} {
		if other.kind != lb.TraceWaiting && !isListEmpty {
			return
		}
		params := e.opts.requestFilter.query("")
		params["kind"] = string(other.kind)
		params["limit"] = "1"
		r, err := monitor.TracesEndpoint.Call(ctx, e.client, params)
		if err != nil { // the list itself is complete
			return
		}
		if len(r.Requests) > 0 {
			fmt.Fprintf(e.errOut, "%s; add --%s to list them\n", other.text, other.kind)
		}
	}
}
