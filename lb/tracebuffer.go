package lb

import (
	"cmp"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

// TraceKind says why a request was traced.
type TraceKind string

// The kinds of traces.
const (
	TraceFailed     TraceKind = "failed"     // the request or one of its attempts has failed, or it was retried
	TraceSlow       TraceKind = "slow"       // it was slow, and has not failed
	TraceConfigured TraceKind = "configured" // it matches a parameter of trace_requests
	TraceSelected   TraceKind = "traced"     // it matches the TraceRule

	// A trace that has only these kinds is a sample; see Traced.IsSample.
	TraceRefused   TraceKind = "refused"   // weir itself has refused the request, connection or session
	TraceAbandoned TraceKind = "abandoned" // the client has disconnected before the end of the response
	TraceWaiting   TraceKind = "waiting"   // it has not ended yet
)

// IsSample reports whether k is one of the kinds of samples.
func (k TraceKind) IsSample() bool {
	return k == TraceRefused || k == TraceAbandoned || k == TraceWaiting
}

// The lists of a traceBuffer. Slow requests have one for each doubling of their wait, so that a request of 3 s competes neither with
// thousands of 200 ms nor with long polls, and no old record keeps it out. The first is for those that have hardly waited.
const (
	mainTraceList = iota // TraceFailed and TraceConfigured
	ruleTraceList
	abandonedTraceList
	malformedTraceList // this and the next three have TraceRefused; see refusalListOf
	notFoundTraceList
	deniedTraceList
	limitedTraceList
	firstSlowTraceList
	numTraceLists = firstSlowTraceList + 11
)

type traceListSet [numTraceLists]bool

func traceListsOf(kinds []TraceKind, wait time.Duration, refusalList int) (lists traceListSet) {
	for _, kind := range kinds {
		switch kind {
		case TraceSlow:
			lists[min(firstSlowTraceList+bits.Len64(uint64(wait/request.SlowWait)), numTraceLists-1)] = true
		case TraceSelected:
			lists[ruleTraceList] = true
		case TraceAbandoned: // only a sample, or the trace would stay in the default list beyond its limits
			lists[abandonedTraceList] = len(kinds) == 1
		case TraceRefused:
			lists[refusalList] = len(kinds) == 1
		default:
			lists[mainTraceList] = true
		}
	}
	return lists
}

// traceListCapacity returns the size of a list. configured is the result of maxTraces.
func traceListCapacity(list, configured int) int {
	switch {
	case list == mainTraceList, configured == 0:
		return configured
	case list == ruleTraceList:
		return 1000
	case list < firstSlowTraceList:
		return 50
	}
	return 20
}

// maxTracesPerSecond returns the rate limit of a list, beyond which traceList.admit passes only a few rare groups.
func maxTracesPerSecond(list int) int64 {
	switch {
	case list >= firstSlowTraceList:
		return 10
	case list > ruleTraceList:
		return 50
	}
	return 100
}

// traceBuffer holds the most recent traces. It survives reloads.
type traceBuffer struct {
	rule    atomic.Pointer[TraceRule]
	created time.Time // the origin of the seconds of the rate limits

	mu       sync.Mutex
	lists    [numTraceLists]traceList
	numAdded uint64
}

// secondOf returns the second of the rate limits that contains at.
func (t *traceBuffer) secondOf(at time.Time) int64 { return 1 + int64(at.Sub(t.created)/time.Second) }

// traceEntry is a trace in one or more lists.
type traceEntry struct {
	*Traced
	sequence                   uint64
	group                      traceGroup
	knownToOtherUpgradeProcess bool // the other process of a binary upgrade already has this trace
}

// add appends a trace to lists. configured is the result of maxTraces.
func (t *traceBuffer) add(configured int, lists traceListSet, e *traceEntry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.numAdded++
	e.sequence = t.numAdded
	for i, isWanted := range lists {
		if isWanted {
			t.lists[i].push(e)
			t.lists[i].trim(traceListCapacity(i, configured))
		}
	}
}

// addImported adds traces from the other process of a binary upgrade. shared means that it keeps them.
func (t *traceBuffer) addImported(configured int, shared bool, traces []*Traced) {
	for _, o := range traces {
		if o.Attempts == nil { // gob drops empty slices, and the API shows [] rather than null
			o.Attempts = []TracedAttempt{}
		}
		if o.Excluded == nil {
			o.Excluded = []ExcludedServer{}
		}
		lists := traceListsOf(o.Kinds, time.Duration(o.WaitMS)*time.Millisecond, refusalListOf(o.Status, o.Layer))
		t.add(configured, lists, &traceEntry{Traced: o, knownToOtherUpgradeProcess: shared})
	}
}

// trim applies the limit of a new configuration.
func (t *traceBuffer) trim(configured int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.lists {
		t.lists[i].trim(traceListCapacity(i, configured))
	}
}

// collect returns the traces that include accepts, oldest first. It calls include with the buffer locked.
func (t *traceBuffer) collect(include func(*traceEntry) bool) (traces []*Traced) {
	entries := t.filterEntries(include)
	slices.SortFunc(entries, func(a, b *traceEntry) int { return cmp.Compare(a.sequence, b.sequence) })
	for _, e := range slices.Compact(entries) {
		traces = append(traces, e.Traced)
	}
	return traces
}

func (t *traceBuffer) filterEntries(include func(*traceEntry) bool) (entries []*traceEntry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.lists {
		for _, e := range t.lists[i].entries {
			if include(e) {
				entries = append(entries, e)
			}
		}
	}
	return entries
}

// export returns all traces, or only those that the other process of a binary upgrade lacks, and marks them as known to
// it.
func (t *traceBuffer) export(all bool) (traces, samples []*Traced) {
	list := t.collect(func(e *traceEntry) bool {
		wasKnown := e.knownToOtherUpgradeProcess
		e.knownToOtherUpgradeProcess = true
		return all || !wasKnown
	})
	for _, o := range list {
		if o.IsSample() {
			samples = append(samples, o)
		} else {
			traces = append(traces, o)
		}
	}
	return traces, samples
}

// Traces returns the recorded traces except the samples, newest first. If id is not empty it returns only that request's trace. The
// caller must not modify them.
func (b *Balancer) Traces(id string) []*Traced { return b.traces.newestFirst(id, false) }

// TraceSamples is like Traces, for those that it omits.
func (b *Balancer) TraceSamples(id string) []*Traced { return b.traces.newestFirst(id, true) }

func (t *traceBuffer) newestFirst(id string, samples bool) []*Traced {
	out := t.collect(func(e *traceEntry) bool { return e.IsSample() == samples && (id == "" || e.ID == id) })
	slices.Reverse(out)
	return out
}

// Traced records a request of some TraceKind.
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

	Kinds  []TraceKind `json:"kinds,omitempty"`
	WaitMS int64       `json:"wait_ms,omitempty"` // the part of the duration that it has waited for the response headers of upstream servers
	Errors []string    `json:"errors,omitempty"`  // the first and the last error that belongs to no attempt

	// Waits divides the duration, longest first. A request that has not ended has only its current wait.
	Waits     []TracedWait `json:"waits,omitempty"`
	Directive string       `json:"directive,omitempty"` // that which has refused the request
	Layer     string       `json:"layer,omitempty"`     // empty for an HTTP request

	// NumExtraAttempts is how many of Attempts are those of subrequests, or were resent. Only the recording node knows it.
	NumExtraAttempts int `json:"-"`
}

// IsSample reports whether the request was neither a failure nor slow nor asked for. Lists omit such traces by default.
func (t *Traced) IsSample() bool { return len(t.Kinds) > 0 && t.Kinds[0].IsSample() }

// TracedAttempt records one upstream attempt. The time of a phase that was not reached is -1.
type TracedAttempt struct {
	Server     string `json:"server"`
	ConnectMS  int64  `json:"connect_ms"`
	HeaderMS   int64  `json:"header_ms"`
	ResponseMS int64  `json:"response_ms"`
	Status     int    `json:"status"`
	Error      string `json:"error,omitempty"`   // see errorClassOf
	Message    string `json:"message,omitempty"` // that of the error log, redacted by package logredact
	Upstream   string `json:"upstream,omitempty"`
	QueueMS    int64  `json:"queue_ms,omitempty"`
}

// ExcludedServer is a server that could not be picked, with the reason.
type ExcludedServer struct {
	Server string `json:"server"`
	Reason string `json:"reason"`
}
