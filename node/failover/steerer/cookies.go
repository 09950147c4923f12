package steerer

import (
	"os"
	"slices"
	"strings"
	"time"
)

// cookieMemory outlasts the time between two renewals of a plan.
const cookieMemory = 5 * time.Second

// cookieWatch notices when the kernel sends SYN cookies. The last segment of such a handshake has no socket.
type cookieWatch struct {
	count     string
	readAt    time.Time
	changedAt time.Time
}

func (w *cookieWatch) areInUse() bool {
	text, _ := os.ReadFile("/proc/net/netstat") // without it, the count never changes
	count := findCounter(string(text), "SyncookiesSent")
	if count != w.count && time.Since(w.readAt) < cookieMemory {
		w.changedAt = time.Now()
	}
	w.count = count
	w.readAt = time.Now()
	return time.Since(w.changedAt) < cookieMemory
}

// findCounter returns a value of /proc/net/netstat, in which a line of values follows each line of names.
func findCounter(text, name string) string {
	lines := strings.Split(text, "\n")
	for i := 0; i+1 < len(lines); i += 2 {
		values := strings.Fields(lines[i+1])
		if column := slices.Index(strings.Fields(lines[i]), name); column >= 0 && column < len(values) {
			return values[column]
		}
	}
	return ""
}
