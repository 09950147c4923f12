package stats

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/jsonrename"
)

// There are more locations than slots, so that requests evict each other's counts while a reader flushes them.
func TestConcurrentCountsAreExact(t *testing.T) {
	const locations, workers, rounds = 3 * cacheSlotsPerKind, 8, 20
	c := NewCollector()
	total := c.NewSeries(Key{Kind: Total}, nil)
	upstream := c.NewSeries(Key{Kind: Upstream}, total)
	list := []*Series{total, upstream}
	for i := range locations {
		list = append(list, c.NewSeries(Key{Kind: Location, Location: fmt.Sprint(i)}, total))
	}
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for range rounds {
				for _, s := range list[2:] {
					s.Record(&RequestResult{Status: 502, BytesReceived: 1, BytesSent: 2, Latency: time.Millisecond, UpstreamsTried: []*Series{upstream}})
					upstream.RecordFailedAttempt()
				}
				c.flush()
			}
		})
	}
	wg.Wait()
	for key, got := range c.ReadCounts(list) {
		n := uint64(workers * rounds)
		failed := uint64(0)
		if key.Kind != Location {
			n *= locations
			failed = n
		}
		want := Counts{Classes: [6]uint64{5: n}, Received: n, Sent: 2 * n, FailedAttempts: failed, LatencySumMicros: 1000 * n}
		want.Latency.Record(time.Millisecond, n)
		if got != want {
			t.Errorf("%v: got %+v, want %+v", key, got, want)
		}
	}
}

func TestRollbackCountsEachRequestOnce(t *testing.T) {
	var processes [2]*Series
	for i := range processes {
		processes[i] = NewCollector().NewSeries(Key{Kind: Total}, nil)
	}
	oldProc, newProc := processes[0], processes[1]
	send := func(from, to *Series, all, shared bool) {
		for _, s := range from.collector.Export([]*Series{from}, all) {
			to.Import(&s.Counts, shared)
		}
	}
	check := func(s *Series, want uint64) {
		t.Helper()
		if got := maps.Collect(s.collector.ReadCounts([]*Series{s}))[s.Key]; got.Requests() != want {
			t.Errorf("got %d requests, want %d", got.Requests(), want)
		}
	}
	oldProc.Record(&RequestResult{Status: 200})
	send(oldProc, newProc, true, true)
	oldProc.Record(&RequestResult{Status: 200})
	newProc.Record(&RequestResult{Status: 200})
	send(oldProc, newProc, false, true)
	send(oldProc, newProc, false, true)
	check(newProc, 3)
	send(newProc, oldProc, false, false)
	check(oldProc, 3)
}

func TestTopFindsHeavyHitters(t *testing.T) {
	c := NewCollector()
	now := time.Unix(1e9, 0)
	s := c.NewSeries(Key{Kind: Location, Name: "site:80"}, nil)
	record := func(client, target string, status int) {
		s.Record(&RequestResult{Status: status, Latency: -1, EndUnixSec: now.Unix(), ClientAddr: []byte(client), RequestTarget: []byte(target)})
	}
	for i := range 100_000 {
		record(fmt.Sprint("client", i), fmt.Sprint("/scan/", i), 404)
		if i%50 == 0 {
			record("heavy", fmt.Sprint("/hot;session=1?token=", i), 200)
		}
		if i%40_000 == 0 {
			record("unlucky", "/broken", 503)
		}
	}
	rows := c.TopClientsAndPaths(now)
	for _, key := range []TopKey{{Client: "heavy"}, {Server: "site:80", Path: "/hot"}} {
		if got := RankTopRows(rows, key.Path != "", false, 1)[0]; got.TopKey != key || got.Requests > 2000 || got.Requests < 1900 {
			t.Errorf("got %+v first, want %+v with almost 2000 requests", got, key)
		}
	}
	for _, key := range []TopKey{{Client: "unlucky"}, {Server: "site:80", Path: "/broken"}} {
		if got := RankTopRows(rows, key.Path != "", true, 10); !slices.Equal(got, []TopRow{{TopKey: key, Requests: 3, Errors: 3}}) {
			t.Errorf("got %+v by errors, want %+v with 3", got, key)
		}
	}
}

func TestTopWindowAndHandover(t *testing.T) {
	start := time.Unix(6e8, 0)
	from := NewCollector()
	to := NewCollector()
	s := from.NewSeries(Key{Kind: Location, Name: "site"}, nil)
	for minute := range int64(3) {
		s.Record(&RequestResult{EndUnixSec: start.Unix() + 60*minute, ClientAddr: []byte("a"), RequestTarget: []byte("/\xff" + strings.Repeat("x", 500))})
	}
	now := start.Add(2 * time.Minute)
	to.addUnsharedTop(now.Add(time.Minute), from.takeUnsharedTop(now))
	if rows := from.TopClientsAndPaths(now); len(rows) > 0 {
		t.Errorf("got %v after the export, want nothing", rows)
	}
	for i, want := range []uint64{3, 3, 2, 1, 0} {
		var got uint64
		for _, row := range to.TopClientsAndPaths(now.Add(time.Duration(i+1) * time.Minute)) {
			got += row.Requests
		}
		if got != 2*want { // the client and the path
			t.Errorf("%d minutes after the last request: got %d, want %d", i+1, got, 2*want)
		}
	}
}

func TestSampleFormat(t *testing.T) {
	got, _ := json.Marshal([]any{jsonrename.Wire.Value(Sample{Key: Key{Location, "http", "a:80", "/"}}), ExportedTopEntry{}})
	want := `[{"Key":{"kind":"location","protocol":"http","name":"a:80","location":"/"},"Counts":{"Classes":[0,0,0,0,0,0],"Received":0,"Sent":0,` +
		`"FailedAttempts":0,"Latency":{"Buckets":[0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"SumMicros":0}}},` +
		`{"Table":0,"Server":"","Text":"","Minute":0,"Counts":[0,0,0,0,0],"IsCopy":false}]`
	if string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func BenchmarkRecord(b *testing.B) {
	c := NewCollector()
	total := c.NewSeries(Key{Kind: Total}, nil)
	location := c.NewSeries(Key{Kind: Location}, c.NewSeries(Key{Kind: Server}, total))
	r := RequestResult{
		Status: 200, Latency: time.Millisecond, ClientAddr: []byte("203.0.113.7"), RequestTarget: []byte("/api/users?id=7"),
		UpstreamsTried: []*Series{c.NewSeries(Key{Kind: Upstream}, total)},
	}
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			location.Record(&r)
		}
	})
}
