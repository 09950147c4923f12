package node

import (
	"fmt"
	"math"
	"os"
	"path"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// gcPercent trades memory for fewer collections. A balancer's heap is small, and allocations other than pooled
	// buffers are short-lived.
	gcPercent = 300

	// Under overload the heap grows large. The collector then runs when garbage reaches garbageBytes or
	// 1/garbageDivisor of the live heap, whichever is more, since each collection scans the whole live heap.
	garbageBytes   = 24 << 20
	garbageDivisor = 2

	// memoryLimitFraction is the share of available memory at which collections become frequent regardless of
	// gcPercent, to avoid running out of memory.
	memoryLimitFraction = 0.7
)

// TuneMemory configures the garbage collector for a node process, unless GOGC or GOMEMLIMIT is set.
func TuneMemory() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
		(&gcTuner{gcPercent, []metrics.Sample{{Name: "/gc/heap/live:bytes"}}}).arm()
	}
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	if limit := memoryLimit(os.ReadFile); limit > 0 {
		debug.SetMemoryLimit(int64(float64(limit) * memoryLimitFraction))
	}
}

// gcTuner adjusts GOGC to the live heap after each collection.
type gcTuner struct {
	percent int // current value
	live    []metrics.Sample
}

// arm sets a finalizer. Nothing references p, so the next collection calls adjust.
func (p *gcTuner) arm() { runtime.SetFinalizer(p, (*gcTuner).adjust) }

func (p *gcTuner) adjust() {
	metrics.Read(p.live)
	if percent := gcPercentFor(p.live[0].Value.Uint64()); percent != p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
	p.arm()
}

// gcPercentFor returns the GOGC value for a live heap size in bytes.
func gcPercentFor(live uint64) int {
	return min(gcPercent, int(max(100*garbageBytes/max(live, 1), 100/garbageDivisor)))
}

// memoryLimit returns the smaller of the cgroup memory limit and the machine's memory, in bytes, or 0 if neither is
// known.
func memoryLimit(read func(string) ([]byte, error)) int64 {
	limit := int64(math.MaxInt64)
	groups, _ := read("/proc/self/cgroup") // on error, only the root groups are checked
	for _, file := range cgroupLimitFiles(string(groups)) {
		// A missing or non-numeric ("max") file sets no limit.
		if text, err := read(file); err == nil {
			if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
				limit = min(limit, n)
			}
		}
	}
	if text, err := read("/proc/meminfo"); err == nil {
		var kilobytes int64
		if _, err := fmt.Sscanf(string(text), "MemTotal: %d kB", &kilobytes); err == nil {
			limit = min(limit, kilobytes*1024)
		}
	}
	if limit == math.MaxInt64 {
		return 0
	}
	return limit
}

// cgroupLimitFiles returns the files that may limit the memory of a process, given its /proc/self/cgroup: those of its
// control group and of all ancestors, for cgroup v1 and v2. A container may see its own group as the root.
func cgroupLimitFiles(groups string) (files []string) {
	v1, v2 := "/", "/"
	for line := range strings.Lines(groups) {
		switch f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3); {
		case len(f) < 3:
		case f[1] == "":
			v2 = f[2]
		case slices.Contains(strings.Split(f[1], ","), "memory"):
			v1 = f[2]
		}
	}
	add := func(mount, group, name string) {
		for group = path.Join("/", group); ; group = path.Dir(group) {
			if files = append(files, path.Join(mount, group, name)); group == "/" {
				return
			}
		}
	}
	add("/sys/fs/cgroup", v2, "memory.max")
	add("/sys/fs/cgroup", v2, "memory.high")
	add("/sys/fs/cgroup/memory", v1, "memory.limit_in_bytes")
	return files
}

// Thresholds of idleReleaser.
const (
	idleCheckInterval   = 5 * time.Second
	idleMaxAlloc        = 4 << 20     // bytes that an idle process may allocate between checks
	idleMinUnused       = 16 << 20    // unused bytes that justify a collection
	idleReleaseInterval = time.Minute // minimum time between collections
)

// idleReleaser returns memory to the OS after a large allocation, such as reading a configuration or snapshot, or
// adding or listing thousands of servers. The collector is paced by allocation and retains four times the live heap
// (gcPercent), so an idle process would hold that memory forever. It is not safe for concurrent use.
type idleReleaser struct {
	allocated uint64    // cumulative bytes at the last check
	last      time.Time // last release
}

// heapStats holds runtime memory statistics, in bytes.
type heapStats struct {
	allocated uint64 // cumulative
	unused    uint64 // retained but not in use
}

// shouldRelease reports whether much memory is unused and the process is idle enough not to need it again soon.
func (m *idleReleaser) shouldRelease(h heapStats, now time.Time) bool {
	quiet := h.allocated-m.allocated < idleMaxAlloc
	m.allocated = h.allocated
	if !quiet || h.unused < idleMinUnused || now.Sub(m.last) < idleReleaseInterval {
		return false
	}
	m.last = now
	return true
}

// readHeapStats reads the runtime metrics without stopping the world.
func readHeapStats() heapStats {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(s)
	objects, live, free := s[1].Value.Uint64(), s[2].Value.Uint64(), s[3].Value.Uint64()
	return heapStats{allocated: s[0].Value.Uint64(), unused: objects - min(live, objects) + free}
}

// startIdleReleaser starts releasing idle memory in the background, unless GOGC is set.
func (n *Node) startIdleReleaser() {
	if os.Getenv("GOGC") != "" {
		return
	}
	end := make(chan struct{})
	go releaseIdleMemory(end)
	n.onStop("ending the watch over memory", func() error {
		close(end)
		return nil
	})
}

func releaseIdleMemory(end <-chan struct{}) {
	m := idleReleaser{allocated: readHeapStats().allocated}
	tick := time.NewTicker(idleCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-end:
			return
		case now := <-tick.C:
			if m.shouldRelease(readHeapStats(), now) {
				debug.FreeOSMemory() // forces a collection, at most once a minute
			}
		}
	}
}
