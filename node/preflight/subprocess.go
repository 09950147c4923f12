package preflight

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/process/privsep"
)

// RunSubprocess is the main function of the subprocess of a Trial. It returns when stdin is closed, as it is when the node dies.
// The caller must then exit, because the load may still be running.
func RunSubprocess(stdout io.Writer) error {
	RaiseOOMScore()
	if err := privsep.DropToReadOnly(); err != nil {
		return err
	}
	stdin, err := openPollable(syscall.Stdin)
	if err != nil {
		return err
	}
	in := gob.NewDecoder(stdin)
	var request trialRequest
	if err := in.Decode(&request); err != nil {
		return err
	}
	if err := limitResources(request.MaxBytes); err != nil {
		return err
	}
	parent := &parentConn{out: gob.NewEncoder(stdout), responses: make(chan fileResponse, 1)}
	go parent.sendResultOf(&request)
	for {
		var response fileResponse
		if err := in.Decode(&response); err != nil {
			return nil
		}
		parent.responses <- response
	}
}

// openPollable returns a file for a pipe, whose reads wait in Go's network poller. With Go 1.26, a garbage collection that begins
// just as a goroutine enters a blocking system call can stop the whole process until that call returns.
func openPollable(fd int) (*os.File, error) {
	if err := syscall.SetNonblock(fd, true); err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	return os.NewFile(uintptr(fd), "pipe"), nil
}

// RaiseOOMScore makes the kernel kill this process, and not a node, if memory runs out.
func RaiseOOMScore() {
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0) // a sandbox may forbid it
}

// limitResources confines this process. The parent enforces maxBytes; the resource limit holds even if the parent is stalled.
func limitResources(maxBytes int64) error {
	const (
		maxCPUs       = 2
		gcPercent     = 50        // as in a node with a large heap
		runtimeMemory = 128 << 20 // thread stacks and other mappings that stay mostly untouched
	)
	runtime.GOMAXPROCS(min(runtime.GOMAXPROCS(0), maxCPUs))
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(maxBytes / 10 * 9)

	text, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return err
	}
	var unused, dataPages int64
	if _, err := fmt.Sscan(string(text), &unused, &unused, &unused, &unused, &unused, &dataPages); err != nil {
		return fmt.Errorf("parse /proc/self/statm: %w", err)
	}
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_DATA, &limit); err != nil {
		return os.NewSyscallError("getrlimit", err)
	}
	limit.Cur = min(limit.Cur, uint64(dataPages*int64(os.Getpagesize())+maxBytes+runtimeMemory))
	limit.Max = limit.Cur
	return os.NewSyscallError("setrlimit", errors.Join(
		syscall.Setrlimit(syscall.RLIMIT_DATA, &limit),
		syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}),
	))
}

// load parses and compiles the version.
func (r *trialRequest) load(readFile func(name string) ([]byte, error)) error {
	localFiles := &bundle.Bundle{Dir: "/"}
	for name, text := range r.LocalFiles {
		localFiles.Files = append(localFiles.Files, bundle.File{Name: name, Data: text})
	}
	o := r.LoadOptions
	o.Glob = localFiles.Glob
	o.ReadFile = func(name string) ([]byte, error) {
		if text, ok := r.LocalFiles[name]; ok {
			return text, nil
		}
		return nil, syscall.ENOENT
	}
	local, err := config.Load(o)
	if err != nil {
		return err
	}
	cfg, err := config.LoadSharedConfig(local, r.Version)
	if err != nil {
		return err
	}
	balancer, err := lb.New(lb.Options{
		Log:      errorlog.NewFuncLogger(errorlog.Emerg, func(errorlog.Level, uint64, string) {}),
		ReadFile: readFile,
	})
	if err != nil {
		return err
	}
	return errors.Join(balancer.Compile(cfg), balancer.Close())
}

// parentConn is the subprocess's connection to the serving process.
type parentConn struct {
	mu        sync.Mutex
	out       *gob.Encoder
	responses chan fileResponse
}

func (p *parentConn) sendResultOf(request *trialRequest) {
	var result trialMessage
	if err := request.load(p.readFile); err != nil {
		result.Error = err.Error()
	}
	// The runtime never unmaps memory, so this is the peak. It includes what was allocated but is not touched yet.
	mapped := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
	metrics.Read(mapped)
	result.LoadBytes = int64(mapped[0].Value.Uint64())
	_ = p.out.Encode(result) // it fails only if the parent is gone
}

// readFile reads a file. If access is denied it asks the serving process, which may have a privileged process.
func (p *parentConn) readFile(name string) ([]byte, error) {
	data, err := config.ReadFile(name)
	if !errors.Is(err, fs.ErrPermission) {
		return data, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.out.Encode(trialMessage{ReadFile: name}) != nil {
		return nil, err
	}
	if response := <-p.responses; response.OK {
		return response.Data, nil
	}
	return nil, err
}
