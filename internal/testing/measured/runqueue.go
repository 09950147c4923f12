package measured

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// RunqueueWaits holds the total time for which each thread has been runnable but waiting for a CPU. The threads are kept apart,
// because a sum would fall whenever one of them exits.
type RunqueueWaits map[string]time.Duration

// ReadRunqueueWaits returns the waits of the threads of the processes. The result is empty if the system does not report them.
func ReadRunqueueWaits(pids ...int) RunqueueWaits {
	waits := RunqueueWaits{}
	for _, pid := range pids {
		files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		if err != nil {
			continue // cannot happen: the glob pattern is valid
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				continue // the thread has exited
			}
			waits[file] = parseRunqueueWait(string(text))
		}
	}
	return waits
}

// Since returns how long the threads in w have waited in all since an earlier reading. It is never negative.
func (w RunqueueWaits) Since(earlier RunqueueWaits) (sum time.Duration) {
	for thread, total := range w {
		sum += max(0, total-earlier[thread]) // a new thread may have the ID of an old one
	}
	return sum
}

// parseRunqueueWait returns the second field of a schedstat line: run time (ns), wait time (ns), number of timeslices.
func parseRunqueueWait(schedstat string) time.Duration {
	fields := strings.Fields(schedstat)
	if len(fields) < 2 {
		return 0
	}
	ns, err := strconv.ParseInt(fields[1], 10, 64)
	if err != nil {
		return 0
	}
	return time.Duration(ns)
}
