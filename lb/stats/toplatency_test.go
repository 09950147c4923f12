package stats

import (
	"testing"
	"time"
)

func TestPathLatencySurvivesUpgradeAndExpires(t *testing.T) {
	start := time.Unix(6e8, 0)
	old := NewCollector()
	s := old.NewSeries(Key{Kind: Location}, nil)
	record := func(minute int64, path string, latency time.Duration) {
		s.Record(&RequestResult{Status: 200, EndUnixSec: start.Unix() + 60*minute, RequestTarget: []byte(path), Latency: latency})
	}
	record(0, "/slow", 3*time.Second)
	record(1, "/slow", time.Second)
	record(1, "/websocket", -1)
	for range 5 {
		record(1, "/fast", time.Millisecond)
	}
	c := NewCollector()
	c.ImportTop(start.Add(2*time.Minute), old.ExportTop(start.Add(time.Minute), true), true)
	for i, want := range []TopLatency{{Samples: 2, MeanMS: 2000, MaxMS: 3000}, {Samples: 1, MeanMS: 1000, MaxMS: 1000}} {
		got := RankSlowestPaths(c.TopClientsAndPaths(start.Add(time.Duration(4+i)*time.Minute)), 10)
		if len(got) != 2 || got[0].Path != "/slow" || got[0].Latency != want {
			t.Errorf("got %+v, want /slow with %+v, and /fast", got, want)
		}
	}
}
