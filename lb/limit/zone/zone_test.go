package zone

import (
	"encoding/binary"
	"testing"
)

func key(n int) Key { return KeyOf(binary.BigEndian.AppendUint64(nil, uint64(n))) }

func TestKeyOf(t *testing.T) {
	t.Parallel()
	seen, shards := map[Key]string{}, map[int]int{}
	for _, value := range []string{"a", "a\x00", "", "\x00", "123456789012345", "1234567890123456", "1234567890123457", "123456789012345\x0f", "123456789012345\xff"} {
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
	z := NewRequests(32 << 10)
	for i, step := range []struct {
		at     int64
		excess int64
		ok     bool
	}{
		{0, 0, true}, {0, 1000, true}, {0, 2000, true}, {0, 3000, false}, // the rejected one is not counted
		{100, 2800, false}, {500, 2000, true}, {499, 3000, false}, {60_000, 0, true}, {60_250, 500, true},
	} {
		if got := z.Excess(key(1), 2000, step.at); got != step.excess {
			t.Errorf("step %d: one more would find %d, not %d", i, got, step.excess)
		}
		if excess, ok := z.Count(key(1), 2000, 2000, step.at); excess != step.excess || ok != step.ok {
			t.Errorf("step %d: %d, %v, want %d, %v", i, excess, ok, step.excess, step.ok)
		}
	}
	if excess, _ := z.Count(key(2), 2000, 0, 0); excess != 0 {
		t.Errorf("another key finds %d", excess)
	}
}

// TestRequestsAreBounded checks that a full zone evicts the least recently used bucket.
func TestRequestsAreBounded(t *testing.T) {
	t.Parallel()
	z := NewRequests(32 << 10)
	const room = 32 << 10 / requestSize
	for n := range room {
		z.Count(key(n), 1000, 5000, 0)
	}
	z.Excess(key(0), 1000, 0) // Excess counts as a use
	z.Count(key(room), 1000, 5000, 0)
	for n, want := range map[int]int64{0: 1000, 1: 0, 2: 1000, room: 1000} {
		if got := z.Excess(key(n), 1000, 0); got != want {
			t.Errorf("key %d finds %d, not %d", n, got, want)
		}
	}
	if n := len(z.shards[0].buckets); n != room+1 {
		t.Errorf("%d buckets", n-1)
	}
	for n := range room { // an hour later the zone shrinks to the keys in use
		z.Count(key(1000+n), 1000, 5000, 3_600_000)
	}
	z.Count(key(0), 1000, 5000, 3_700_000)
	z.Count(key(1), 1000, 5000, 3_700_000)
	if n := len(z.shards[0].index); n != room-2 {
		t.Errorf("%d buckets are kept, not %d", n, room-2)
	}
}

// TestShared checks that two synchronized zones each count the requests of both.
func TestShared(t *testing.T) {
	t.Parallel()
	a, b, told := NewRequests(32<<10), NewRequests(32<<10), 0
	a.EnableSync(func() { told++ })
	for range 3 {
		a.Count(key(1), 1000, 2000, 0)
	}
	a.Count(key(1), 1000, 2000, 0) // rejected, so not synchronized
	a.Count(key(2), 1000, 2000, 0)
	b.Count(key(1), 1000, 2000, 0)
	news := a.TakePending(nil)
	if b.Add(news, 1000, 0); told != 1 || len(news) != 2 || len(a.TakePending(nil)) != 0 {
		t.Errorf("told %d times: %v", told, news)
	}
	for n, want := range map[int]int64{1: 4000, 2: 1000, 3: 0} {
		if got := b.Excess(key(n), 1000, 0); got != want {
			t.Errorf("key %d finds %d, not %d", n, got, want)
		}
	}
	a.EnableSync(nil)
	if a.Count(key(1), 1000, 9000, 0); told != 1 || len(a.TakePending(nil)) != 0 {
		t.Error("a zone that is not shared has news")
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
		z := NewRequests(32 << 10)
		if c.used {
			z.Count(key(1), c.rate, 0, 3000)
		}
		for at := int64(0); at < 3000; at += 100 {
			z.Add([]Count{{key(1), 1}}, c.rate, at)
		}
		if got := z.Excess(key(1), c.rate, 3000); got != c.want {
			t.Errorf("%s: the excess is %d, want %d", name, got, c.want)
		}
	}
}

func TestConnections(t *testing.T) {
	t.Parallel()
	z := NewConnections(32 << 10)
	enter := func(n int, want AcquireResult) Slot {
		t.Helper()
		p, got := z.Acquire(key(n), 2)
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
	const room = 32 << 10 / connectionSize
	for n := 1; n < room; n++ {
		enter(n, Acquired)
	}
	enter(room, ZoneFull)
	p.Release()
	enter(room, ZoneFull)
	enter(0, Acquired)
	if n := len(z.shards[0].counts); n != room {
		t.Errorf("%d keys, not %d", n, room)
	}
}

func BenchmarkRequests(b *testing.B) {
	z := NewRequests(10 << 20)
	address := []byte{192, 0, 2, 0}
	b.ReportAllocs()
	for n := range b.N {
		address[3], address[2] = byte(n), byte(n>>8)
		z.Count(KeyOf(address), 1000_000, 1000_000, int64(n>>10))
	}
}

// BenchmarkNewRequests has each request come with another key.
func BenchmarkNewRequests(b *testing.B) {
	z := NewRequests(1 << 20)
	address := make([]byte, 8)
	for n := range b.N + 20_000 {
		if n == 20_000 {
			b.ReportAllocs()
			b.ResetTimer()
		}
		binary.BigEndian.PutUint64(address, uint64(n))
		z.Count(KeyOf(address), 1000_000, 1000_000, int64(n>>10))
	}
}

func BenchmarkConnections(b *testing.B) {
	z := NewConnections(10 << 20)
	address := []byte{192, 0, 2, 0}
	b.ReportAllocs()
	for n := range b.N {
		address[3], address[2] = byte(n), byte(n>>8)
		p, _ := z.Acquire(KeyOf(address), 10)
		p.Release()
	}
}
