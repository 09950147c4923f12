package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"
)

// pgoOptions are the options that "bench pgo" uses unless the environment sets them. The cost of a request is spread over so many
// calls that a profile of a few seconds misses most of them.
var pgoOptions = map[string]string{
	"CASE":    "get-1k,get-1k-c256,post-200,browser,get-100k,https-1k,h2-1k,new-conn,realistic-full,cache-1k,static-1k,fastcgi-keep",
	"SECONDS": "30", "PROXIES": "weir", "PGO": "cmd/weir/default.pgo",
}

// writePGOProfile takes a CPU profile of weir in each case, and merges them into file for profile-guided optimization.
func (b *bench) writePGOProfile(ctx context.Context, file string) error {
	length := b.duration
	b.duration = time.Second // of the warm-up
	stop, err := b.prepare(ctx)
	if err != nil {
		return err
	}
	defer stop()
	merge := []string{"tool", "pprof", "-proto", "-output", file}
	for _, c := range b.cases {
		fmt.Fprintf(b.progress, "%s: %s\n", c.name, c.description)
		profile := filepath.Join(b.dir, c.name+".pprof")
		if err := b.withProfiler(ctx, c, b.dir, func(v profiler) error { return v.saveCPUProfile(ctx, length, profile) }); err != nil {
			return fmt.Errorf("case %s: %w", c.name, err)
		}
		merge = append(merge, profile)
	}
	if text, err := exec.CommandContext(ctx, "go", merge...).CombinedOutput(); err != nil {
		return fmt.Errorf("go tool pprof: %w: %s", err, text)
	}
	fmt.Fprintf(b.progress, "wrote %s\n", file)
	return nil
}

// saveCPUProfile writes a CPU profile of the given length, under load, to file.
func (v profiler) saveCPUProfile(ctx context.Context, length time.Duration, file string) error {
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", v.pprofAddr, length.Seconds())
	_, err := v.underLoad(ctx, length, func() error { return download(ctx, url, file) })
	return err
}
