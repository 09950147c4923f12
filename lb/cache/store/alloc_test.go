//go:build !race

package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
)

// TestGetDoesNotAllocate checks that looking up a live entry does not allocate.
func TestGetDoesNotAllocate(t *testing.T) {
	for _, size := range []int{1000, maxInMemoryBodySize + 1} {
		z, key, text := hotZone(t, size)
		now := time.Now().Unix()
		n := testing.AllocsPerRun(1000, func() {
			now++ // so that the path is checked too
			z.Get(key, text, now).Release()
		})
		if n != 0 {
			t.Errorf("%d bytes: %v allocations", size, n)
		}
	}
}

func hotZone(t testing.TB, size int) (*Zone, Key, []byte) {
	z := newTestZone(t, Options{})
	text := []byte("http://example.com/a/path/to/it")
	put(t, z, string(text), bodyFor("a", size))
	for range hitsToKeepSmallBodyInMemory {
		get(z, string(text)).Release()
	}
	return z, KeyOf(text), text
}

// BenchmarkGet measures a 1 KB in-memory hit, including the copy into a response.
func BenchmarkGet(b *testing.B) {
	z, key, text := hotZone(b, 1000)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		out := make([]byte, 0, 2048)
		now := time.Now().Unix()
		for pb.Next() {
			e := z.Get(key, text, now)
			mem, _ := e.Bytes()
			out = append(append(out[:0], e.Meta().Header...), mem...)
			e.Release()
		}
	})
}

func TestMeasureGet(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	r := testing.Benchmark(BenchmarkGet)
	ns := r.NsPerOp()
	if ns > 1000 {
		t.Errorf("a hit in memory takes %d ns, more than 1000", ns)
	}
	measured.Record(t, "time in the cache store per 1 KB hit from memory", r.N, fmt.Sprintf("%d ns, no allocation", ns))
}

// BenchmarkStore measures the fill and commit of a 1 KB miss.
func BenchmarkStore(b *testing.B) {
	z := newTestZone(b, Options{Path: memoryDir(b) + "/cache", DirLevels: []int{1}, KeysZoneSize: 10 << 20})
	body := bodyFor("a", 1000)
	b.ReportAllocs()
	for i := range b.N {
		put(b, z, string(rune('a'+i%26)), body)
	}
}
