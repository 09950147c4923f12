package stats

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func checkWithin5Percent(t *testing.T, what string, got, want time.Duration) {
	t.Helper()
	if math.Abs(float64(got-want)) > 0.05*float64(want) {
		t.Errorf("%s: got %v, want %v within 5%%", what, got, want)
	}
}

// The error is greatest for a latency at either end of its bucket.
func TestQuantileAtEveryBound(t *testing.T) {
	t.Parallel()
	for i, bound := range bucketBounds {
		if BucketOf(bound) != i || BucketOf(bound+1) != min(i+1, NumBuckets-1) {
			t.Errorf("bucket %d does not end at %v", i, bound)
		}
		for _, latency := range []time.Duration{bound, bound + 1} {
			var h Histogram
			h.Record(latency, 1)
			checkWithin5Percent(t, "the only sample", h.Quantile(0.5), latency)
		}
	}
	if got := new(Histogram).Quantile(0.5); got != 0 {
		t.Errorf("got %v without samples", got)
	}
}

// The requests pass through the shards, whose buckets overflow at 255, and through the form that nodes exchange.
func TestQuantilesOfRecordedRequests(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	for name, next := range map[string]func() float64{
		"300 to 329 ms": func() float64 { return 300e6 + 29e6*rng.Float64() },
		"constant":      func() float64 { return 101e6 },
		"log-normal":    func() float64 { return 20e6 * math.Exp(1.5*rng.NormFloat64()) },
		"two modes":     func() float64 { return []float64{40e3, 90e9}[rng.IntN(10)/9] },
	} {
		s := NewCollector().NewSeries(Key{Kind: Total}, nil)
		latencies := make([]time.Duration, 10_000)
		var coarse CoarseBuckets
		for i := range latencies {
			latencies[i] = time.Duration(next())
			s.Record(&RequestResult{Status: 200, Latency: latencies[i]})
			bucket, _ := slices.BinarySearch(CoarseBounds[:], latencies[i])
			coarse[bucket]++
		}
		slices.Sort(latencies)
		sent := s.collector.Export([]*Series{s}, true)[0].Counts
		for _, percent := range []int{50, 95, 99} {
			got := sent.Expand().Latency.Quantile(float64(percent) / 100)
			checkWithin5Percent(t, fmt.Sprint(name, ", p", percent), got, latencies[len(latencies)*percent/100-1])
		}
		if sent.Latency.Buckets != coarse {
			t.Errorf("%s: got the coarse buckets %v, want %v", name, sent.Latency.Buckets, coarse)
		}
	}
}

// TestHistogramFormat pins the buckets and their encoding, which versions exchange.
func TestHistogramFormat(t *testing.T) {
	t.Parallel()
	var h Histogram
	h.Record(0, 1)
	h.Record(time.Millisecond, 300)
	h.Record(time.Millisecond+1, 2)
	h.Record(300*time.Millisecond, 3)
	h.Record(24*time.Hour, 4)
	if got, want := fmt.Sprintf("% x", h.Encode()), "01 00 35 ac 02 02 00 42 03 00 6c 04"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestCountsWithOnlyCoarseBucketsStayExact(t *testing.T) {
	t.Parallel()
	var coarse []struct {
		Key    Key
		Counts struct {
			Classes                        [6]uint64
			Received, Sent, FailedAttempts uint64
			Latency                        struct {
				Buckets   [18]uint64
				SumMicros uint64
			}
		}
	}
	transfer := func(from, to any) {
		var wire bytes.Buffer
		if err := gob.NewEncoder(&wire).Encode(from); err != nil {
			t.Fatal(err)
		}
		if err := gob.NewDecoder(&wire).Decode(to); err != nil {
			t.Fatal(err)
		}
	}
	first := NewCollector().NewSeries(Key{Kind: Total}, nil)
	second := NewCollector().NewSeries(Key{Kind: Total}, nil)
	for _, bound := range append(CoarseBounds[:], time.Hour) {
		first.Record(&RequestResult{Status: 200, BytesReceived: 1, BytesSent: 2, Latency: bound})
	}
	sent := first.collector.Export([]*Series{first}, true)
	var returned []Sample
	transfer(sent, &coarse)
	transfer(coarse, &returned)
	second.Import(&returned[0].Counts, true)
	counts := maps.Collect(second.collector.ReadCounts([]*Series{second}))[second.Key]
	got := counts.Compact()
	want := sent[0].Counts
	got.Latency.Histogram = nil
	want.Latency.Histogram = nil
	if fmt.Sprint(got) != fmt.Sprint(want) || slices.Contains(got.Latency.Buckets[:], 0) {
		t.Errorf("got %v, want %v with a sample in each bucket", got, want)
	}
}

func FuzzHistogramDecode(f *testing.F) {
	f.Add([]byte("\x01\x00\x35\xac\x02\x02"))
	f.Add([]byte("\x00\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x01"))
	f.Add([]byte("\x01\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var h, again Histogram
		if !h.Decode(data) && h != (Histogram{}) {
			t.Errorf("malformed input left %v", h)
		}
		again.Decode(h.Encode())
		if again != h {
			t.Errorf("got %v, want %v", again, h)
		}
	})
}

func TestSeriesBucketExceeds32Bits(t *testing.T) {
	t.Parallel()
	s := NewCollector().NewSeries(Key{Kind: Total}, nil)
	added := Counts{Classes: [6]uint64{2: 3e9}}
	added.Latency.Record(time.Millisecond, 3e9)
	for range 3 {
		s.Import(new(added.Compact()), false)
	}
	if got := s.counts.expand(); got.Latency[BucketOf(time.Millisecond)] != 9e9 {
		t.Errorf("got %v, want 9e9 in one bucket", got.Latency)
	}
}
