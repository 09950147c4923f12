package zone

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestCapacityForAnyKeys checks that a zone holds the documented number of keys, whatever they look like.
func TestCapacityForAnyKeys(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	for name, value := range map[string]func(n int) []byte{
		"numbered names": func(n int) []byte { return fmt.Appendf(nil, "user-%03d", n) },
		"equal halves":   func(n int) []byte { return fmt.Appendf(nil, "%07d\x0f%07d", n, n) },
		"IPv4 addresses": func(n int) []byte { return []byte{10, byte(n >> 16), byte(n >> 8), byte(n)} },
		"hashed values":  func(n int) []byte { return fmt.Appendf(nil, "%040d", n) },
	} {
		for _, size := range []int64{128 << 10, 1 << 20, 10 << 20} {
			requests := NewLeakyBuckets(size)
			connections := NewConnCounts(size)
			forgotten, refused := 0, 0
			for n := range int(size / bytesPerBucket) {
				requests.CountRequest(KeyOf(value(n)), 1000, 0, 0)
			}
			for n := range int(size / bytesPerBucket) {
				if requests.Excess(KeyOf(value(n)), 1000, 0) == 0 {
					forgotten++
				}
			}
			for n := range int(size / bytesPerConnKey) {
				if _, entry := connections.Acquire(KeyOf(value(n)), 1, nil); entry != Acquired {
					refused++
				}
			}
			if forgotten > 0 || refused > 0 {
				t.Errorf("%s in %d bytes: %d keys forgotten, %d refused", name, size, forgotten, refused)
			}
		}
	}
}

// TestShardedZoneIsBounded checks that the headroom of shards does not let a zone grow far beyond its size.
func TestShardedZoneIsBounded(t *testing.T) {
	t.Parallel()
	const size, capacity = 1 << 20, 1 << 20 / bytesPerConnKey
	z := NewConnCounts(size)
	entered := 0
	for n := range 3 * capacity {
		if _, entry := z.Acquire(key(n), 1, nil); entry == Acquired {
			entered++
		}
	}
	if entered > capacity*4/3 {
		t.Errorf("%d keys in a zone for %d", entered, capacity)
	}
}
