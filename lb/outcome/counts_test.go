package outcome

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"
)

func TestPlusAndSinceCoverEveryCounter(t *testing.T) {
	t.Parallel()
	var c Counts
	for _, field := range reflect.ValueOf(&c).Elem().Fields() {
		if field.Kind() == reflect.Array {
			field = field.Index(field.Len() - 1)
		}
		field.Set(reflect.ValueOf(1).Convert(field.Type()))
	}
	if got := (Counts{}).Plus(c); got != c {
		t.Errorf("got the sum %+v", got)
	}
	if got := c.Plus(c).Since(c); got != c {
		t.Errorf("got the growth %+v", got)
	}
	if got := (Counts{Attempts: 9}).Since(c); got != (Counts{}) {
		t.Errorf("got %+v after a reset", got)
	}
}

func TestCountsOfLastReleaseAreDecoded(t *testing.T) {
	t.Parallel()
	var got Counts
	if err := json.Unmarshal([]byte(`{"attempts":2,"errors":1,"latencies":[0,1],"latency_sum_ms":7}`), &got); err != nil {
		t.Fatal(err)
	}
	var want Counts
	want.Record(Served)
	want.Record(Failed)
	want.RecordLatency(7 * time.Millisecond)
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestWindowSumsRecentSlots(t *testing.T) {
	t.Parallel()
	var w Window
	for _, slot := range []int64{1, 1, 3, 4} {
		w.Add(slot, Counts{Attempts: 1})
	}
	for n, want := range []uint64{0, 1, 2, 2, 4} {
		if got := w.Sum(n, 4).Attempts; got != want {
			t.Errorf("%d slots have %d attempts, want %d", n, got, want)
		}
	}
	w.Keep(2, 0) // the clock has gone back
	if !w.IsEmpty() {
		t.Error("the window keeps slots of the future")
	}
}
