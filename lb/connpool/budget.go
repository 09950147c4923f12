package connpool

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/internal/worklist"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// budgetWindowSeconds is the period over which retries are compared with requests.
const budgetWindowSeconds = 10

// RetryBudget caps an upstream's retries at a share of its recent requests on this node, so that retries cannot multiply
// an outage. It is safe for concurrent use.
type RetryBudget struct {
	// Upstream and InUse are set before the first use. The budget adds itself to InUse, which may be nil, when it needs Tick.
	Upstream config.UpstreamKey
	InUse    *worklist.List[*RetryBudget]

	limit config.RetryBudget
	*budgetCounters
}

// budgetCounters is the state of a RetryBudget that survives reloads.
type budgetCounters struct {
	requests  atomic.Uint64 // requests counted toward the retry budget; atomic, so that a request without a retry takes no lock
	inUseFlag worklist.Flag

	mu              sync.Mutex
	retries, denied uint64
	history         [budgetWindowSeconds]budgetTotals // cumulative request and retry counts, sampled once a second, oldest first
	exhausted       bool                              // whether the budget was exhausted at the last Tick
}

type budgetTotals struct{ requests, retries, denied uint64 }

// NewRetryBudget returns a budget that shares the counters of previous, which may be nil. It returns nil if limit is
// not set.
func NewRetryBudget(limit config.RetryBudget, previous *RetryBudget) *RetryBudget {
	switch {
	case limit.Percent == 0:
		return nil
	case previous != nil:
		return &RetryBudget{limit: limit, budgetCounters: previous.budgetCounters}
	}
	return &RetryBudget{limit: limit, budgetCounters: &budgetCounters{}}
}

// windowTotals returns the request and retry counts of the last budgetWindowSeconds, and the number of retries that the
// budget allows for them. b.mu must be held.
func (b *RetryBudget) windowTotals() (t budgetTotals, allowed uint64) {
	start := &b.history[0]
	t = budgetTotals{b.requests.Load() - start.requests, b.retries - start.retries, b.denied - start.denied}
	return t, max(t.requests*uint64(b.limit.Percent)/100, uint64(b.limit.MinRetries))
}

// reserveRetry counts a retry, and reports whether it is allowed.
func (b *RetryBudget) reserveRetry() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.InUse.Add(b, &b.inUseFlag)
	if t, allowed := b.windowTotals(); t.retries >= allowed {
		b.denied++
		return false
	}
	b.retries++
	return true
}

// Tick advances the window, and must be called once a second until IsIdle. It reports whether the budget has just become exhausted.
func (b *RetryBudget) Tick() (becameExhausted bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	copy(b.history[:], b.history[1:])
	b.history[len(b.history)-1] = budgetTotals{b.requests.Load(), b.retries, b.denied}
	before := b.exhausted
	b.exhausted = b.denied > b.history[0].denied
	return b.exhausted && !before
}

// IsIdle reports whether the window has no requests and no retries.
func (b *RetryBudget) IsIdle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, _ := b.windowTotals()
	return t == budgetTotals{}
}

// IsExhausted reports whether the budget has denied a retry within the window.
func (b *RetryBudget) IsExhausted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, _ := b.windowTotals()
	return t.denied > 0
}

// Status describes the use of the budget, and reports whether it has denied a retry within the window.
func (b *RetryBudget) Status() (text string, exhausted bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, allowed := b.windowTotals()
	return fmt.Sprintf("%d of %d allowed retries used and %d denied, for %d requests in the last %d s (retry_budget %d%%)",
		t.retries, allowed, t.denied, t.requests, budgetWindowSeconds, b.limit.Percent), t.denied > 0
}

// countRequest counts a request toward the retry budget. For a dry run (`weir explain`) it describes the budget
// instead.
func (b *RetryBudget) countRequest(client variable.Source) {
	if r, ok := client.(*request.Request); ok && r.Explanation != nil {
		text, _ := b.Status()
		r.Explainf("retry budget: %s", text)
		return
	}
	b.requests.Add(1)
	b.InUse.Add(b, &b.inUseFlag)
}
