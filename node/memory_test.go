package node

import (
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/node/ingress/ingresscontroller"
)

func TestMemoryLimit(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, group, machine string
		want                 int64
	}{
		{"nothing known", "", "", 0},
		{"machine", "", "MemTotal:        1024 kB\nMemFree: 1 kB\n", 1 << 20},
		{"no limit of the group", "max\n", "MemTotal: 1024 kB\n", 1 << 20},
		{"group", "4096\n", "MemTotal: 1024 kB\n", 4096},
		{"group above the machine", "99999999999\n", "MemTotal: 1024 kB\n", 1 << 20},
		{"unreadable", "lots", "Mem?", 0},
	}
	for _, tt := range tests {
		read := func(name string) ([]byte, error) {
			text := tt.machine
			if strings.HasPrefix(name, "/sys/") {
				text = tt.group
			}
			if text == "" {
				return nil, os.ErrNotExist
			}
			return []byte(text), nil
		}
		if got := memoryLimit(read); got != tt.want {
			t.Errorf("%s: %d, want %d", tt.name, got, tt.want)
		}
	}
}

// TestMemoryLimitOfOwnGroup checks that limits of the process's own control group and its ancestors count.
func TestMemoryLimitOfOwnGroup(t *testing.T) {
	t.Parallel()
	const v2, v1 = "0::/system.slice/weir.service\n", "5:cpu,cpuacct:/other\n4:memory:/docker/abc\n0::/\n"
	for _, c := range []struct {
		groups, file string
		want         int64
	}{
		{v2, "system.slice/weir.service/memory.max", 4096},
		{v2, "system.slice/weir.service/memory.high", 4096},
		{v2, "system.slice/memory.max", 4096},
		{v2, "user.slice/memory.max", 0},
		{v1, "memory/docker/abc/memory.limit_in_bytes", 4096},
		{v1, "memory/memory.limit_in_bytes", 4096},
		{v1, "memory/other/memory.limit_in_bytes", 0},
	} {
		files := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.groups)}, "sys/fs/cgroup/" + c.file: {Data: []byte("4096\n")}}
		if got := memoryLimit(func(name string) ([]byte, error) { return files.ReadFile(name[1:]) }); got != c.want {
			t.Errorf("%s: %d, want %d", c.file, got, c.want)
		}
	}
}

func TestGCPercentFor(t *testing.T) {
	t.Parallel()
	for live, want := range map[uint64]int{0: gcPercent, 8 << 20: gcPercent, 24 << 20: 100, 1 << 30: 50} {
		if got := gcPercentFor(live); got != want {
			t.Errorf("%d MB in use: %d, want %d", live>>20, got, want)
		}
	}
}

// Memory is released when much is unused and the process is idle, but not repeatedly.
func TestIdleReleaser(t *testing.T) {
	t.Parallel()
	const mb = 1 << 20
	start := time.Now()
	var m idleMemoryReleaser
	for _, check := range []struct {
		at               time.Duration
		allocated, spare uint64
		want             bool
	}{
		{0, 100 * mb, 80 * mb, false}, // a configuration was just read
		{5 * time.Second, 101 * mb, 80 * mb, true},
		{10 * time.Second, 102 * mb, 1 * mb, false},
		{15 * time.Second, 180 * mb, 70 * mb, false},
		{20 * time.Second, 181 * mb, 70 * mb, false}, // too soon
		{65 * time.Second, 190 * mb, 70 * mb, false}, // not idle
		{70 * time.Second, 190 * mb, 70 * mb, true},
		{200 * time.Second, 191 * mb, 15 * mb, false}, // not worth it
	} {
		got := m.shouldRelease(heapStats{totalAllocBytes: check.allocated, unusedBytes: check.spare}, start.Add(check.at))
		if got != check.want {
			t.Errorf("after %s: %t", check.at, got)
		}
	}
}

// Garbage counts as unused.
func TestReadHeapStats(t *testing.T) {
	before := readHeapStats()
	garbage := make([][]byte, 64)
	for i := range garbage {
		garbage[i] = make([]byte, 1<<20)
	}
	runtime.KeepAlive(garbage)
	after := readHeapStats()
	if after.totalAllocBytes-before.totalAllocBytes < 60<<20 || after.unusedBytes == 0 {
		t.Errorf("%+v, then %+v", before, after)
	}
}

// Memory is released after a load that allocates much, and again when the configuration that it replaced has been retired.
func TestLargeLoadSignalsMemoryRelease(t *testing.T) {
	t.Parallel()
	n := &Node{largeLoadEnded: make(chan struct{}, 1)}
	end := n.beginConfigLoad()
	runtime.KeepAlive(make([]byte, minUnusedBytesToRelease))
	retired := make(chan struct{})
	end(retired)
	if len(n.largeLoadEnded) != 1 {
		t.Fatal("no signal at the end of the load")
	}
	<-n.largeLoadEnded
	close(retired)
	n.backgroundTasks.Wait()
	if len(n.largeLoadEnded) != 1 {
		t.Error("no signal after the previous configuration was retired")
	}
}

// An event stream keeps its configuration from being retired. The test counts the collections of the process, so it does not run in parallel.
func TestIngressReloadCollectsBeforeRetirement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{opts: Options{Ingress: &ingresscontroller.Options{}}}
		end := n.beginConfigLoad()
		runtime.KeepAlive(make([]byte, minUnusedBytesToRelease))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		retired := make(chan struct{})
		defer close(retired)
		end(retired)
		time.Sleep(time.Second)
		runtime.ReadMemStats(&after)
		if after.NumForcedGC == before.NumForcedGC {
			t.Error("no collection")
		}
	})
}
