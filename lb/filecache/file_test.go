package filecache

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
)

func TestChangedFileIsReloaded(t *testing.T) {
	t.Parallel()
	var parsed atomic.Int32
	files := NewCache(func(_ string, text []byte) (string, error) {
		parsed.Add(1)
		if string(text) == "bad" {
			return "", errors.New("cannot be read")
		}
		return string(text), nil
	})
	name := filepath.Join(t.TempDir(), "file")
	f := files.Get([]byte(name))
	if f != files.Get([]byte(name)) {
		t.Error("a file is cached twice")
	}
	if _, err := f.Read(); !os.IsNotExist(err) {
		t.Error(err)
	}
	await := func(want func(text string, err error) bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !want(f.Read()); {
			if time.Now().After(deadline) {
				t.Fatal("the file change was not detected")
			}
		}
	}
	for _, text := range []string{"one", "two", "three", "x"} { // the first two have the same size
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		await(func(got string, err error) bool { return err == nil && got == text })
	}
	if n := parsed.Load(); n > 12 {
		t.Errorf("4 texts were parsed %d times", n)
	}
	if err := os.WriteFile(name, []byte("bad"), 0o600); err != nil {
		t.Fatal(err)
	}
	await(func(_ string, err error) bool { return err != nil })
	if err := os.Remove(name); err != nil {
		t.Fatal(err)
	}
	await(func(_ string, err error) bool { return os.IsNotExist(err) })
}

func TestCacheSizeIsBounded(t *testing.T) {
	t.Parallel()
	files := NewCache(func(string, []byte) (int, error) { return 0, nil })
	for i := range 2 * maxFiles {
		files.Get(fmt.Append(nil, i))
	}
	if len(files.byName) > maxFiles {
		t.Errorf("%d files are cached, want at most maxFiles", len(files.byName))
	}
}

func TestCheckOfUnchangedFileAllocatesNothing(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	past := time.Now().Add(-time.Hour)
	if err := errors.Join(os.WriteFile(name, nil, 0o600), os.Chtimes(name, past, past)); err != nil {
		t.Fatal(err)
	}
	f := NewCache(func(string, []byte) (int, error) { return 0, nil }).Get([]byte(name))
	allocations := testing.AllocsPerRun(100, func() {
		if _, err := f.Read(); err != nil {
			t.Fatal(err)
		}
		f.current.Load().lastStatNanos.Store(0)
	})
	if allocations != 0 {
		t.Errorf("got %v allocations per check, want 0", allocations)
	}
}
