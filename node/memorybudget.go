package node

import (
	"math"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/node/preflight"
)

// unlimitedMemory stands for the absence of a limit. It leaves room for arithmetic.
const unlimitedMemory = math.MaxInt64 / 16

// lowMemoryDivisor defines when a trial load ends although it is within its budget: when only this fraction of the memory
// that was available at its start is left.
const lowMemoryDivisor = 16

// validationBudget returns the memory that a new version may take. The rest is for clients and for garbage.
func validationBudget(available, belowSoftLimit preflight.Budget) preflight.Budget {
	budget := smallerBudget(available, belowSoftLimit)
	budget.Bytes = budget.Bytes / 4 * 3
	return budget
}

// activationBudget returns the memory that loading a version may take once the cluster has accepted it.
func activationBudget(available preflight.Budget) preflight.Budget {
	available.Bytes = available.Bytes / 10 * 9
	return available
}

func smallerBudget(a, b preflight.Budget) preflight.Budget {
	if b.Bytes < a.Bytes {
		return b
	}
	return a
}

// memoryBelowSoftLimit returns how much the live heap can grow before it reaches the limit that TuneMemory or GOMEMLIMIT has set.
func memoryBelowSoftLimit() preflight.Budget {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	limit := min(debug.SetMemoryLimit(-1), unlimitedMemory)
	return preflight.Budget{
		Bytes:     limit - int64(samples[0].Value.Uint64()+samples[1].Value.Uint64()),
		LimitedBy: "the soft memory limit of " + strconv.FormatInt(limit>>20, 10) + " MB",
	}
}

// availableMemory returns how much more memory this process can take before the machine, a control group or a resource limit
// denies it.
func availableMemory(read func(string) ([]byte, error)) preflight.Budget {
	available := preflight.Budget{Bytes: unlimitedMemory}
	limitTo := func(bytes int64, limitedBy string) {
		available = smallerBudget(available, preflight.Budget{Bytes: max(bytes, 0), LimitedBy: limitedBy})
	}
	// number returns the number after the label that starts a line of a file. A missing file or "max" means no limit.
	number := func(file, label string) (n int64, ok bool) {
		text, _ := read(file)
		for line := range strings.Lines(string(text)) {
			rest, found := strings.CutPrefix(line, label)
			if fields := strings.Fields(rest); found && len(fields) > 0 {
				n, err := strconv.ParseInt(fields[0], 10, 64)
				return n, err == nil
			}
		}
		return 0, false
	}
	if kilobytes, ok := number("/proc/meminfo", "MemAvailable:"); ok {
		limitTo(kilobytes<<10, "the available memory of the machine")
	}
	groups, _ := read("/proc/self/cgroup") // on error, only the root cgroup's limits are checked
	for _, file := range cgroupLimitFiles(string(groups)) {
		limit, ok := number(file, "")
		if !ok || limit >= unlimitedMemory {
			continue
		}
		dir, name := path.Split(file)
		usageFile := "memory.current"
		statPrefix := ""
		if name == "memory.limit_in_bytes" { // cgroup v1
			usageFile = "memory.usage_in_bytes"
			statPrefix = "total_"
		}
		used, _ := number(dir+usageFile, "")
		for _, reclaimable := range []string{"active_file ", "inactive_file ", "slab_reclaimable "} {
			bytes, _ := number(dir+"memory.stat", statPrefix+reclaimable)
			used -= bytes
		}
		limitTo(limit-max(used, 0), "the memory limit of the control group")
	}
	for _, r := range []struct{ name, limit, usage string }{
		{name: "RLIMIT_DATA", limit: "Max data size", usage: "VmData:"},
		{name: "RLIMIT_AS", limit: "Max address space", usage: "VmSize:"},
	} {
		if limit, ok := number("/proc/self/limits", r.limit); ok {
			kilobytes, _ := number("/proc/self/status", r.usage)
			limitTo(limit-kilobytes<<10, r.name)
		}
	}
	return available
}
