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

	// For a large heap, as under overload, GOGC is lowered from gcPercent so that a collection starts when garbage
	// reaches gcTriggerGarbageBytes or 1/liveHeapToGarbageRatio of the live heap, whichever is more. The threshold grows
	// with the live heap because each collection scans all of it.
	gcTriggerGarbageBytes  = 24 << 20
	liveHeapToGarbageRatio = 2

	// memoryLimitFraction is the share of available memory at which collections become frequent regardless of
	// gcPercent, to avoid running out of memory.
	memoryLimitFraction = 0.7
)

// TuneMemory configures the garbage collector for a node process, unless GOGC or GOMEMLIMIT is set.
func TuneMemory() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
		tuner := &gcTuner{currentPercent: gcPercent, liveHeapSample: []metrics.Sample{{Name: "/gc/heap/live:bytes"}}}
		tuner.armFinalizer()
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
	currentPercent int // the GOGC value in effect
	liveHeapSample []metrics.Sample
}

// armFinalizer sets a finalizer on p. Nothing references p, so the next garbage collection calls adjustGCPercent.
func (p *gcTuner) armFinalizer() { runtime.SetFinalizer(p, (*gcTuner).adjustGCPercent) }

func (p *gcTuner) adjustGCPercent() {
	metrics.Read(p.liveHeapSample)
	if percent := gcPercentFor(p.liveHeapSample[0].Value.Uint64()); percent != p.currentPercent {
		p.currentPercent = percent
		debug.SetGCPercent(percent)
	}
	p.armFinalizer()
}

// gcPercentFor returns the GOGC value for a live heap size in bytes.
func gcPercentFor(live uint64) int {
	return min(gcPercent, int(max(100*gcTriggerGarbageBytes/max(live, 1), 100/liveHeapToGarbageRatio)))
}

// memoryLimit returns the smaller of the cgroup memory limit and the machine's memory, in bytes, or 0 if neither is
// known.
func memoryLimit(read func(string) ([]byte, error)) int64 {
	limit := int64(math.MaxInt64)
	groups, _ := read("/proc/self/cgroup") // on error, only the root cgroup's limits are checked
	for _, file := range cgroupLimitFiles(string(groups)) {
		// A cgroup limit file that is missing or non-numeric ("max") means no limit.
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
	v1 := "/"
	v2 := "/"
	for line := range strings.Lines(groups) {
		f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		switch {
		case len(f) < 3:
		case f[1] == "":
			v2 = f[2]
		case slices.Contains(strings.Split(f[1], ","), "memory"):
			v1 = f[2]
		}
	}
	add := func(mount, group, name string) {
		for group = path.Join("/", group); ; group = path.Dir(group) {
			files = append(files, path.Join(mount, group, name))
			if group == "/" {
				return
			}
		}
	}
	add("/sys/fs/cgroup", v2, "memory.max")
	add("/sys/fs/cgroup", v2, "memory.high")
	add("/sys/fs/cgroup/memory", v1, "memory.limit_in_bytes")
	return files
}

// Thresholds of idleMemoryReleaser.
const (
	idleCheckInterval       = 5 * time.Second
	maxAllocBytesWhileIdle  = 4 << 20     // the process counts as idle if it allocates at most this much between two checks
	minUnusedBytesToRelease = 16 << 20    // release memory to the OS only if at least this much is unused
	idleReleaseInterval     = time.Minute // minimum time between two releases of memory to the OS
)

// idleMemoryReleaser returns memory to the OS after a large allocation, such as reading a configuration or snapshot, or
// adding or listing thousands of servers. The collector is paced by allocation and retains four times the live heap
// (gcPercent), so an idle process would hold that memory forever. It is not safe for concurrent use.
type idleMemoryReleaser struct {
	lastAllocBytes uint64 // total allocation at the last check
	lastRelease    time.Time
}

// heapStats holds runtime memory statistics, in bytes.
type heapStats struct {
	totalAllocBytes uint64
	unusedBytes     uint64 // memory that the runtime retains but does not use
}

// shouldRelease reports whether much memory is unused and the process is idle enough not to need it again soon.
func (m *idleMemoryReleaser) shouldRelease(h heapStats, now time.Time) bool {
	idle := h.totalAllocBytes-m.lastAllocBytes < maxAllocBytesWhileIdle
	m.lastAllocBytes = h.totalAllocBytes
	if !idle || h.unusedBytes < minUnusedBytesToRelease || now.Sub(m.lastRelease) < idleReleaseInterval {
		return false
	}
	m.lastRelease = now
	return true
}

// readHeapStats reads the runtime metrics without stopping the world.
func readHeapStats() heapStats {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(s)
	objects := s[1].Value.Uint64()
	live := s[2].Value.Uint64()
	free := s[3].Value.Uint64()
	return heapStats{totalAllocBytes: s[0].Value.Uint64(), unusedBytes: objects - min(live, objects) + free}
}

// startIdleMemoryReleaser starts releasing idle memory in the background, unless GOGC is set.
func (n *Node) startIdleMemoryReleaser() {
	if os.Getenv("GOGC") == "" {
		go n.tasks.Loop(n.shutdownDone, "idle memory release", func() { releaseIdleMemory(n.shutdownDone) })
	}
}

func releaseIdleMemory(stop <-chan struct{}) {
	m := idleMemoryReleaser{lastAllocBytes: readHeapStats().totalAllocBytes}
	tick := time.NewTicker(idleCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case now := <-tick.C:
			if m.shouldRelease(readHeapStats(), now) {
				debug.FreeOSMemory() // forces a collection, at most once a minute
			}
		}
	}
}
