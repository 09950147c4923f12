package history

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/stats"
)

func TestRecordErrorsKeepsWorstSeries(t *testing.T) {
	var h History
	start := time.Unix(1e9, 0).Truncate(time.Hour)
	worst := stats.Key{Name: "worst"}
	for second := range 10 {
		errors := map[stats.Key]uint64{worst: 5}
		for i := range 1000 {
			errors[stats.Key{Name: fmt.Sprint(second, i)}] = 1
		}
		h.RecordErrors(start.Add(time.Duration(second)*time.Second), errors)
	}
	w := NewWindow(start.Add(time.Minute), time.Hour)
	list := h.Series(Query{Window: w}, 10000)
	var total uint64
	for _, c := range list[0].CountsByStep(w) {
		total += c.Errors()
	}
	if len(list) != maxErrorSeriesPerInterval || list[0].Key != worst || total != 50 {
		t.Errorf("got %d series, of which %v has %d errors", len(list), list[0].Key, total)
	}
}
