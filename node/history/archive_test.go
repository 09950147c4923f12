package history

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/transport"
)

var lb1 = Origin{ID: "id1", Name: "lb1"}

func secondsAfterNoon(n int) time.Time { return noon.Add(time.Duration(n) * time.Second) }

// recordRun simulates a process that has one request and one event in each second from start up to end. It returns the excerpt
// of each second.
func recordRun(start, end int) (h *History, increments []Excerpt) {
	h = &History{}
	c := newCounters(1)
	var since int64
	for second := start; second < end; second++ {
		c.count(0, 1, 0)
		h.Record(secondsAfterNoon(second), c)
		h.AddEvent(Event{Time: secondsAfterNoon(second), Kind: ReloadEvent, Nodes: []string{lb1.Name}})
		x := h.Excerpt(lb1, since)
		since = x.Recorded.End()
		increments = append(increments, x)
	}
	return h, increments
}

// archived returns the requests in the archive at each resolution, and its events.
func archived(a *Archive, end int) string {
	var requests []uint64
	for _, r := range resolutions {
		w := NewWindow(secondsAfterNoon(end), r.retention)
		var sum uint64
		for _, node := range a.Totals(Query{Window: w}) {
			for _, s := range node.Series {
				for _, counts := range s.CountsByStep(w) {
					sum += counts.Requests()
				}
			}
		}
		requests = append(requests, sum)
	}
	return fmt.Sprint(requests, " ", len(a.Events(func(*Event) bool { return true }, 1000)), " events")
}

// The two runs share a step of each longer resolution, and the second run knows nothing of the first.
func TestArchiveCountsEachSecondOnce(t *testing.T) {
	t.Parallel()
	first, firstIncrements := recordRun(0, 23)
	second, secondIncrements := recordRun(26, 70)
	list := slices.Concat(firstIncrements, secondIncrements, secondIncrements, []Excerpt{first.Excerpt(lb1, 0), second.Excerpt(lb1, 0)})
	for seed := range uint64(10) {
		var a Archive
		for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(list)) {
			a.Merge(list[i])
		}
		a.Merge(a.All()[0])
		if got, want := archived(&a, 70), "[67 67 67 67] 67 events"; got != want {
			t.Errorf("seed %d: got %s, want %s", seed, got, want)
		}
		if got, want := a.All()[0].Recorded, (Spans{{noon.Unix(), noon.Unix() + 23}, {noon.Unix() + 26, noon.Unix() + 70}}); !slices.Equal(got, want) {
			t.Errorf("seed %d: recorded %v, want %v", seed, got, want)
		}
	}
}

func TestArchiveDoesNotRecountExpiredSeconds(t *testing.T) {
	t.Parallel()
	h, _ := recordRun(0, 10)
	var a Archive
	for range 2 {
		a.Merge(h.Excerpt(lb1, 0))
		a.Expire(secondsAfterNoon(600))
	}
	if got, want := archived(&a, 600), "[0 10 10 10] 10 events"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	a.Expire(noon.Add(MaxRetention + time.Hour))
	if list := a.All(); len(list) > 0 {
		t.Errorf("after a day the archive has %+v", list)
	}
}

func TestArchiveRecoversFromClockInTheFuture(t *testing.T) {
	t.Parallel()
	var a Archive
	a.Merge(Excerpt{Origin: lb1, Recorded: Spans{{noon.Unix(), noon.AddDate(1, 0, 0).Unix()}}})
	a.Expire(noon)
	_, increments := recordRun(0, 3)
	for _, x := range increments {
		a.Merge(x)
	}
	if got, want := archived(&a, 3), "[3 3 3 3] 3 events"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFullArchiveDropsTheNodeThatEndsFirst(t *testing.T) {
	t.Parallel()
	var a Archive
	for i := range int64(100) {
		a.Merge(Excerpt{Origin: Origin{ID: fmt.Sprint(i)}, Recorded: Spans{{0, i + 1}}})
	}
	if list := a.All(); len(list) != maxArchivedNodes || list[0].Origin.ID != "84" {
		t.Errorf("got %+v, want the last %d nodes", list, maxArchivedNodes)
	}
}

func TestPartsOfBusyDayFitInRPC(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	counts := new(stats.Counts{Classes: [6]uint64{1e6, 1e6, 1e6, 1e6, 1e6, 1e6}, Received: 1e12, Sent: 1e12})
	for i := range counts.Latency {
		counts.Latency[i] = 1e6
	}
	x := Excerpt{Origin: lb1, Recorded: Spans{{noon.Add(-MaxRetention).Unix(), noon.Unix()}}}
	for _, r := range resolutions {
		for age := r.step; age <= r.retention; age += r.step {
			for _, protocol := range protocols {
				x.Totals = append(x.Totals, newTotal(stepKey{protocol, noon.Add(-age).Unix(), toSeconds(r.step)}, new(counts.Compact())))
			}
		}
	}
	long := strings.Repeat("x", maxEventTextLen)
	for i := range maxEventsPerKind * len(EventKinds()) {
		x.Events = append(x.Events, Event{Time: noon, Kind: EventKinds()[i%len(EventKinds())], Object: long, Text: long, Key: long})
	}
	var whole, copied Archive
	whole.Merge(x)
	for _, part := range x.Split() {
		if body, err := json.Marshal(part); err != nil || len(body) > transport.MaxBodySize {
			t.Errorf("a part has %d bytes, %v", len(body), err)
		}
		copied.Merge(part)
	}
	if got, want := archived(&copied, 0), archived(&whole, 0); got != want {
		t.Errorf("the parts have %s, want %s", got, want)
	}
}

func TestEventRepeatedAfterRestartIsListedAgain(t *testing.T) {
	t.Parallel()
	failing := func(node string, second int) Event {
		return Event{Time: secondsAfterNoon(second), Kind: ServerEvent, Object: "app", State: "failing", Nodes: []string{node}}
	}
	list := MergeEvents([]Event{failing("lb1", 0), failing("lb2", 90), failing("lb1", 3600), failing("lb2", 3601)})
	if len(list) != 2 || len(list[0].Nodes) != 2 || len(list[1].Nodes) != 2 {
		t.Errorf("got %+v, want two events of two nodes each", list)
	}
}
