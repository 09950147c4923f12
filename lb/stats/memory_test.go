package stats

import (
	"fmt"
	"runtime"
	"testing"
	"time"
)

// The worst case: every shard exists, every location has had requests of 1 ms to 10 s, and there has been an upgrade.
func TestMemoryOf10000Locations(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	c := NewCollector()
	byKey := map[Key]*Series{}
	for i := range c.shards {
		c.shards[i].Store(new(counterShard))
	}
	var list []*Series
	for i := range 10_000 {
		s := c.NewSeries(Key{Location, "http", "example.com:443", fmt.Sprint("/location/", i)}, nil)
		for latency := time.Millisecond; latency < 10*time.Second; latency += latency / 4 {
			s.Record(&RequestResult{Status: 200, Latency: latency})
		}
		byKey[s.Key] = s
		list = append(list, s)
	}
	c.Export(list, true)
	used := heap() - before
	runtime.KeepAlive([]any{c, byKey, list})
	t.Logf("%.1f MB", float64(used)/1e6)
	if used > 20e6 {
		t.Errorf("got %d bytes, want at most 20 MB", used)
	}
}

func TestPackedCountsKeepEveryField(t *testing.T) {
	t.Parallel()
	want := Counts{Classes: [6]uint64{1, 2, 3, 4, 5, 6}, Received: 7, Sent: 1 << 60, FailedAttempts: 9, LatencySumMicros: 10}
	want.Latency.Record(time.Second, 11)
	if got := packCounts(&want).unpack(); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := packedCounts("").unpack(); got != (Counts{}) {
		t.Errorf("the zero value has the counts %v", got)
	}
}
