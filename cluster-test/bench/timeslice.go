package main

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"
)

// timeSlicer runs the load generators of several proxies one at a time in short slices, so that all see the same
// background load, which changes from second to second. Waiting generators are stopped with SIGSTOP, which distorts
// their latency measurements.
type timeSlicer struct {
	mu    sync.Mutex
	loads []*os.Process // the first one is running
	next  *time.Timer
}

const (
	sliceDuration = 40 * time.Millisecond
	sliceGap      = 2 * time.Millisecond // lets in-flight requests finish between slices
)

// output is like load.CombinedOutput, but time-slices the process unless t is nil.
func (t *timeSlicer) output(load *exec.Cmd) ([]byte, error) {
	if t == nil {
		return load.CombinedOutput()
	}
	var out bytes.Buffer
	load.Stdout = &out
	load.Stderr = &out
	if err := load.Start(); err != nil {
		return nil, err
	}
	t.add(load.Process)
	err := load.Wait()
	t.remove(load.Process)
	return out.Bytes(), err
}

func (t *timeSlicer) add(load *os.Process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.loads = append(t.loads, load)
	if len(t.loads) > 1 {
		_ = load.Signal(syscall.SIGSTOP) // fails only if the process has exited
		return
	}
	t.next = time.AfterFunc(sliceDuration, t.rotate)
}

func (t *timeSlicer) remove(load *os.Process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.loads = slices.DeleteFunc(t.loads, func(p *os.Process) bool { return p == load })
	if len(t.loads) == 0 {
		t.next.Stop()
		return
	}
	_ = t.loads[0].Signal(syscall.SIGCONT) // fails only if the process has exited
}

// rotate gives the next load generator its time slice.
func (t *timeSlicer) rotate() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.loads) == 0 {
		return
	}
	if len(t.loads) > 1 {
		_ = t.loads[0].Signal(syscall.SIGSTOP) // fails only if the process has exited
		t.loads = append(t.loads[1:], t.loads[0])
		time.Sleep(sliceGap)
		_ = t.loads[0].Signal(syscall.SIGCONT)
	}
	t.next.Reset(sliceDuration)
}
