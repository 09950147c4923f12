package history

import (
	"bytes"
	"encoding/gob"
	"encoding/hex"
	"fmt"
	"iter"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/stats"
)

var (
	noon     = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	totalKey = stats.Key{Kind: stats.Total, Protocol: "http"}
)

// counters is a Source with a total and numbered locations.
type counters struct {
	total     stats.Counts
	keys      []stats.Key
	locations []stats.Counts
}

func newCounters(locations int) *counters {
	c := &counters{locations: make([]stats.Counts, locations)}
	for i := range locations {
		c.keys = append(c.keys, stats.Key{Kind: stats.Location, Protocol: "http", Name: "example.com:443", Location: fmt.Sprint("/api/", i)})
	}
	return c
}

func (c *counters) count(location int, ok, failed uint64) {
	added := stats.Counts{Classes: [6]uint64{2: ok, 5: failed}, Received: 300 * ok, Sent: 9000 * ok}
	added.Latency.Record(2*time.Millisecond, ok)
	added.Latency.Record(200*time.Millisecond, failed)
	c.total.Add(&added)
	c.locations[location].Add(&added)
}

func (c *counters) ChangedStats(bool) iter.Seq2[stats.Key, stats.Counts] {
	return func(yield func(stats.Key, stats.Counts) bool) {
		more := yield(totalKey, c.total)
		for i := 0; more && i < len(c.keys); i++ {
			more = yield(c.keys[i], c.locations[i])
		}
	}
}

// describe returns "index:requests/errors" for each step of a series.
func describe(h *History, w Window, key stats.Key) string {
	var steps []string
	for _, s := range h.Series(Query{Window: w, Key: key}, 1) {
		for i, c := range s.CountsByStep(w) {
			steps = append(steps, fmt.Sprintf("%d:%d/%d", i, c.Requests(), c.Errors()))
		}
	}
	return strings.Join(steps, " ")
}

func TestResolutionFallsWithAge(t *testing.T) {
	t.Parallel()
	var h History
	c := newCounters(1)
	for _, second := range []time.Duration{0, 1, 15} {
		c.count(0, 9, 1)
		h.Record(noon.Add(second*time.Second), c)
	}
	for _, tt := range []struct {
		age, length time.Duration
		want        string
	}{
		{16 * time.Second, time.Minute, "44:10/1 45:10/1 59:10/1"},
		{10 * time.Minute, 5 * time.Minute, ""},
		{10 * time.Minute, time.Hour, "300:20/2 301:10/1"},
		{2 * time.Hour, 6 * time.Hour, "240:30/3"},
		{24 * time.Hour, 24 * time.Hour, "0:30/3"},
		{25 * time.Hour, 24 * time.Hour, ""},
	} {
		h.Record(noon.Add(tt.age), c)
		if got := describe(&h, NewWindow(noon.Add(tt.age), tt.length), c.keys[0]); got != tt.want {
			t.Errorf("%v after %v: got %q, want %q", tt.length, tt.age, got, tt.want)
		}
	}
	if frames := slices.Concat(h.intervalsByResolution[:]...); len(frames) > 0 {
		t.Errorf("%d frames remain after 25 hours", len(frames))
	}
}

func TestClockSetBack(t *testing.T) {
	t.Parallel()
	var h History
	c := newCounters(1)
	for _, at := range []time.Time{noon.AddDate(1, 0, 0), noon} {
		c.count(0, 1, 0)
		h.Record(at, c)
	}
	if got := describe(&h, NewWindow(noon.Add(time.Second), time.Second), totalKey); got != "0:1/0" || len(h.intervalsByResolution[0]) != 1 {
		t.Errorf("got %q in %d frames, want one request in one", got, len(h.intervalsByResolution[0]))
	}
}

// A series that a reload removes and another one restores starts at zero.
func TestRemovedSeries(t *testing.T) {
	t.Parallel()
	var h History
	c := newCounters(2)
	c.count(1, 100, 0)
	h.Record(noon, c)
	c.locations[1] = stats.Counts{}
	h.ForgetRemovedSeries(func(key stats.Key) bool { return key != c.keys[1] })
	for i := range 2 {
		c.count(i, 3, 0)
		h.Record(noon.Add(time.Duration(1+i)*time.Second), c)
	}
	if got := describe(&h, NewWindow(noon.Add(3*time.Second), 3*time.Second), c.keys[1]); got != "0:100/0 2:3/0" {
		t.Errorf("got %q", got)
	}
}

func TestRecentErrors(t *testing.T) {
	t.Parallel()
	var h History
	c := newCounters(1)
	for _, tt := range []struct {
		what       string
		second     time.Duration
		ok, failed uint64
		want       string
	}{
		{"no errors", 0, 5, 0, ""},
		{"an error that is not recorded yet", 1, 0, 2, "2 of 7"},
		{"no request since the errors", 30, 0, 0, "2 of 2"},
		{"a success after them", 31, 1, 0, ""},
		{"no request since the success", 50, 0, 0, ""},
		{"errors among successes", 51, 9, 1, "1 of 10"},
		{"no request since those", 63, 0, 0, ""},
		{"another error", 70, 0, 1, "1 of 1"},
		{"a minute later", 132, 0, 0, ""},
	} {
		now := noon.Add(tt.second * time.Second)
		got := ""
		c.count(0, tt.ok, tt.failed)
		if list := h.RecentErrors(now, c); len(list) > 0 {
			got = fmt.Sprint(list[1].Errors, " of ", list[1].Requests)
		}
		h.Record(now, c)
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.what, got, tt.want)
		}
	}
}

// TestMemoryLimit fills every frame and every event list. It is not parallel, because it measures the heap.
func TestMemoryLimit(t *testing.T) {
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	c := newCounters(10_000)
	before := heap()
	h := &History{}
	now := noon
	for i := range c.keys {
		c.count(i, 1e9, 0)
		c.locations[i].Latency = wideHistogram()
	}
	counts := c.locations[0].Compact()
	h.Record(now, c)
	next := 0
	for _, r := range slices.Backward(resolutions[:]) {
		for range r.retention / r.step {
			var added []seriesCounts
			for range maxSeriesPerInterval {
				next = (next + 1) % len(c.keys)
				added = append(added, seriesCounts{c.keys[next], counts})
			}
			i := slices.Index(resolutions[:], r)
			h.intervalsByResolution[i] = append(h.intervalsByResolution[i], h.mergeIntoInterval(intervalStats{startUnixSec: now.Unix()}, added))
		}
	}
	for i := range 2 * maxEventsPerKind * len(EventKinds()) {
		h.AddEvent(Event{
			Kind:   EventKinds()[i%len(EventKinds())],
			Object: fmt.Sprint("app 192.0.2.1:", i),
			Text:   strings.Repeat("x", 1000),
			Nodes:  []string{"lb1"},
		})
	}
	used := float64(heap()-before) / 1e6
	t.Logf("%.1f MB", used)
	if used > 20 {
		t.Errorf("the history uses %.1f MB, want at most 20", used)
	}
	runtime.KeepAlive([]any{h, c})
}

func TestFullFrameKeepsTotalAndErrors(t *testing.T) {
	t.Parallel()
	var h History
	c := newCounters(5000)
	for i := range 4999 {
		c.count(i, 1000, 0)
	}
	c.count(4999, 0, 1)
	h.Record(noon, c)
	w := NewWindow(noon.Add(time.Second), time.Second)
	if got := describe(&h, w, totalKey) + " " + describe(&h, w, c.keys[4999]); got != "0:4999001/1 0:1/1" {
		t.Errorf("got %q", got)
	}
}

func TestSaveAndLoad(t *testing.T) {
	t.Parallel()
	var old, loaded History
	c := newCounters(1)
	c.count(0, 4, 1)
	old.Record(noon, c)
	old.AddEvent(Event{Time: noon, Kind: ReloadEvent, Text: "reloaded"})
	var wire bytes.Buffer
	var s Snapshot
	if err := gob.NewEncoder(&wire).Encode(old.Save()); err != nil {
		t.Fatal(err)
	}
	if err := gob.NewDecoder(&wire).Decode(&s); err != nil {
		t.Fatal(err)
	}
	loaded.Load(&s)
	c.count(0, 2, 0) // during the handover
	loaded.Record(noon.Add(time.Second), c)
	if got := describe(&loaded, NewWindow(noon.Add(2*time.Second), 2*time.Second), c.keys[0]); got != "0:5/1 1:2/0" {
		t.Errorf("got %q", got)
	}
	q := Query{Window: NewWindow(noon.Add(2*time.Second), time.Minute), Key: totalKey, Histograms: true}
	var sum stats.Counts
	for _, counts := range loaded.Series(q, 1)[0].CountsByStep(q.Window) {
		sum.Add(counts.Expand())
	}
	if sum != c.total {
		t.Errorf("got %v, want %v", sum, c.total)
	}
	if got := loaded.Events(func(*Event) bool { return true }, 9); len(got) != 1 || got[0].Text != "reloaded" {
		t.Errorf("got events %v", got)
	}
}

// TestEncoding pins what processes and nodes of different versions exchange.
func TestEncoding(t *testing.T) {
	t.Parallel()
	c := stats.CompactCounts{Received: 1, Sent: 2, FailedAttempts: 3, Classes: [6]uint64{4, 5: 5}}
	c.Latency.Buckets[0] = 6
	c.Latency.Buckets[17] = 300
	if got, want := hex.EncodeToString(appendCounters(nil, &c)), "8f868020010203040506ac02"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzReadCounts(f *testing.F) {
	f.Add([]byte("\x8f\x86\x80\x20\x01\x02\x03\x04\x05\x06\xac\x02"), []byte("\x03\x00\x07\x06"))
	f.Add([]byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x01"), []byte("\xff\x01"))
	f.Fuzz(func(t *testing.T, data, histograms []byte) {
		s := Series{Data: append([]byte{0}, data...), Histograms: histograms}
		for i, c := range s.CountsByStep(Window{Steps: 3}) {
			var e encodedCounts
			e.add(&c)
			if again := e.next(); *again.Expand() != *c.Expand() || len(e.counters)+len(e.histograms) > 0 || i >= 3 {
				t.Errorf("step %d: got %v, want %v", i, again, c)
			}
		}
	})
}

// wideHistogram returns a sample in each bucket from 3 ms to 1 s.
func wideHistogram() (h stats.Histogram) {
	for i := stats.BucketOf(3 * time.Millisecond); i <= stats.BucketOf(time.Second); i++ {
		h[i] = 1
	}
	return h
}

// A hundred busy routes keep their histograms in every step. They do not fit in one result, so it has pages.
func TestHistogramsOfBusyRoutes(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	const routes, seconds = 100, 100
	var h History
	c := newCounters(routes)
	added := stats.Counts{Latency: wideHistogram()}
	added.Classes[2] = added.Latency.Count()
	for second := range time.Duration(seconds) {
		for i := range routes {
			c.locations[i].Add(&added)
			c.total.Add(&added)
		}
		h.Record(noon.Add(second*time.Second), c)
	}
	for _, pointLength := range []time.Duration{0, 7 * time.Second} {
		q := Query{Window: NewWindow(noon.Add(seconds*time.Second), 5*time.Minute), Key: stats.Key{Kind: stats.Location}, Histograms: true}
		q.Window.PointLength = pointLength
		list := h.Series(q, routes)
		if more := list[len(list)-1].More; more != (pointLength == 0) {
			t.Errorf("points of %v: More is %v after %d series", pointLength, more, len(list))
		}
		q.Offset = len(list)
		sums := map[stats.Key]stats.Counts{}
		for _, s := range append(list, h.Series(q, routes)...) {
			sum := sums[s.Key]
			for _, counts := range s.CountsByStep(q.Window) {
				sum.Add(counts.Expand())
			}
			sums[s.Key] = sum
		}
		for i, key := range c.keys {
			if sums[key] != c.locations[i] {
				t.Fatalf("points of %v, %v: got %v, want %v", pointLength, key, sums[key], c.locations[i])
			}
		}
	}
}

func TestMergeShowsEachChangeOnce(t *testing.T) {
	t.Parallel()
	at := func(second time.Duration, node, kind, state string) Event {
		return Event{Time: noon.Add(second * time.Second), Kind: kind, Object: "x", State: state, Nodes: []string{node}}
	}
	var got []string
	ids := map[string]bool{}
	for _, e := range MergeEvents([]Event{
		at(2, "a", ServerEvent, "failing"), at(5, "a", ServerEvent, "resolved"), at(7, "a", ServerEvent, "failing"),
		at(1, "b", ServerEvent, "failing"), at(6, "b", ServerEvent, "resolved"),
		at(900, "late", ServerEvent, "failing"), at(8, "a", KeyvalEvent, ""), at(8, "a", KeyvalEvent, ""),
	}) {
		got = append(got, fmt.Sprint(e.Time.Second(), e.Nodes, e.State))
		ids[e.ID] = true
	}
	if want := "[8 [a] 8 [a] 7 [a late]failing 5 [a b]resolved 1 [a b]failing]"; fmt.Sprint(got) != want || len(ids) != len(got) {
		t.Errorf("got %v with %d IDs, want %s", got, len(ids), want)
	}
}
