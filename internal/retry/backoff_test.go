package retry

import (
	"context"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelaysGrowFromMinToMax(t *testing.T) {
	for b, delays := range map[Backoff][]time.Duration{
		{Min: 10, Max: 50}:                 {10, 20, 40, 50, 50},
		{Min: 64, Max: 110, Factor: 1.25}:  {64, 80, 100, 110},
		{Min: 10, Max: 50, Factor: 1}:      {10, 10},
		{Min: 10, Max: 5}:                  {5, 5},
		{Min: 1 << 61, Max: math.MaxInt64}: {1 << 61, 1 << 62, math.MaxInt64, math.MaxInt64},
		{}:                                 {0, 0},
	} {
		var previous time.Duration
		for i, want := range delays {
			if b.Delay(i+1) != want || b.Next(previous) != want {
				t.Errorf("%+v, failure %d: Delay is %d and Next is %d, want %d", b, i+1, b.Delay(i+1), b.Next(previous), want)
			}
			previous = want
		}
		if b.Delay(math.MinInt) != delays[0] || b.Delay(math.MaxInt) != previous {
			t.Errorf("%+v: the delays range from %d to %d", b, b.Delay(math.MinInt), b.Delay(math.MaxInt))
		}
	}
}

func TestRandomDelaysCoverTheirRange(t *testing.T) {
	expectRange := func(low, high time.Duration, delay func() time.Duration) {
		t.Helper()
		var got []time.Duration
		for range 10_000 {
			got = append(got, delay())
		}
		if slices.Min(got) != low || slices.Max(got) != high {
			t.Errorf("got %d to %d, want %d to %d", slices.Min(got), slices.Max(got), low, high)
		}
	}
	expectRange(31, 40, func() time.Duration { return Backoff{Min: 10, Max: 40, Jitter: 0.25}.Delay(9) })
	expectRange(20, 60, func() time.Duration { return Randomize(40) })
	expectRange(0, 0, func() time.Duration { return Randomize(0) })
}

func TestUntilEndsWithSuccessOrContext(t *testing.T) {
	for _, tt := range []struct {
		failures int
		ok       bool
		elapsed  time.Duration
	}{
		{failures: 0, ok: true},
		{failures: 4, ok: true, elapsed: (1 + 2 + 4 + 5) * time.Second},
		{failures: 100, elapsed: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			start := time.Now()
			attempts := 0
			ok := Backoff{Min: time.Second, Max: 5 * time.Second}.Until(ctx, func() bool {
				attempts++
				return attempts > tt.failures
			})
			if ok != tt.ok || time.Since(start) != tt.elapsed {
				t.Errorf("got %v after %v, want %+v", ok, time.Since(start), tt)
			}
		})
	}
}
