package preflight

import (
	"errors"
	"slices"
	"sync"
)

// TrialResults spares an activation the trial whose result is known: a rollout need not wait for it, and the retries of a version
// that is too large do not keep taking the node's memory. The zero value is empty. It is safe for concurrent use.
type TrialResults struct {
	mu   sync.Mutex
	list []trialResult // newest first
}

type trialResult struct {
	digest string
	budget int64
	err    error
}

const maxTrialResults = 8

// Record adds the result of a trial, unless its cause may go away, as that of a failed DNS lookup does.
func (r *TrialResults) Record(digest string, budget Budget, err error) {
	if err != nil && !errors.Is(err, errOverBudget) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = slices.Insert(r.list[:min(len(r.list), maxTrialResults-1)], 0, trialResult{digest: digest, budget: budget.bytes(), err: err})
}

// Find returns the latest result for a version. A failure no longer counts once the budget has grown by a tenth.
func (r *TrialResults) Find(digest string, budget Budget) (known bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.list, func(result trialResult) bool { return result.digest == digest })
	if i < 0 || (r.list[i].err != nil && budget.bytes()/11*10 > r.list[i].budget) {
		return false, nil
	}
	return true, r.list[i].err
}

// Clear forgets all results.
func (r *TrialResults) Clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = nil
}
