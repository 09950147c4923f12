package monitor

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

func TestSamplePagesCoverEachSeriesOnce(t *testing.T) {
	t.Parallel()
	counts := stats.Counts{Classes: [6]uint64{2: 1}}
	counts.Latency.Record(time.Second, 1)
	for _, total := range []int{1, samplesPerPage, 2*samplesPerPage + 1} {
		source := func(yield func(stats.Key, stats.Counts) bool) {
			for i := range total {
				if !yield(stats.Key{Kind: stats.Location, Location: fmt.Sprintf("/%05d", i)}, counts) {
					return
				}
			}
		}
		query := func(r sampleRequest) ([]stats.Sample, error) {
			return r.page(source, func(stats.Key) (lb.Route, bool) { return lb.Route{}, true }), nil
		}
		request := sampleRequest{Histograms: true}
		first, _ := query(request)
		list, err := request.appendRemainingPages(first, query)
		distinct := len(slices.CompactFunc(slices.Clone(list), func(a, b stats.Sample) bool { return a.Key == b.Key }))
		if err != nil || len(list) != total || distinct != total {
			t.Errorf("%d series: got %d, %d distinct, %v", total, len(list), distinct, err)
		}
	}
}

// Steady traffic has the same rate in the partial points at both ends.
func TestSeriesWithLongerPoints(t *testing.T) {
	t.Parallel()
	var h history.History
	var c stats.Counts
	for second := range time.Duration(22) {
		c.Classes[2] += 3
		h.Record(noon.Add(second*time.Second), fixedCounts{{Kind: stats.Total}: c})
	}
	end := noon.Add(22 * time.Second)
	w := history.NewWindow(end, 15*time.Second)
	w.PointLength = 5 * time.Second
	nodes := historiesByNode([]admin.Node{member("n1"), member("n2")}, []historyReport{
		{nodeID: "n1", series: h.Series(history.Query{Window: w}, 1)},
		{nodeID: "n2", series: h.Series(history.Query{Window: w}, 1)},
	})
	out := mergeSeries(newTimeline(w, end), nodes, SeriesQuery{})
	got := fmt.Sprintf("%v %d %d [%s] %d", out.Start.Sub(noon), out.StepMS, out.Points, rates(out.Series[0].Requests), out.Series[0].Total.Requests)
	if want := "5s 5000 4 [6 6 6 6] 90"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
