package store

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
)

// TestIndexMemory does not run in parallel, since it measures the process's memory.
// The fake clock stands still, so the check for deleted files does not drop the records, which have no files.
func TestIndexMemory(t *testing.T) { synctest.Test(t, testIndexMemory) }

func testIndexMemory(t *testing.T) {
	const keys, most = 100_000, 20 << 20
	z := newTestZone(t, Options{KeysZoneSize: 2 * keys * zoneBytesPerKey})
	before := heapSize()
	for i := range keys {
		z.addFileToIndex(KeyOf(strconv.AppendInt(nil, int64(i), 10)), 1024, uint64(i)|1)
	}
	grown := heapSize() - before
	t.Logf("%d bytes a key", grown/keys)
	if s := z.Stats(); s.KeyCount != keys || grown > most {
		t.Errorf("%d keys take %d bytes, more than %d", s.KeyCount, grown, most)
	}
}

func heapSize() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestColdStart(t *testing.T) {
	coldStart(t, 10_000)
}

func TestMeasureColdStart(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	debug.FreeOSMemory()
	before := residentMemory(t)
	slowest := coldStart(t, 100_000)
	debug.FreeOSMemory()
	grown := residentMemory(t) - before
	if grown > 40<<20 {
		t.Errorf("100,000 entries take %d bytes, more than 40 MB", grown)
	}
	measured.Record(t, "cache startup with 100,000 files", 1, fmt.Sprintf(
		"found while the index was still empty, the slowest of 500 in %v; the whole index takes %d MB of resident memory",
		slowest.Round(time.Microsecond), grown>>20))
}

// residentMemory returns the process's resident set size.
func residentMemory(t *testing.T) int64 {
	t.Helper()
	text, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	pages, err := strconv.ParseInt(strings.Fields(string(text))[1], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return pages * int64(os.Getpagesize())
}

// memoryDir returns a memory-backed directory, if available, for tests that create many files: some disks take a
// millisecond per file.
func memoryDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "weir")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// coldStart starts a zone on a directory with many files and checks that keys are found while the index is still
// loading.
func coldStart(t *testing.T, n int) (slowest time.Duration) {
	o := Options{Name: "cold", Path: memoryDir(t) + "/cache", DirLevels: []int{1}, KeysZoneSize: int64(n) * zoneBytesPerKey * 3 / 2}
	z := newTestZone(t, o)
	for i := range n {
		text := coldKeyText(i)
		put(t, z, text, []byte(text))
	}
	z.Close()

	o.LoaderLimits = BatchLimits{Files: 10, Sleep: time.Minute} // the loader has barely started when Get is called
	z = newTestZone(t, o)
	for i := 0; i < n; i += n / 500 {
		began := time.Now()
		e := get(z, coldKeyText(i))
		slowest = max(slowest, time.Since(began))
		if e == nil || string(bodyOf(t, e)) != coldKeyText(i) {
			t.Fatalf("%s is not found while the index is loading", coldKeyText(i))
		}
		e.Release()
	}
	if s := z.Stats(); !s.IndexLoading {
		t.Error("the index was loaded too soon for this test")
	}
	z.Close()

	o.LoaderLimits = BatchLimits{Files: n, Threshold: time.Minute}
	z = newTestZone(t, o)
	began := time.Now()
	waitUntil(t, "the files to be found", func() bool { return !z.Stats().IndexLoading })
	t.Logf("%d files loaded in %v; the slowest lookup meanwhile took %v", n, time.Since(began), slowest)
	if s := z.Stats(); s.KeyCount != int64(n) {
		t.Errorf("%d of %d files found", s.KeyCount, n)
	}
	for i := 0; i < n; i += n / 500 {
		e := get(z, coldKeyText(i))
		if e == nil {
			t.Fatalf("%s is lost", coldKeyText(i))
		}
		e.Release()
	}
	return slowest
}

func coldKeyText(i int) string { return fmt.Sprintf("http://example.com/a/path/to/number/%d", i) }
