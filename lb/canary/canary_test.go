package canary

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"
)

func TestSideOfIsProportionalAndMonotonic(t *testing.T) {
	t.Parallel()
	const clients = 20000
	onCanary := map[int]bool{}
	for _, percent := range []int{0, 1, 5, 25, 50, 100} {
		s := NewSplit(Plan{ID: "a", Percent: percent})
		for i := range clients {
			if s.SideForClientKey([]byte{10, 0, byte(i >> 8), byte(i)}) == Canary {
				onCanary[i] = true
			} else if onCanary[i] {
				t.Fatalf("client %d left the canary at %d%%", i, percent)
			}
		}
		if got := 100 * float64(len(onCanary)) / clients; got < 0.9*float64(percent) || got > 1.1*float64(percent) {
			t.Errorf("%.2f%% of the clients are on the canary, want %d%%", got, percent)
		}
	}
}

// Nodes of different versions must agree on each client's side.
func TestSideOfIsPinned(t *testing.T) {
	t.Parallel()
	for id, want := range map[string]string{"a": "scscsscsssccccsccsccscss", "b": "sscssscssccccscsccscsscs"} {
		s := NewSplit(Plan{ID: id, Percent: 50})
		got := ""
		for i := range 24 {
			got += s.SideForClientKey(fmt.Append(nil, "user", i)).String()[:1]
		}
		if got != want {
			t.Errorf("release %s: got %s, want %s", id, got, want)
		}
	}
}

func TestLegacyBuckets(t *testing.T) {
	t.Parallel()
	for i := range numLegacyBuckets - 1 {
		if bound := legacyUpperBound(i); legacyBucketOf(bound-1) != i || legacyBucketOf(bound) != i+1 {
			t.Errorf("bucket %d does not end at %v", i, bound)
		}
	}
	if legacyBucketOf(0) != 0 || legacyBucketOf(time.Hour) != numLegacyBuckets-1 {
		t.Error("extreme latencies are not in the first and last bucket")
	}
}

func TestSamples(t *testing.T) {
	t.Parallel()
	s := NewSplit(Plan{})
	for i := range 100 {
		s.Counters(Canary).Record(i < 10, time.Duration(i)*time.Millisecond)
	}
	s.Load(new(s.Save()))
	both := s.Samples()
	c := &both[Canary]
	median := c.Latency.Quantile(0.5)
	if got := fmt.Sprint(both[Stable].Requests(), c.Requests(), c.Errors, median, c.Latency.CountAbove(median)); got != "0 200 20 52.2ms 90" {
		t.Error(got)
	}
}

// An older version reads and writes only "errors" and "latency", also when it rewrites the stored releases.
func TestSampleJSONWithOlderVersion(t *testing.T) {
	t.Parallel()
	sample := Sample{Errors: 3}
	sample.Latency.Record(300*time.Millisecond, 7)
	var older struct {
		Errors  uint64     `json:"errors"`
		Latency [81]uint64 `json:"latency"`
	}
	transfer := func(from, to any) {
		data, err := json.Marshal(from)
		if err == nil {
			err = json.Unmarshal(data, to)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var same, rewritten Sample
	transfer(sample, &same)
	transfer(sample, &older)
	transfer(older, &rewritten)
	if same != sample {
		t.Errorf("got %v, want %v", same, sample)
	}
	if older.Errors != 3 || older.Latency[41] != 7 { // 262 to 328 ms
		t.Errorf("the older version reads %v", older)
	}
	if got := rewritten.Latency.Quantile(0.5); rewritten.Requests() != 10 || got < 262*time.Millisecond || got > 328*time.Millisecond {
		t.Errorf("got %d requests and a median of %v from the older version", rewritten.Requests(), got)
	}
}
