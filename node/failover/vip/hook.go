package vip

import (
	"context"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
)

const (
	hookQueueLen        = 64              // maximum number of "run=" programs waiting to run
	hookShutdownTimeout = 2 * time.Second // how long shutdown waits for "run=" programs
)

// The first argument of a "run=" program.
const (
	eventTake    = "take"
	eventRelease = "release"
)

// HookResult is the result of one run of a "run=" program.
type HookResult struct {
	Event    string
	Error    string // empty if the program succeeded
	Output   string
	Duration time.Duration
}

// hookCall is a run of the "run=" program of a virtual IP. The program's arguments are the event, the IP and the interface.
type hookCall struct {
	vip          *config.VirtualIP
	event, iface string
}

// hookRunner runs the "run=" programs of virtual IPs and collects their results. It is safe for concurrent use.
type hookRunner struct {
	host      host.Host
	queue     chan hookCall
	startOnce sync.Once
	running   sync.WaitGroup

	mu    sync.Mutex
	byVIP map[*config.VirtualIP]*hookProgress
}

// hookProgress is the state of the calls for one virtual IP.
type hookProgress struct {
	pending int                // calls that are queued or running
	results []HookResult       // not collected yet
	cancel  context.CancelFunc // of the call that setRunning has started, until its result is collected
}

func newHookRunner(h host.Host) *hookRunner {
	return &hookRunner{host: h, queue: make(chan hookCall, hookQueueLen), byVIP: map[*config.VirtualIP]*hookProgress{}}
}

// progressOf returns the state of the calls for v. h.mu must be held.
func (h *hookRunner) progressOf(v *config.VirtualIP) *hookProgress {
	if h.byVIP[v] == nil {
		h.byVIP[v] = &hookProgress{}
	}
	return h.byVIP[v]
}

// enqueue queues a call. Queued calls run one at a time, in order.
func (h *hookRunner) enqueue(call hookCall) {
	if call.vip.Run == "" {
		return
	}
	h.startOnce.Do(func() { h.running.Go(h.runQueue) })
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.progressOf(call.vip)
	select {
	case h.queue <- call:
		p.pending++
	default:
		p.results = append(p.results, HookResult{Event: call.event, Error: "not run, because too many earlier calls are waiting"})
	}
}

func (h *hookRunner) runQueue() {
	for call := range h.queue {
		h.run(context.Background(), call)
	}
}

// setRunning starts a call beside all others if on is set, unless an earlier one has not been collected. Otherwise it kills that one.
func (h *hookRunner) setRunning(call hookCall, on bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch p := h.progressOf(call.vip); {
	case on && p.cancel == nil:
		ctx, cancel := context.WithCancel(context.Background())
		p.cancel = cancel
		p.pending++
		h.running.Go(func() { h.run(ctx, call) })
	case !on:
		p.endCall()
	}
}

func (p *hookProgress) endCall() {
	if p.cancel != nil {
		p.cancel()
		p.cancel = nil
	}
}

// run runs a call and records its result, unless it was killed because ctx is done.
func (h *hookRunner) run(ctx context.Context, call hookCall) {
	began := time.Now()
	output, err := h.exec(ctx, call)
	result := HookResult{Event: call.event, Output: output, Duration: time.Since(began)}
	if err != nil {
		result.Error = err.Error()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.progressOf(call.vip)
	p.pending--
	if ctx.Err() == nil {
		p.results = append(p.results, result)
	}
}

// collect returns the results for v since its last call, and whether more will follow.
func (h *hookRunner) collect(v *config.VirtualIP) (results []HookResult, pending bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.progressOf(v)
	results = p.results
	p.results = nil
	if len(results) > 0 {
		p.endCall()
	}
	return results, p.pending > 0
}

// killRunning kills the calls that setRunning has started.
func (h *hookRunner) killRunning() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.byVIP {
		p.endCall()
	}
}

// close kills the calls that setRunning has started, and waits briefly for the queued ones.
func (h *hookRunner) close() {
	h.killRunning()
	close(h.queue)
	done := make(chan struct{})
	go func() {
		h.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(hookShutdownTimeout):
	}
	if h.host.IsSimulated() {
		for range h.queue { // drop the calls that have not started, as the exit of a real process does
		}
	}
}
