package lb

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// traceBuffer holds the most recent traces. It survives reloads.
type traceBuffer struct {
	rateLimitedUntil atomic.Int64 // rate limit: no trace is recorded until this time, in seconds on the wire.Now clock

	mu               sync.Mutex
	entries          []traceEntry // oldest first
	currentSecond    int64        // the one-second window to which tracesThisSecond applies
	tracesThisSecond int
}

type traceEntry struct {
	*Traced
	knownToOtherUpgradeProcess bool // the other process of a binary upgrade already has this trace
}

// allowTrace applies maxTracesPerSecond. Requests beyond the limit take no lock.
func (t *traceBuffer) allowTrace(second int64) bool {
	if second < t.rateLimitedUntil.Load() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if second > t.currentSecond {
		t.currentSecond = second
		t.tracesThisSecond = 0
	}
	t.tracesThisSecond++
	if t.tracesThisSecond >= maxTracesPerSecond {
		t.rateLimitedUntil.Store(t.currentSecond + 1)
	}
	return t.tracesThisSecond <= maxTracesPerSecond
}

// add appends request traces and drops the oldest beyond limit. shared marks them as known to the other process of a
// binary upgrade.
func (t *traceBuffer) add(limit int, shared bool, traces ...*Traced) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range traces {
		if o.Attempts == nil { // gob drops empty slices, and the API shows [] rather than null
			o.Attempts = []TracedAttempt{}
		}
		if o.Excluded == nil {
			o.Excluded = []ExcludedServer{}
		}
		t.entries = append(t.entries, traceEntry{o, shared})
	}
	excess := max(len(t.entries)-limit, 0)
	clear(t.entries[:excess])
	t.entries = t.entries[excess:]
}

// export returns all traces, or only those that the other process of a binary upgrade lacks, and marks them as known to
// it.
func (t *traceBuffer) export(all bool) (traces []*Traced) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.entries {
		if e := &t.entries[i]; all || !e.knownToOtherUpgradeProcess {
			e.knownToOtherUpgradeProcess = true
			traces = append(traces, e.Traced)
		}
	}
	return traces
}

// Traces returns the recorded traces, newest first. If id is not empty it returns only that request's trace. The
// caller must not modify them.
func (b *Balancer) Traces(id string) (out []*Traced) {
	t := &b.traces
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range slices.Backward(t.entries) {
		if id == "" || e.ID == id {
			out = append(out, e.Traced)
		}
	}
	return out
}

// Traced records a request that failed, was retried or was slow, or that matched the condition of trace_requests.
type Traced struct {
	ID         string           `json:"id"`
	Time       time.Time        `json:"time"`
	Method     string           `json:"method"`
	Host       string           `json:"host"`
	URI        string           `json:"uri"` // redacted by RedactURI
	Status     int              `json:"status"`
	DurationMS int64            `json:"duration_ms"`
	Upstream   string           `json:"upstream"`
	Attempts   []TracedAttempt  `json:"attempts"`
	Excluded   []ExcludedServer `json:"excluded" wire:"left_out"` // servers that were unavailable when the request ended

	Client   string `json:"client,omitempty"` // client address after realip processing
	Server   string `json:"server,omitempty"` // Server and Location name the request's virtual server and location, as in stats.Key
	Location string `json:"location,omitempty"`
}

// TracedAttempt records one upstream attempt. The time of a phase that was not reached is -1.
type TracedAttempt struct {
	Server     string `json:"server"`
	ConnectMS  int64  `json:"connect_ms"`
	HeaderMS   int64  `json:"header_ms"`
	ResponseMS int64  `json:"response_ms"`
	Status     int    `json:"status"`
	Error      string `json:"error,omitempty"`
}

// ExcludedServer is a server that could not be picked, with the reason.
type ExcludedServer struct {
	Server string `json:"server"`
	Reason string `json:"reason"`
}
