package otel

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/retry"
)

const (
	minRetryDelay, maxRetryDelay = 500 * time.Millisecond, 30 * time.Second
	// maxRetryPeriod is how long a batch is retried, as by the OpenTelemetry Collector.
	maxRetryPeriod = 5 * time.Minute
)

// throttle delays all exports for as long as the collector has asked. It is safe for concurrent use.
type throttle struct {
	mu    sync.Mutex
	until time.Time
}

func (t *throttle) extend(delay time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if until := time.Now().Add(delay); until.After(t.until) {
		t.until = until
	}
}

func (t *throttle) remaining() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Until(t.until)
}

// wait returns once backoff has passed and exports are no longer throttled. It reports false if ctx ends first.
func (t *throttle) wait(ctx context.Context, backoff time.Duration) bool {
	for delay := max(backoff, t.remaining()); delay > 0; delay = t.remaining() {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(delay):
		}
	}
	return true
}

var errThrottled = errors.New("the collector has asked to wait")

// exportWithRetries sends a batch until the collector gives a final answer or maxRetryPeriod has passed. It reports whether
// the first attempt succeeded; otherwise the transport may still be reading the batch.
func (e *Exporter) exportWithRetries(b spanBatch) (accepted int, isBufferFree bool, err error) {
	ctx, cancel := context.WithTimeout(e.ctx, maxRetryPeriod)
	defer cancel()
	err = errThrottled
	var backoff time.Duration
	for e.throttle.wait(ctx, retry.Randomize(backoff)) {
		accepted, err = e.client.export(ctx, b)
		retryable, ok := errors.AsType[*retryableError](err)
		if !ok {
			return accepted, err == nil && backoff == 0, err
		}
		e.throttle.extend(retryable.delay)
		if ctx.Err() == nil {
			e.logRetry(err)
		}
		backoff = retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}.Next(backoff)
	}
	return 0, false, err
}
