package measured

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// CPUTime returns the time that the living threads of a process have run.
func CPUTime(pid int) (total time.Duration) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
	for _, file := range files {
		var ran time.Duration
		if text, err := os.ReadFile(file); err == nil {
			_, _ = fmt.Sscan(string(text), &ran) // a thread that has just ended counts as 0
		}
		total += ran
	}
	return total
}
