package harness

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
)

// ResidentMB returns the node's resident memory in MiB.
func (n *Node) ResidentMB() float64 {
	n.Cluster.T.Helper()
	return float64(ResidentMemory(n.Cluster.T, n.PID())) / (1 << 20)
}

// ResidentMemory returns the resident memory of a process in bytes.
func ResidentMemory(t *testing.T, pid int) int { return ProcessMemory(t, pid, "VmRSS") }

// ProcessMemory returns a line of /proc/PID/status, such as VmHWM, in bytes.
func ProcessMemory(t *testing.T, pid int, line string) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(line + `:\s+(\d+) kB`).FindSubmatch(text)
	if m == nil {
		t.Fatalf("no %s in %s", line, text)
	}
	kB, err := strconv.Atoi(string(m[1]))
	if err != nil {
		t.Fatal(err)
	}
	return kB << 10
}
