package debug

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
)

// encodeProcess describes the serving process. It leaves out the arguments and the environment, which may hold secrets.
func (svc *Service) encodeProcess() ([]byte, error) {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	facts := map[string]any{
		"version":            svc.env.Version,
		"go_version":         runtime.Version(),
		"platform":           runtime.GOOS + "/" + runtime.GOARCH,
		"kernel":             kernelRelease(),
		"time":               time.Now().UTC(),
		"started":            svc.env.Started.UTC(),
		"pid":                os.Getpid(),
		"uid":                os.Geteuid(),
		"cpus":               runtime.NumCPU(),
		"gomaxprocs":         runtime.GOMAXPROCS(0),
		"goroutines":         runtime.NumGoroutine(),
		"heap_bytes":         memory.HeapAlloc,
		"memory_bytes":       memory.Sys - memory.HeapReleased,
		"memory_limit_bytes": debug.SetMemoryLimit(-1),
		"gc_cycles":          memory.NumGC,
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		facts["build"] = info.Main.Version
	}
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil {
		facts["open_file_limit"] = limit.Cur
	}
	text, err := json.MarshalIndent(facts, "", "  ")
	if err != nil {
		return nil, err
	}
	c := Contents{Texts: map[string]string{partProcess: string(text) + "\n"}}
	return c.encode()
}

func kernelRelease() string {
	var name syscall.Utsname
	_ = syscall.Uname(&name) // after an error, the release is empty
	var release []byte
	for _, c := range name.Release {
		release = append(release, byte(c))
	}
	return string(bytes.TrimRight(release, "\x00"))
}

// encodeProfile returns a profile in the binary format, which has stacks and counts. A text dump would also have arguments.
func (svc *Service) encodeProfile(ctx context.Context, request partRequest) ([]byte, error) {
	var profile bytes.Buffer
	var err error
	switch request.Name {
	case partGoroutines:
		err = pprof.Lookup("goroutine").WriteTo(&profile, 0)
	case partHeap:
		err = pprof.Lookup("heap").WriteTo(&profile, 0)
	case partCPU:
		err = svc.recordCPUProfile(ctx, &profile, min(request.Duration, MaxCPUProfile))
	default:
		err = errors.New(admin.ReasonOlderVersion)
	}
	if err != nil {
		return nil, err
	}
	c := Contents{Profiles: map[string][]byte{request.Name: profile.Bytes()}}
	return c.encode()
}

func (svc *Service) recordCPUProfile(ctx context.Context, into *bytes.Buffer, duration time.Duration) error {
	if svc.env.Host.IsSimulated() { // the profiler would stop fake time
		return errors.New("a simulated machine has no CPU profile")
	}
	if pprof.StartCPUProfile(into) != nil {
		return errors.New("another CPU profile is being recorded")
	}
	defer pprof.StopCPUProfile()
	tick.Sleep(ctx, duration)
	return ctx.Err()
}
