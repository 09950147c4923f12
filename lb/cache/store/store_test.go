package store

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

// newTestZone starts a zone that logs to the test, in a temporary directory by default.
func newTestZone(t testing.TB, o Options) *Zone {
	t.Helper()
	if o.Path == "" {
		o.Path = t.TempDir()
	}
	if o.KeysZoneSize == 0 {
		o.KeysZoneSize = 1 << 20
	}
	if o.Name == "" {
		o.Name = "test"
	}
	if o.Log == nil {
		o.Log = errorlog.NewFuncLogger(errorlog.Warn, func(_ errorlog.Level, _ uint64, message string) { t.Log(message) })
	}
	z, err := new(ZoneSet).Open(o)
	if err != nil {
		t.Fatal(err)
	}
	z.Start(o)
	t.Cleanup(func() {
		if z.refs > 0 {
			z.Close()
		}
	})
	return z
}

func put(t testing.TB, z *Zone, text string, body []byte) {
	t.Helper()
	f, err := z.BeginFill(FillOptions{Key: KeyOf([]byte(text)), KeyText: []byte(text), Meta: Meta{Status: 200, Header: []byte("head of " + text)}, Length: -1})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(body); err != nil {
		t.Fatal(err)
	}
	if err := f.Commit(); err != nil {
		t.Fatal(err)
	}
}

// bodyOf reads an entry's body from memory or from its file.
func bodyOf(t testing.TB, e *Entry) []byte {
	t.Helper()
	if mem, ok := e.Bytes(); ok {
		return mem
	}
	f, offset := e.File()
	got := make([]byte, e.Len())
	if _, err := f.ReadAt(got, offset); err != nil && err != io.EOF {
		t.Fatal(err)
	}
	return got
}

func get(z *Zone, text string) *Entry {
	return z.Get(KeyOf([]byte(text)), []byte(text), time.Now().Unix())
}

func TestRoundTrip(t *testing.T) {
	t.Parallel()
	z := newTestZone(t, Options{DirLevels: []int{1, 2}, KeysZoneSize: 8 << 20})
	for _, size := range []int{0, 1, 1000, maxSmallBodySize, maxSmallBodySize + 1, maxInMemoryBodySize, maxInMemoryBodySize + 1, 1 << 20} {
		body := bytes.Repeat([]byte("weir "), size/5+1)[:size]
		put(t, z, "key", body)
		for hit := range hitsToKeepLargeBodyInMemory {
			e := get(z, "key")
			if e == nil {
				t.Fatalf("%d bytes, hit %d: a miss", size, hit)
			}
			if !bytes.Equal(bodyOf(t, e), body) || string(e.Meta().Header) != "head of key" {
				t.Errorf("%d bytes, hit %d: wrong content", size, hit)
			}
			_, inMemory := e.Bytes()
			if want := (size <= maxSmallBodySize && hit+1 >= hitsToKeepSmallBodyInMemory) ||
				(size <= maxInMemoryBodySize && hit+1 >= hitsToKeepLargeBodyInMemory); inMemory != want {
				t.Errorf("%d bytes, hit %d: in memory: %v", size, hit, inMemory)
			}
			e.Release()
		}
	}
}

// The open file limit holds whichever shard has the entry that must be closed.
func TestOpenFileLimit(t *testing.T) {
	t.Parallel()
	z := newTestZone(t, Options{})
	z.maxOpenFiles.Store(1)
	for i := range 16 {
		put(t, z, fmt.Sprint(i), make([]byte, 3*maxSmallBodySize))
	}
	for turn := range len(z.indexShards) {
		for i := range 16 {
			z.nextShardToTrim.Store(uint32(turn))
			if e := get(z, fmt.Sprint(i)); e != nil {
				e.Release()
			}
			if n := z.Stats().OpenFiles; n != 1 {
				t.Fatalf("%d shards, turn %d: %d files are open", len(z.indexShards), turn, n)
			}
		}
	}
}
