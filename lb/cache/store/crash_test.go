package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// writerDirEnv is the environment variable that makes the test binary write to a cache directory until it is killed.
const writerDirEnv = "WEIR_STORE_WRITE_INTO"

func TestMain(m *testing.M) {
	if dir := os.Getenv(writerDirEnv); dir != "" {
		writeForever(dir)
	}
	os.Exit(m.Run())
}

// crashKeys is small, so that entries are replaced constantly.
const crashKeys = 40

func crashOptions(dir string, temp bool) Options {
	o := Options{Name: "crash", Path: filepath.Join(dir, "cache"), DirLevels: []int{1, 2}, KeysZoneSize: 1 << 20}
	if temp {
		o.TempPath = filepath.Join(dir, "temp")
	}
	return o
}

func writeForever(dir string) {
	o := crashOptions(dir, false)
	z, err := new(ZoneSet).Open(o)
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	z.Start(o)
	for i := range 3 {
		go func() {
			p := newWorkload(z, crashKeys, uint64(time.Now().UnixNano())+uint64(i))
			for {
				if err := p.step(); err != nil {
					fmt.Println("wrong:", err)
				}
			}
		}()
	}
	fmt.Println("ready")
	select {}
}

func TestCrashRecovery(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runCrashTest(t, 10)
}

func TestMeasureCrash(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const times = 50
	hits := runCrashTest(t, times)
	measured.Record(t, "cache consistency after a crash during writes", times,
		fmt.Sprintf("%d responses served afterwards, all correct", hits))
}

// runCrashTest repeatedly kills a writer process at a random time, reusing one directory, and verifies everything
// served afterwards.
func runCrashTest(t *testing.T, times int) (hits int) {
	dir := t.TempDir()
	for range times {
		killWriter(t, dir)
		hits += checkAfterCrash(t, dir)
	}
	if hits < times {
		t.Errorf("after %d crashes only %d entries in all were left", times, hits)
	}
	return hits
}

func killWriter(t *testing.T, dir string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	log := filepath.Join(dir, "log")
	p, err := process.Start(process.Options{Name: "writer", Program: self, Env: []string{writerDirEnv + "=" + dir}, LogFile: log})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop(syscall.SIGKILL, 0)
	readOutput := func() string {
		text, _ := os.ReadFile(log) // the file may not exist yet
		return string(text)
	}
	err = p.AwaitReady(context.Background(), 30*time.Second, func() error {
		if !strings.Contains(readOutput(), "ready") {
			return fmt.Errorf("it is not ready")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	<-time.After(time.Duration(rand.IntN(int(60 * time.Millisecond)))) // crash at a random time
	p.Stop(syscall.SIGKILL, time.Second)
	if text := readOutput(); text != "ready\n" {
		t.Errorf("before the crash:\n%s", text)
	}
}

// checkAfterCrash verifies all keys and returns the number of hits.
func checkAfterCrash(t *testing.T, dir string) (hits int) {
	t.Helper()
	var lines atomic.Int32
	o := crashOptions(dir, false)
	o.Log = errorlog.NewFuncLogger(errorlog.Debug, func(_ errorlog.Level, _ uint64, message string) {
		lines.Add(1)
		t.Log(message)
	})
	z, err := new(ZoneSet).Open(o)
	if err != nil {
		t.Fatal(err)
	}
	z.Start(o)
	defer z.Close()
	for i := range crashKeys {
		text := fmt.Appendf(nil, "/%d/key", i)
		for range 3 { // from the disk, and from memory
			e := z.Get(KeyOf(text), text, time.Now().Unix())
			if e == nil {
				break
			}
			hits++
			if err := checkEntry(e, text); err != nil {
				t.Error(err)
			}
			e.Release()
		}
	}
	waitUntil(t, "the files to be found", func() bool { return !z.Stats().IndexLoading })
	if n := lines.Load(); n > 0 {
		t.Errorf("%d lines in the log, as for damaged files", n)
	}
	left, err := filepath.Glob(filepath.Join(o.Path, "*/*/*.*"))
	if err != nil || len(left) > 0 {
		t.Errorf("temporary files were left: %v %v", left, err)
	}
	return hits
}

// waitUntil polls for a condition that the zone's background goroutines bring about.
func waitUntil(t testing.TB, what string, done func() bool) {
	t.Helper()
	deadline := time.After(30 * time.Second)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// TestTornWrites corrupts files as a power loss would, with unwritten pages and truncation.
func TestTornWrites(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(7, 7))
	o := crashOptions(memoryDir(t), false)
	o.Log = errorlog.NewFuncLogger(errorlog.Error, func(errorlog.Level, uint64, string) {})
	torn, served := 0, 0
	for range 10 {
		z := newTestZone(t, o)
		p := newWorkload(z, 20, rng.Uint64())
		for range 20 {
			if err := p.store(p.randomKey()); err != nil {
				t.Fatal(err)
			}
		}
		z.Close()
		files, err := filepath.Glob(filepath.Join(o.Path, "*/*/*"))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range files {
			torn += corruptFile(t, path, rng)
		}
		z = newTestZone(t, o)
		for i := range 20 {
			text := fmt.Appendf(nil, "/%d/key", i)
			if e := z.Get(KeyOf(text), text, time.Now().Unix()); e != nil {
				served++
				if err := checkEntry(e, text); err != nil {
					t.Error(err)
				}
				e.Release()
			}
		}
		z.Close()
	}
	if torn < 10 || served < 10 {
		t.Errorf("%d files torn, %d entries served", torn, served)
	}
}

// corruptFile randomly corrupts a file or leaves it intact.
func corruptFile(t *testing.T, path string, rng *rand.Rand) int {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	switch rng.IntN(3) {
	case 0:
		return 0
	case 1:
		content = content[:rng.IntN(len(content))]
	case 2:
		page := content[rng.IntN(len(content)/4096+1)*4096:]
		clear(page[:min(4096, len(page))])
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return 1
}

// TestConcurrentUse runs many random workloads on one undersized zone.
func TestConcurrentUse(t *testing.T) {
	t.Parallel()
	o := crashOptions(memoryDir(t), true)
	o.KeysZoneSize = 70 * zoneBytesPerKey
	o.MaxSize = 2 << 20
	o.Log = errorlog.NewFuncLogger(errorlog.Error, func(_ errorlog.Level, _ uint64, message string) { t.Error(message) })
	z := newTestZone(t, o)
	ended := make(chan error)
	for i := range 8 {
		go func() {
			p := newWorkload(z, 100, uint64(i))
			for range 120 {
				if err := p.step(); err != nil {
					ended <- err
					return
				}
			}
			if p.hits == 0 {
				ended <- fmt.Errorf("player %d had no hit", i)
				return
			}
			ended <- nil
		}()
	}
	for range 8 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	waitUntil(t, "the manager to keep max_size", func() bool { return z.Stats().DiskBytes <= o.MaxSize })
	if s := z.Stats(); s.KeyCount > s.MaxKeys+8 || s.OpenFiles < 0 || s.MemoryBytes < 0 {
		t.Errorf("%+v", s)
	}
	z.closeOpenEntries(func(*Entry) bool { return true })
	if s := z.Stats(); s.OpenFiles != 0 || s.MemoryBytes != 0 {
		t.Errorf("with nothing open: %+v", s)
	}
}
