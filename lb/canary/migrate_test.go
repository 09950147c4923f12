package canary

import (
	"encoding/json"
	"testing"
	"time"
)

func TestStoredSamplesAreRead(t *testing.T) {
	t.Parallel()
	want := Sample{Errors: 3}
	want.Latency.Record(300*time.Millisecond, 7)
	buckets := [81]uint64{41: 7} // 262 to 328 ms
	read := func(stored any) (s Sample) {
		data, err := json.Marshal(stored)
		if err == nil {
			err = json.Unmarshal(data, &s)
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	for _, stored := range []any{want, map[string]any{"errors": 3, "latency": buckets, "histogram": want.Latency.Encode()}} {
		if got := read(stored); got != want {
			t.Errorf("%v: got %v, want %v", stored, got, want)
		}
	}
	got := read(map[string]any{"errors": 3, "latency": buckets})
	if median := got.Latency.Quantile(0.5); got.Requests() != 10 || median < 262*time.Millisecond || median > 328*time.Millisecond {
		t.Errorf("without a histogram: got %d requests and a median of %v", got.Requests(), median)
	}
}
