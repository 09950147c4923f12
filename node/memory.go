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
	"sync"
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

// TuneMemory configures the garbage collector for a node process, unless GOGC or GOMEMLIMIT is set. The result is for
// Options.GCTuner, and nil if GOGC is set.
func TuneMemory() (tuner *GCTuner) {
	if os.Getenv("GOGC") == "" {
		tuner = &GCTuner{}
		tuner.adjustAfterEachGC()
	}
	if os.Getenv("GOMEMLIMIT") != "" {
		return tuner
	}
	if limit := memoryLimit(os.ReadFile); limit > 0 {
		debug.SetMemoryLimit(int64(float64(limit) * memoryLimitFraction))
	}
	return tuner
}

// GCTuner adjusts GOGC to the live heap.
type GCTuner struct {
	mu             sync.Mutex
	currentPercent int  // the GOGC value in effect
	isLoading      bool // a configuration is being loaded
}

// adjustAfterEachGC sets a finalizer on an unreferenced object, so that the next garbage collection calls it again.
func (t *GCTuner) adjustAfterEachGC() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.adjustLocked()
	runtime.SetFinalizer(new(t), func(t **GCTuner) { (*t).adjustAfterEachGC() })
}

// setLoading marks the start or the end of loading a configuration, during which GOGC is gcPercent for any heap. Most of what a
// load allocates stays in use, so collections would free little, and double its time. t may be nil.
func (t *GCTuner) setLoading(isLoading bool) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isLoading = isLoading
	t.adjustLocked()
}

func (t *GCTuner) adjustLocked() {
	percent := gcPercent
	if !t.isLoading {
		percent = gcPercentFor(readHeapStats().liveBytes)
	}
	if percent != t.currentPercent {
		t.currentPercent = percent
		debug.SetGCPercent(percent)
	}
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
	// releaseDelayAfterLoad lets reloads in quick succession reuse the memory of the previous one.
	releaseDelayAfterLoad = 10 * time.Second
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
	liveBytes       uint64 // in use after the last collection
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
	return heapStats{totalAllocBytes: s[0].Value.Uint64(), liveBytes: live, unusedBytes: objects - min(live, objects) + free}
}

// startIdleMemoryReleaser starts releasing idle memory in the background, unless GOGC is set.
func (n *Node) startIdleMemoryReleaser() {
	if os.Getenv("GOGC") == "" {
		go n.tasks.Loop(n.shutdownDone, "idle memory release", func() { releaseIdleMemory(n.shutdownDone, n.largeLoadEnded) })
	}
}

// beginConfigLoad tunes the garbage collector for loading a configuration. Call end once it is active or discarded, with the
// channel that is closed when the previous one is retired, or nil. Loads do not overlap.
func (n *Node) beginConfigLoad() (end func(retired <-chan struct{})) {
	n.opts.GCTuner.setLoading(true)
	before := readHeapStats().totalAllocBytes
	return func(retired <-chan struct{}) {
		n.opts.GCTuner.setLoading(false)
		if readHeapStats().totalAllocBytes-before < minUnusedBytesToRelease {
			return
		}
		n.signalLargeLoadEnded()
		if retired == nil {
			return
		}
		n.backgroundTasks.Go(func() {
			defer n.tasks.Recover("idle memory release")
			if n.opts.Ingress != nil { // its next load may come at once, and should reuse the memory
				collectPreviousConfig(retired)
			}
			select {
			case <-retired:
				n.signalLargeLoadEnded()
			case <-n.shutdownDone:
			}
		})
	}
}

// maxRetirementWait is the time after which the remaining requests of a configuration, such as event streams, keep only their own routes.
const maxRetirementWait = 250 * time.Millisecond

// collectPreviousConfig frees the previous configuration. Pooled requests refer to it, and a pool takes two collections to empty.
func collectPreviousConfig(retired <-chan struct{}) {
	select {
	case <-retired:
	case <-time.After(maxRetirementWait):
	}
	runtime.GC()
	runtime.GC()
}

func (n *Node) signalLargeLoadEnded() {
	select {
	case n.largeLoadEnded <- struct{}{}:
	default:
	}
}

// releaseIdleMemory runs an idleMemoryReleaser. It also releases memory releaseDelayAfterLoad after the last signal on
// largeLoadEnded, even under load: the garbage then includes a whole configuration.
func releaseIdleMemory(stop, largeLoadEnded <-chan struct{}) {
	m := idleMemoryReleaser{lastAllocBytes: readHeapStats().totalAllocBytes}
	tick := time.NewTicker(idleCheckInterval)
	defer tick.Stop()
	var afterLoad <-chan time.Time
	for {
		select {
		case <-stop:
			return
		case <-largeLoadEnded:
			afterLoad = time.After(releaseDelayAfterLoad)
		case <-afterLoad:
			runtime.GC() // pooled requests refer to the previous configuration, and a pool takes two collections to empty
			debug.FreeOSMemory()
		case now := <-tick.C:
			if m.shouldRelease(readHeapStats(), now) {
				debug.FreeOSMemory() // forces a collection, at most once a minute
			}
		}
	}
}
