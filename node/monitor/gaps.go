package monitor

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

// Gap is a period whose traffic is unknown.
type Gap struct {
	Start time.Time `json:"start"`
	End   time.Time `json:"end"`
	// Node is the node whose share is unknown. It is empty if no node has recorded the period.
	Node string `json:"node,omitempty"`
}

// historyReport is one node's response to a query for time series.
type historyReport struct {
	nodeID   string
	series   []history.Series // those that the running process has recorded
	archived archivedTotals
}

// archivedTotals is the response of the RPC "history-totals".
type archivedTotals struct {
	// RunningSince is when the node's complete history begins, in Unix seconds. Of earlier times it has only totals.
	RunningSince int64                `json:"running_since"`
	Nodes        []history.NodeTotals `json:"nodes"` // the node itself, and those whose copies it holds
}

// nodeHistory is what all reports together say about one node.
type nodeHistory struct {
	name       string
	member     bool
	report     *historyReport // nil if the node did not respond
	firstStart int64
	archived   history.Spans
	totals     []history.Series // from all archives, so the same key may appear several times
}

// historiesByNode groups reports by the node that recorded the data. It includes former members, and is sorted by name.
func historiesByNode(members []admin.Node, reports []historyReport) []*nodeHistory {
	byID := map[string]*nodeHistory{}
	for _, m := range members {
		byID[m.ID] = &nodeHistory{name: m.DisplayName(), member: true}
	}
	for i, report := range reports {
		byID[report.nodeID].report = &reports[i]
		for _, totals := range report.archived.Nodes {
			n := cmp.Or(byID[totals.Origin.ID], &nodeHistory{name: totals.Origin.Name})
			n.firstStart = cmp.Or(n.firstStart, totals.Origin.FirstStart)
			n.archived = n.archived.Union(totals.Recorded...)
			n.totals = append(n.totals, totals.Series...)
			byID[totals.Origin.ID] = n
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *nodeHistory) int { return cmp.Compare(a.name, b.name) })
}

// series returns all versions of the node's series that match key.
func (n *nodeHistory) series(key stats.Key) (list []history.Series) {
	q := history.Query{Key: key}
	for _, s := range n.totals {
		if q.Matches(s.Key) {
			list = append(list, s)
		}
	}
	if n.report != nil {
		list = append(list, n.report.series...)
	}
	return list
}

// running returns the time that the node's own report covers.
func (n *nodeHistory) running() history.Spans {
	if n.report == nil {
		return nil
	}
	return history.Spans{{Start: n.report.archived.RunningSince, End: math.MaxInt64}}
}

// unknown returns the part of period in which the node may have had requests of kind that no report has.
func (n *nodeHistory) unknown(w history.Window, period history.Span, kind stats.SeriesKind) history.Spans {
	lifetime := history.Span{Start: n.firstStart, End: math.MaxInt64}
	if !n.member {
		lifetime.End = n.archived.End()
	}
	unknown := history.Spans{period}.Within(lifetime).Without(n.archived)
	if kind != stats.Total { // archives have only totals, which show when the node had no requests at all
		var busy []history.Span
		for _, s := range n.totals {
			for step := range s.CountsByStep(w) {
				busy = append(busy, w.PointSpan(step))
			}
		}
		unknown = unknown.Union(busy...).Within(period)
	}
	return unknown.Without(n.running())
}

// gapSet holds the unknown periods by node name. The empty name has those that no node has recorded.
type gapSet map[string]history.Spans

// findGaps returns the periods from the start of w until end in which the series of kind are unknown.
func findGaps(w history.Window, end time.Time, nodes []*nodeHistory, kind stats.SeriesKind) gapSet {
	period := history.Span{Start: w.Start.Unix(), End: end.Unix()}
	unrecorded := history.Spans{period}
	for _, n := range nodes {
		unrecorded = unrecorded.Without(n.archived).Without(n.running())
	}
	gaps := gapSet{"": unrecorded}
	for _, n := range nodes {
		gaps[n.name] = gaps[n.name].Union(n.unknown(w, period, kind).Without(unrecorded)...)
	}
	return gaps
}

// of returns the unknown periods of the node with the given name, or those of any node if name is empty.
func (g gapSet) of(name string) history.Spans {
	if name != "" {
		return g[""].Union(g[name]...)
	}
	return history.Spans{}.Union(slices.Concat(slices.Collect(maps.Values(g))...)...)
}

// list returns the gaps in the order of their start.
func (g gapSet) list() []Gap {
	list := []Gap{}
	for name, spans := range g {
		for _, s := range spans {
			list = append(list, Gap{Start: time.Unix(s.Start, 0).UTC(), End: time.Unix(s.End, 0).UTC(), Node: name})
		}
	}
	slices.SortFunc(list, func(a, b Gap) int { return cmp.Or(a.Start.Compare(b.Start), cmp.Compare(a.Node, b.Node)) })
	return list
}
