package zone

import (
	"encoding/binary"
	"math"
	"testing"
)

func key(n int) Key { return KeyOf(binary.BigEndian.AppendUint64(nil, uint64(n))) }

func TestKeyOf(t *testing.T) {
	t.Parallel()
	seen := map[Key]string{}
	shards := map[int]int{}
	for _, value := range []string{
		"a", "a\x00", "", "\x00", "123456789012345", "1234567890123456", "1234567890123457", "123456789012345\x0f", "123456789012345\xff",
	} {
		k := KeyOf([]byte(value))
		if other, taken := seen[k]; taken {
			t.Errorf("%q and %q have one key", value, other)
		}
		seen[k] = value
	}
	const addresses = 64 << 8
	for n := range addresses { // in one network
		k := KeyOf([]byte{10, 0, byte(n >> 8), byte(n)})
		shards[shardOf(&k, 64)]++
	}
	for shard, n := range shards {
		if n < addresses/64/2 || n > addresses/64*2 {
			t.Errorf("shard %d of %d has %d of %d addresses", shard, len(shards), n, addresses)
		}
	}
}

// TestBucket traces one key at 2 requests per second, allowing 3 at once.
func TestBucket(t *testing.T) {
	t.Parallel()
	z := NewLeakyBuckets(32 << 10)
	for i, step := range []struct {
		at     int64
		excess int64
		ok     bool
	}{
		{0, 0, true}, {0, 1000, true}, {0, 2000, true}, {0, 3000, false}, // the rejected one is not counted
		{100, 2800, false}, {500, 2000, true}, {499, 3000, false}, {60_000, 0, true}, {60_250, 500, true},
	} {
		if got := z.Excess(key(1), 2000, step.at); got != step.excess {
			t.Errorf("step %d: Excess = %d, want %d", i, got, step.excess)
		}
		if excess, ok := z.CountRequest(key(1), 2000, 2000, step.at); excess != step.excess || ok != step.ok {
			t.Errorf("step %d: %d, %v, want %d, %v", i, excess, ok, step.excess, step.ok)
		}
	}
	if excess, _ := z.CountRequest(key(2), 2000, 0, 0); excess != 0 {
		t.Errorf("excess of another key = %d, want 0", excess)
	}
}

// TestRequestsAreBounded checks that a full zone evicts the least recently used bucket.
func TestRequestsAreBounded(t *testing.T) {
	t.Parallel()
	z := NewLeakyBuckets(32 << 10)
	const capacity = 32 << 10 / bytesPerBucket
	for n := range capacity {
		z.CountRequest(key(n), 1000, 5000, 0)
	}
	z.Excess(key(0), 1000, 0) // Excess counts as a use
	z.CountRequest(key(capacity), 1000, 5000, 0)
	for n, want := range map[int]int64{0: 1000, 1: 0, 2: 1000, capacity: 1000} {
		if got := z.Excess(key(n), 1000, 0); got != want {
			t.Errorf("key %d: Excess = %d, want %d", n, got, want)
		}
	}
	if n := len(z.shards[0].buckets); n != capacity+1 {
		t.Errorf("%d buckets", n-1)
	}
	for n := range capacity { // an hour later the zone shrinks to the keys in use
		z.CountRequest(key(1000+n), 1000, 5000, 3_600_000)
	}
	z.CountRequest(key(0), 1000, 5000, 3_700_000)
	z.CountRequest(key(1), 1000, 5000, 3_700_000)
	if n := len(z.shards[0].bucketIndexByKey); n != capacity-2 {
		t.Errorf("%d buckets are kept, not %d", n, capacity-2)
	}
}

// TestShared checks that two synchronized zones each count the requests of both.
func TestShared(t *testing.T) {
	t.Parallel()
	a := NewLeakyBuckets(32 << 10)
	b := NewLeakyBuckets(32 << 10)
	notified := 0
	a.EnableSync(func() { notified++ })
	for range 3 {
		a.CountRequest(key(1), 1000, 2000, 0)
	}
	a.CountRequest(key(1), 1000, 2000, 0) // rejected, so not synchronized
	a.CountRequest(key(2), 1000, 2000, 0)
	b.CountRequest(key(1), 1000, 2000, 0)
	updates := a.TakeUnsynced(nil)
	b.AddRemoteCounts(updates, 1000, 0)
	if notified != 1 || len(updates) != 2 || len(a.TakeUnsynced(nil)) != 0 {
		t.Errorf("notified %d times, updates: %v", notified, updates)
	}
	for n, want := range map[int]int64{1: 4000, 2: 1000, 3: 0} {
		if got := b.Excess(key(n), 1000, 0); got != want {
			t.Errorf("key %d: Excess = %d, want %d", n, got, want)
		}
	}
	a.EnableSync(nil)
	a.CountRequest(key(1), 1000, 9000, 0)
	if notified != 1 || len(a.TakeUnsynced(nil)) != 0 {
		t.Error("a zone that is not shared has pending updates")
	}
}

// TestLateCounts checks that delayed counts fill a bucket only as far as they would have on time.
func TestLateCounts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rate, want int64
		used       bool // by a local request, before the counts arrive
	}{
		"within the rate":           {10_000, 0, false},
		"within the rate, and used": {10_000, 1000, true},
		"above the rate":            {1000, 27_000, false},
		"far above it, and used":    {20, 30_070, true},
	} {
		z := NewLeakyBuckets(32 << 10)
		if c.used {
			z.CountRequest(key(1), c.rate, 0, 3000)
		}
		for at := int64(0); at < 3000; at += 100 {
			z.AddRemoteCounts([]KeyRequestCount{{key(1), 1}}, c.rate, at)
		}
		if got := z.Excess(key(1), c.rate, 3000); got != c.want {
			t.Errorf("%s: the excess is %d, want %d", name, got, c.want)
		}
	}
}

func TestConnections(t *testing.T) {
	t.Parallel()
	z := NewConnCounts(32 << 10)
	enter := func(n int, want AcquireResult) Slot {
		t.Helper()
		p, got := z.Acquire(key(n), 2, nil)
		if got != want {
			t.Errorf("key %d: %d, want %d", n, got, want)
		}
		return p
	}
	enter(0, Acquired)
	p := enter(0, Acquired)
	enter(0, LimitReached)
	p.Release()
	p = enter(0, Acquired)
	const capacity = 32 << 10 / bytesPerConnKey
	for n := 1; n < capacity; n++ {
		enter(n, Acquired)
	}
	enter(capacity, ZoneFull)
	p.Release()
	enter(capacity, ZoneFull)
	enter(0, Acquired)
	if n := len(z.shards[0].connsByKey); n != capacity {
		t.Errorf("%d keys, not %d", n, capacity)
	}
}

func BenchmarkRequests(b *testing.B) {
	z := NewLeakyBuckets(10 << 20)
	address := []byte{192, 0, 2, 0}
	b.ReportAllocs()
	for n := range b.N {
		address[3] = byte(n)
		address[2] = byte(n >> 8)
		z.CountRequest(KeyOf(address), 1000_000, 1000_000, int64(n>>10))
	}
}

// BenchmarkNewRequests has each request come with another key.
func BenchmarkNewRequests(b *testing.B) {
	z := NewLeakyBuckets(1 << 20)
	address := make([]byte, 8)
	for n := range b.N + 20_000 {
		if n == 20_000 {
			b.ReportAllocs()
			b.ResetTimer()
		}
		binary.BigEndian.PutUint64(address, uint64(n))
		z.CountRequest(KeyOf(address), 1000_000, 1000_000, int64(n>>10))
	}
}

func BenchmarkConnections(b *testing.B) {
	z := NewConnCounts(10 << 20)
	address := []byte{192, 0, 2, 0}
	b.ReportAllocs()
	for n := range b.N {
		address[3] = byte(n)
		address[2] = byte(n >> 8)
		p, _ := z.Acquire(KeyOf(address), 10, nil)
		p.Release()
	}
}

// probeCounter is a Holder that counts its probes.
type probeCounter int

func (c *probeCounter) AbortIfDisconnected() { *c++ }

func TestHoldersAreProbedOnlyAtTheirLimit(t *testing.T) {
	z := NewConnCounts(1 << 10) // one shard
	var released, first, second, other probeCounter
	slot, _ := z.Acquire(key(1), 2, &released)
	z.Acquire(key(1), 2, &first)
	slot.Release()
	z.Acquire(key(2), 2, &other)
	z.Acquire(key(1), 2, &second)
	if first != 0 {
		t.Errorf("%d probes below the limit, want 0", first)
	}
	if _, result := z.Acquire(key(1), 2, nil); result != LimitReached {
		t.Fatalf("result %d, want LimitReached", result)
	}
	if got, want := [...]probeCounter{released, first, second, other}, [...]probeCounter{0, 1, 1, 0}; got != want {
		t.Errorf("probes: got %v, want %v", got, want)
	}
}

func TestHighRateEmptiesBucketAfterLongIdleTime(t *testing.T) {
	t.Parallel()
	const rate, hour = math.MaxInt32 * 1000, 3600_000
	for now := int64(hour); now < 100*hour; now += hour {
		b := bucket{excess: 5000}
		if excess := b.excessAfterRequests(1, rate, now); excess != 0 {
			t.Fatalf("after %d hours, the excess is %d", now/hour, excess)
		}
	}
}
