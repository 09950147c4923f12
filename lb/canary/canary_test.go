package canary

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/outcome"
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

func TestSamples(t *testing.T) {
	t.Parallel()
	s := NewSplit(Plan{})
	for i := range 100 {
		kind := outcome.Served
		if i < 10 {
			kind = outcome.Failed
		}
		s.ClassCounters(Canary, []byte("GET"), []byte("/"), false).Record(kind, time.Duration(i)*time.Millisecond)
	}
	s.LoadClasses(s.Classes())
	both := s.Samples()
	c := &both[Canary]
	median := c.Latency.Quantile(0.5)
	if got := fmt.Sprint(both[Stable].Requests(), c.Requests(), c.Errors, median, c.Latency.CountAbove(median)); got != "0 200 20 52.2ms 90" {
		t.Error(got)
	}
}
