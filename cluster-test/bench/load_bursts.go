package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// minBurstsDuration is the shortest run of bursts. A run includes connecting and disconnecting, which would dominate a shorter one.
const minBurstsDuration = 5 * time.Second

// runBursts has h2load send a request on all HTTP/1.1 connections at once, every c.thinkTime. h2load writes all requests
// of a burst before it reads a response, so many more are in flight than with a goroutine for each connection.
func (b *bench) runBursts(ctx context.Context, in *instance, c benchCase, d time.Duration) (loadResult, error) {
	requests := c.conns * int(max(d, minBurstsDuration)/c.thinkTime)
	logFile := filepath.Join(in.setup.dir, "h2load.log")
	defer os.Remove(logFile) // h2load appends to it
	text, err := exec.CommandContext(ctx, "taskset", "-c", b.loadCPUs, "h2load", "--h1", fmt.Sprint("-c", c.conns), fmt.Sprint("-n", requests),
		fmt.Sprint("--rps=", 1/c.thinkTime.Seconds()), "--log-file="+logFile, in.url).CombinedOutput()
	if err != nil {
		return loadResult{}, fmt.Errorf("h2load: %w: %s", err, text)
	}
	summary, err := parseH2load(string(text))
	if err != nil {
		return loadResult{}, err
	}
	log, err := os.ReadFile(logFile)
	if err != nil {
		return loadResult{}, err
	}
	times, err := parseH2loadLog(string(log))
	if err != nil {
		return loadResult{}, err
	}
	return summarize([]steadyClient{{times: times, failed: summary.Failed}}, summary.Took), nil
}

// parseH2loadLog returns the latencies of the successful requests in the log file of h2load.
func parseH2loadLog(log string) (times []time.Duration, err error) {
	for line := range strings.Lines(log) {
		var start, status, micros int64
		if _, err := fmt.Sscan(line, &start, &status, &micros); err != nil {
			return nil, fmt.Errorf("h2load logged %q: %w", line, err)
		}
		if status == 200 {
			times = append(times, time.Duration(micros)*time.Microsecond)
		}
	}
	return times, nil
}
