package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/node/monitor"
)

// maxURLWidth is the width at which the list truncates a URL.
const maxURLWidth = 60

func writeRequests(w io.Writer, list []monitor.TracedRequest) {
	var t textTable
	t.addRow("TIME", "NODE", "STATUS", "MS", "CLIENT", "REQUEST", "ATTEMPTS", "ID")
	for i := range list {
		r := &list[i]
		var attempts []string
		for _, a := range r.Attempts {
			attempts = append(attempts, attemptText(&a)+waitText(&a))
		}
		if n := len(attempts); n > 3 {
			attempts = []string{attempts[0], fmt.Sprint(n-2, " more"), attempts[n-1]}
		}
		attempts = slices.Concat(attempts, r.Errors, causeTexts(r)) // in this column, because scripts take the last field for the ID
		target := cmp.Or(r.Host+r.URI, r.Server+" "+r.Location)     // a viewer sees only the route
		t.addRow(r.Time.Local().Format(time.DateTime), r.Node, traceStatusText(r), strconv.FormatInt(r.DurationMS, 10), cmp.Or(r.Client, "-"),
			cmp.Or(r.Layer, r.Method)+" "+truncate(target, maxURLWidth), cmp.Or(strings.Join(attempts, ", "), "-"), r.ID)
	}
	t.write(w)
}

// traceStatusText returns the status, which a waiting request and a refused connection lack.
func traceStatusText(r *monitor.TracedRequest) string {
	if r.Status == 0 && r.IsSample() {
		return "-"
	}
	return strconv.Itoa(r.Status)
}

// causeTexts names the directive that has refused a request, and its longest wait unless that is short or an attempt shows it.
func causeTexts(r *monitor.TracedRequest) (causes []string) {
	if r.Directive != "" {
		causes = append(causes, "refused by "+r.Directive)
	}
	if len(r.Waits) == 0 {
		return causes
	}
	longest := &r.Waits[0]
	isLong := longest.DurationMS >= request.SlowWait.Milliseconds() || slices.Contains(r.Kinds, lb.TraceWaiting)
	showsIt := func(a lb.TracedAttempt) bool { return a.Server == longest.Server && a.HeaderMS >= longest.DurationMS }
	isShown := longest.Stage == activity.StageResponseHeader && slices.ContainsFunc(r.Attempts, showsIt)
	if isLong && !isShown {
		causes = append(causes, "waited "+tracedWaitText(longest))
	}
	return causes
}

func tracedWaitText(w *lb.TracedWait) string {
	return fmt.Sprintf("%d ms for %s", w.DurationMS, waitCauseText(w))
}

// waitCauseText completes "waited for".
func waitCauseText(w *lb.TracedWait) string {
	switch w.Stage {
	case activity.StageDirective:
		return w.Directive
	case activity.StageRequestBody:
		if w.Server != "" {
			return "the request body, from the client to " + w.Server
		}
		return "the request body from the client"
	case activity.StageConnect:
		return "a connection to " + w.Server
	case activity.StageResponseHeader:
		return "the response header from " + w.Server
	case activity.StageResponseBody:
		return "the response body from " + w.Server
	case activity.StageSend:
		return "the client to receive the response"
	case activity.StageTunnel:
		return "the end of the tunnel"
	case activity.StageProcessing:
		return "weir's own work, on the CPU or a disk"
	}
	return string(w.Stage) // from a newer version
}

// outcomeText says how and when a request has ended.
func outcomeText(r *monitor.TracedRequest) string {
	switch {
	case slices.Contains(r.Kinds, lb.TraceWaiting):
		return fmt.Sprintf("still waiting after %d ms", r.DurationMS)
	case r.Status == 0 && r.IsSample():
		return fmt.Sprintf("closed after %d ms", r.DurationMS)
	case slices.Contains(r.Kinds, lb.TraceAbandoned):
		return fmt.Sprintf("%d after %d ms, when the client gave up", r.Status, r.DurationMS)
	}
	return fmt.Sprintf("%d after %d ms", r.Status, r.DurationMS)
}

// attemptText returns "server: outcome" for one upstream attempt of a traced request.
func attemptText(a *lb.TracedAttempt) string {
	return a.Server + ": " + cmp.Or(a.Message, a.Error, "status "+strconv.Itoa(a.Status))
}

// waitText says what a slow attempt has waited for, or is empty.
func waitText(a *lb.TracedAttempt) string {
	slowMS := request.SlowWait.Milliseconds()
	var waits []string
	if a.QueueMS >= slowMS {
		waits = append(waits, fmt.Sprintf("queued for %d ms", a.QueueMS))
	}
	if a.ConnectMS >= slowMS {
		waits = append(waits, fmt.Sprintf("connected after %d ms", a.ConnectMS))
	}
	if a.HeaderMS-a.ConnectMS >= slowMS {
		waits = append(waits, fmt.Sprintf("header after %d ms", a.HeaderMS))
	}
	if a.HeaderMS >= 0 && a.ResponseMS-a.HeaderMS >= slowMS {
		waits = append(waits, fmt.Sprintf("body after %d ms", a.ResponseMS))
	}
	if waits == nil {
		return ""
	}
	return " (" + strings.Join(waits, ", ") + ")"
}

func writeRequest(w io.Writer, r *monitor.TracedRequest) {
	var t textTable
	for _, row := range [][]string{
		{"request", cmp.Or(r.Layer, r.Method+" "+r.Host+r.URI)}, {"status", outcomeText(r)}, {"refused by", r.Directive},
		{"time", r.Time.Local().Format(time.DateTime + ".000")}, {"node", r.Node}, {"client", r.Client},
		{"route", strings.TrimSpace(r.Server + " " + r.Location)}, {"upstream", r.Upstream},
	} {
		if row[1] != "" {
			t.addRow(row...)
		}
	}
	for i, a := range r.Attempts {
		text := attemptText(&a)
		if a.QueueMS > 0 {
			text += fmt.Sprintf(", queue %d ms", a.QueueMS)
		}
		for j, ms := range []int64{a.ConnectMS, a.HeaderMS, a.ResponseMS} {
			if ms >= 0 {
				text += fmt.Sprintf(", %s %d ms", []string{"connect", "header", "total"}[j], ms)
			}
		}
		t.addRow(fmt.Sprint("attempt ", i+1), text)
	}
	for _, wait := range r.Waits {
		t.addRow("wait", tracedWaitText(&wait))
	}
	for _, message := range r.Errors {
		t.addRow("error", message)
	}
	for _, s := range r.Excluded {
		t.addRow("unavailable", s.Server+": "+s.Reason)
	}
	t.write(w)
}
