package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// cpuTime returns the total CPU time of a process's threads from schedstat, which has nanosecond precision. Exited
// threads are not counted; the proxies measured here keep theirs.
func cpuTime(pid int) (time.Duration, error) {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	if err != nil {
		return 0, err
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
		return 0, fmt.Errorf("process %d has no run time: it has ended, or the kernel keeps no scheduler statistics", pid)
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

// residentKB returns the RSS of a process in KB.
func residentKB(pid int) (int, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, fmt.Errorf("reading memory: %w", err)
	}
	return parseResident(text)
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
