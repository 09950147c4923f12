package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

// headerLines returns the summary that precedes the tables.
func (f *topStats) headerLines() []string {
	health := healthText(f.Problems)
	if len(f.Problems) > 0 {
		health += ": " + f.Problems[0].Description()
	}
	lines := []string{
		escapeUnprintable(f.Node) + "  " + f.Time.Format(time.TimeOnly),
		escapeUnprintable(health),
		fmt.Sprintf("%s requests/s, %d in flight; %d connections, %d idle, %s new/s",
			formatCompactNumber(f.Requests), f.InFlight, f.Open, f.Idle, formatCompactNumber(f.Connections)),
	}
	if i := slices.IndexFunc(f.Routes, func(r monitor.RouteRates) bool { return r.Key == stats.Key{Kind: stats.Total, Protocol: "http"} }); i >= 0 {
		r := &f.Routes[i]
		lines = append(lines, fmt.Sprintf("%s 5xx/s, %s failed attempts/s; latency in ms: p50 %s, p95 %s, p99 %s",
			formatCompactNumber(r.Errors), formatCompactNumber(r.FailedAttempts), formatLatency(r.P50), formatLatency(r.P95), formatLatency(r.P99)))
	}
	if len(f.Nodes)+len(f.Missing) > 1 {
		var nodes []string
		for _, n := range f.Missing {
			nodes = append(nodes, missingNodeText(n))
		}
		for _, n := range f.Nodes {
			nodes = append(nodes, n.Name+" "+formatCompactNumber(n.Requests)+"/s")
		}
		lines = append(lines, escapeUnprintable(strings.Join(nodes, ", ")))
	}
	return append(lines, "")
}

func missingNodeText(n admin.MissingNode) string { return n.Node + " not included (" + n.Reason + ")" }

// nonInteractiveLines returns the non-interactive output of `weir top`, used for a pipe or file.
func (f *topStats) nonInteractiveLines() []string {
	const maxRouteRows, maxRankingRows = 20, 10
	lines := append(f.headerLines(), f.upstreamTable(0)...)
	add := func(table []string, rows int) {
		if len(table) > 1 {
			lines = append(append(lines, ""), table[:min(len(table), 1+rows)]...)
		}
	}
	add(f.routeTable(0), maxRouteRows)
	add(clientTable("CLIENT", f.Clients, 0), maxRankingRows)
	add(clientTable("CLIENT BY ERRORS", f.ClientsByErrors, 0), maxRankingRows)
	add(pathTable("PATH", f.Paths, 0), maxRankingRows)
	add(pathTable("PATH BY ERRORS", f.PathsByErrors, 0), maxRankingRows)
	add(pathTable("PATH BY LATENCY", f.PathsByLatency, 0), maxRankingRows)
	return lines
}

// formatRows formats table rows. The first cell is a name, and format applies to the remaining cells. columns is the
// terminal width, treated as at least 80; names are truncated to fit it. If columns is 0, nothing is truncated.
func formatRows(format string, columns int, rows [][]any) (lines []string) {
	names := max(columns, 80) - len(fmt.Sprintf(format, rows[0][1:]...))
	for _, row := range rows {
		row[0] = escapeUnprintable(row[0].(string))
		if columns == 0 {
			names = max(names, utf8.RuneCountInString(row[0].(string)))
		}
	}
	for _, row := range rows {
		lines = append(lines, strings.TrimRight(fmt.Sprintf("%-*s", names, truncate(row[0].(string), names))+fmt.Sprintf(format, row[1:]...), " "))
	}
	return lines
}

// routeTable lists the HTTP locations and the stream servers.
func (f *topStats) routeTable(columns int) []string {
	rows := [][]any{{"ROUTE", "REQ/S", "5XX/S", "P50", "P95", "P99"}}
	for _, r := range f.Routes {
		name := r.Name + " " + r.Location
		if r.Kind == stats.Server && r.Protocol == "stream" {
			name += "(stream)"
		} else if r.Kind != stats.Location {
			continue
		}
		rows = append(rows, []any{
			name, formatCompactNumber(r.Requests), formatCompactNumber(r.Errors),
			formatLatency(r.P50), formatLatency(r.P95), formatLatency(r.P99),
		})
	}
	return formatRows(" %7s %7s %6s %6s %6s", columns, rows)
}

// upstreamTable has a line for each upstream, followed by one for each of its peers.
func (f *topStats) upstreamTable(columns int) []string {
	rows := [][]any{{"UPSTREAM", "STATE", "REQ/S", "ERR/S", "MS", "ACTIVE", "P99"}}
	row := func(name, state string, r *monitor.PeerRates, p99 string) {
		ms := "-"
		if r.LatencySamples > 0 {
			ms = formatCompactNumber(r.MeanLatency())
		}
		rows = append(rows, []any{
			name, escapeUnprintable(state), formatCompactNumber(r.Requests), formatCompactNumber(r.Errors), ms, fmt.Sprint(r.Active), p99,
		})
	}
	for _, g := range f.Upstreams {
		all := monitor.PeerRates{}
		up := 0
		for i := range g.Servers {
			all.Add(&g.Servers[i])
			if g.Servers[i].State == "up" {
				up++
			}
		}
		name := g.Name
		if g.Queued > 0 {
			name += fmt.Sprintf(" (%d queued)", g.Queued)
		}
		row(name, fmt.Sprintf("%d/%d up", up, len(g.Servers)), &all, formatLatency(g.P99))
		for i := range g.Servers {
			row("  "+g.Servers[i].Addr, g.Servers[i].State, &g.Servers[i], "")
		}
	}
	return formatRows(" %-9s %7s %7s %6s %6s %6s", columns, rows)
}

// clientTable lists the top clients.
func clientTable(title string, ranking []stats.TopRow, columns int) []string {
	rows := [][]any{{titleWithWindow(title), "REQUESTS", "5XX"}}
	for _, r := range ranking {
		rows = append(rows, []any{r.Client, r.Requests, r.Errors})
	}
	return formatRows(" %10v %8v", columns, rows)
}

// pathTable lists the top paths.
func pathTable(title string, ranking []stats.TopRow, columns int) []string {
	rows := [][]any{{titleWithWindow(title), "REQUESTS", "5XX", "MEAN", "MAX"}}
	for _, r := range ranking {
		name := strings.TrimSpace(r.Server + " " + r.Path)
		rows = append(rows, []any{name, r.Requests, r.Errors, formatLatency(r.Latency.MeanMS), formatLatency(r.Latency.MaxMS)})
	}
	return formatRows(" %10v %8v %7v %7v", columns, rows)
}

func titleWithWindow(title string) string {
	return fmt.Sprintf("%s (LAST %.0f MIN)", title, stats.TopKWindow.Minutes())
}

// formatLatency formats a latency percentile in milliseconds. ms is 0 if there were no requests.
func formatLatency(ms float64) string {
	switch {
	case ms == 0:
		return "-"
	case ms < 100: // fewer than three digits would add to the error of the estimate
		return fmt.Sprintf("%.3g", ms)
	}
	return formatCompactNumber(ms)
}

// formatCompactNumber formats a number with few digits.
func formatCompactNumber(v float64) string {
	switch {
	case v == 0:
		return "0"
	case v < 10:
		return fmt.Sprintf("%.1f", v)
	case v < 1e5:
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.0fk", v/1000)
}
