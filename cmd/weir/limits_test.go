package main

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// TestLimits checks that worker_rlimit_nofile gives weir as many descriptors as all nginx workers together, and that
// worker_processes sets the number of CPUs.
func TestLimits(t *testing.T) {
	t.Parallel()
	const refused = "[warn] PID#PID: setrlimit(RLIMIT_NOFILE, 16000) failed (1: Operation not permitted); the open file limit is 5000"
	for _, tt := range []struct {
		main  string
		cpus  int // 0 for any number
		files int
	}{
		{"worker_processes 1; worker_rlimit_nofile 777;", 1, 777},
		{"worker_processes 3; worker_rlimit_nofile 777;", 3, 3 * 777},
		{"worker_rlimit_nofile 777; worker_processes auto;", 0, runtime.NumCPU() * 777},
		{"worker_rlimit_nofile 777;", 0, 777},
		{"worker_rlimit_nofile 1;", 0, 128},
		{"worker_processes 4; worker_rlimit_nofile 4000;", 4, 4 * 4000},
	} {
		s := newInstance(t)
		s.write("one", tt.main, "")
		s.startWithWrapper("sh", "-c", `ulimit -n 5000 && exec "$0" "$@"`)
		pid := strconv.Itoa(s.cmd.Process.Pid)
		if strings.Contains(s.read(s.log), strings.ReplaceAll(refused, "PID", pid)) { // as happens to unprivileged users
			tt.files = 5000
		}
		if limits := s.read("/proc/" + pid + "/limits"); !hasFields(limits, "Max open files", strconv.Itoa(tt.files)) {
			t.Errorf("%s limits, want %d files:\n%s", tt.main, tt.files, limits)
		}
		if tt.cpus != 0 {
			s.waitForLog(fmt.Sprintf(" %d CPUs\n", tt.cpus))
		}
		s.signal("quit")
		s.waitForExit()
	}
}

// hasFields reports whether a line of text starts with title followed by value.
func hasFields(text, title, value string) bool {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, title); ok && strings.HasPrefix(strings.TrimSpace(rest), value+" ") {
			return true
		}
	}
	return false
}
