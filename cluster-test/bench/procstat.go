package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// withChildren returns the processes and their children, such as nginx's workers.
func withChildren(parents ...int) []int {
	pids := slices.Clone(parents)
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // the process may have exited
		fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
		if len(fields) < 2 {
			continue
		}
		if parent, _ := strconv.Atoi(string(fields[1])); slices.Contains(parents, parent) {
			child, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, child)
		}
	}
	return pids
}

// cpuTime returns the total CPU time of processes and their children from schedstat, which has nanosecond precision. Exited
// threads are not counted; the proxies measured here keep theirs.
func cpuTime(pids ...int) (time.Duration, error) {
	var files []string
	for _, p := range withChildren(pids...) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p)) // the pattern is valid
		files = append(files, threads...)
	}
	var sum time.Duration
	for _, file := range files {
		text, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			continue // the thread has just exited
		}
		if err != nil {
			return 0, fmt.Errorf("reading run time: %w", err)
		}
		d, err := parseSchedstat(text)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", file, err)
		}
		sum += d
	}
	if sum == 0 {
		return 0, fmt.Errorf("process %d has no run time: it has ended, or the kernel keeps no scheduler statistics", pids[0])
	}
	return sum, nil
}

// parseSchedstat returns the first of the three fields, the run time in nanoseconds.
func parseSchedstat(text []byte) (time.Duration, error) {
	first, _, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
	n, err := strconv.ParseInt(first, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("reading run time: %w", err)
	}
	return time.Duration(n), nil
}

// residentKB returns the RSS of a process and its children in KB.
func residentKB(pid int) (sum int, err error) {
	for _, p := range withChildren(pid) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p))
		if err != nil {
			return 0, fmt.Errorf("reading memory: %w", err)
		}
		kb, err := parseResident(text)
		if err != nil {
			return 0, err
		}
		sum += kb
	}
	return sum, nil
}

func parseResident(status []byte) (int, error) {
	for line := range bytes.Lines(status) {
		if rest, ok := bytes.CutPrefix(line, []byte("VmRSS:")); ok {
			number, _, _ := strings.Cut(strings.TrimSpace(string(rest)), " ")
			return strconv.Atoi(number)
		}
	}
	return 0, fmt.Errorf("reading memory: no VmRSS line")
}
