package monitor

import (
	"fmt"
	"iter"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/history"
)

func member(name string) admin.Node {
	return admin.Node{NodeName: admin.NodeName{ID: name, Name: name}, Alive: true, Capabilities: capability.All}
}

// rates formats a column, with "-" for null.
func rates(column []*float64) string {
	var list []string
	for _, rate := range column {
		text := "-"
		if rate != nil {
			text = fmt.Sprint(*rate)
		}
		list = append(list, text)
	}
	return strings.Join(list, " ")
}

// testRun is the history of one process.
type testRun struct {
	history.History
	origin history.Origin
}

// newTestRun records a digit of requests for each second from noon on, in the totals and in an upstream. A space is a second in
// which the process did not run.
func newTestRun(node, requests string) *testRun {
	run := &testRun{origin: history.Origin{ID: node, Name: node}}
	var c stats.Counts
	for second, digit := range requests {
		if digit == ' ' {
			continue
		}
		c.Classes[2] += uint64(digit - '0')
		run.Record(noon.Add(time.Duration(second)*time.Second), fixedCounts{
			{Kind: stats.Total, Protocol: "http"}:    c,
			{Kind: stats.Upstream, Protocol: "http"}: c,
		})
	}
	return run
}

func TestSeriesOfLostAndRestartedNodes(t *testing.T) {
	t.Parallel()
	idle := newTestRun("n2", "000000")
	tookOver := newTestRun("n2", "000044")
	lost := newTestRun("n1", "123")
	restarted := newTestRun("n1", "    55")
	joined := newTestRun("n3", "   111")
	joined.origin.FirstStart = joined.Recorded().Start
	total := SeriesQuery{Key: stats.Key{Kind: stats.Total}}
	upstream := SeriesQuery{Key: stats.Key{Kind: stats.Upstream}}
	for _, tt := range []struct {
		name     string
		members  string
		running  []*testRun
		archived []*testRun // in the archives of all running nodes, beside their own runs
		query    SeriesQuery
		want     string
	}{
		{"idle", "n2", []*testRun{idle}, nil, total, ""},
		{"lost", "n1 n2", []*testRun{tookOver}, []*testRun{lost}, total, "[1 2 3 - 4 4] n1:3-6"},
		{"lost without a copy", "n1 n2", []*testRun{tookOver}, nil, total, "[- - - - 4 4] n1:0-6"},
		{"removed", "n2", []*testRun{tookOver}, []*testRun{lost}, total, "[1 2 3 0 4 4]"},
		{"restarted", "n1 n2", []*testRun{restarted, idle}, []*testRun{lost, restarted}, total, "[1 2 3 - 5 5] n1:3-4"},
		{"all restarted", "n1", []*testRun{restarted}, []*testRun{lost}, total, "[1 2 3 - 5 5] :3-4"},
		{"joined", "n2 n3", []*testRun{idle, joined}, nil, total, "[0 0 0 1 1 1]"},
		{"upstream of a restarted node", "n1 n2", []*testRun{restarted, idle}, []*testRun{lost}, upstream, "[- - - - 5 5] n1:0-4"},
		{"upstream beside an idle lost node", "n1 n2", []*testRun{tookOver}, []*testRun{newTestRun("n1", "000")}, upstream, "[0 0 0 - 4 4] n1:3-6"},
		{
			"by node", "n1 n2", []*testRun{tookOver}, []*testRun{lost}, SeriesQuery{Key: total.Key, ByNode: true},
			"n1[1 2 3 - - -] n2[0 0 0 0 4 4] n1:3-6",
		},
	} {
		end := noon.Add(6 * time.Second)
		q := history.Query{Window: history.NewWindow(end, 6*time.Second), Key: tt.query.Key}
		var members []admin.Node
		for name := range strings.FieldsSeq(tt.members) {
			members = append(members, member(name))
		}
		var reports []historyReport
		for _, own := range tt.running {
			var archive history.Archive
			for _, run := range append([]*testRun{own}, tt.archived...) {
				archive.Merge(run.Excerpt(run.origin, 0))
			}
			archived := archivedTotals{RunningSince: own.Recorded().Start, Nodes: archive.Totals(q)}
			reports = append(reports, historyReport{nodeID: own.origin.ID, series: own.Series(q, maxSeries), archived: archived})
		}
		out := mergeSeries(newTimeline(q.Window, end), historiesByNode(members, reports), tt.query)
		var got []string
		for _, s := range out.Series {
			got = append(got, s.Node+"["+rates(s.Requests)+"]")
		}
		for _, gap := range out.Gaps {
			got = append(got, fmt.Sprintf("%s:%d-%d", gap.Node, gap.Start.Second(), gap.End.Second()))
		}
		if got := strings.Join(got, " "); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// fixedCounts is a history.Source.
type fixedCounts map[stats.Key]stats.Counts

func (c fixedCounts) ChangedStats(bool) iter.Seq2[stats.Key, stats.Counts] { return maps.All(c) }
