package connpool

import (
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestRetryBudgetWindow(t *testing.T) {
	t.Parallel()
	b := NewRetryBudget(config.RetryBudget{Percent: 20, MinRetries: 3}, nil)
	expectRetries := func(want int) {
		t.Helper()
		got := 0
		for b.reserveRetry() {
			got++
		}
		if got != want {
			t.Errorf("%d retries were allowed, want %d", got, want)
		}
	}
	expectRetries(3)
	b.requests.Add(100)
	b = NewRetryBudget(b.limit, b)
	expectRetries(17)
	for second := 1; second <= budgetWindowSeconds; second++ {
		became := b.Tick()
		if _, exhausted := b.Status(); became != (second == 1) || exhausted != (second < budgetWindowSeconds) {
			t.Errorf("after %d s: became exhausted: %v, exhausted: %v", second, became, exhausted)
		}
	}
	expectRetries(3) // old requests earn no retries
}
