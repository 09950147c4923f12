package consensus

import (
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/consensus/state"
)

// eventNotifier wakes all goroutines that wait for an event. The zero value is ready to use.
type eventNotifier struct {
	mu sync.Mutex
	ch chan struct{}
}

// wait returns a channel that the next notify closes. Call it before checking the condition, so that no notification is
// missed.
func (b *eventNotifier) wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

func (b *eventNotifier) notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

// appliedStateHolder holds the latest replicated state, and keeps it when Raft is restarted within the process. A restarted
// Raft replays its log from an empty state, and the intermediate states are ignored until it has caught up.
type appliedStateHolder struct {
	mu             sync.Mutex
	latestState    atomic.Pointer[state.State] // written under mu; requests read it without a lock
	publishedIndex uint64                      // index of the last state passed to OnStateChange
	history        changeHistory
	publishPending chan struct{} // signals that a new state must be passed to OnStateChange
	statePublished eventNotifier // notified after each call of OnStateChange

	lastCatchUpTimedOut atomic.Bool // the last TryCatchUp call timed out
}

func newAppliedState() *appliedStateHolder {
	a := &appliedStateHolder{publishPending: make(chan struct{}, 1)}
	a.latestState.Store(&state.State{})
	return a
}

func (a *appliedStateHolder) latest() *state.State { return a.latestState.Load() }

func (a *appliedStateHolder) lastPublishedIndex() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.publishedIndex
}

// update makes s the latest state if it is newer. A state of another cluster or from after a forced recovery (a later
// epoch) is always accepted: it comes from a different Raft log, so indexes are not comparable.
func (a *appliedStateHolder) update(s *state.State) {
	a.mu.Lock()
	old := a.latest()
	otherLog := (s.Cluster().ID != "" && old.Cluster().ID != "" && s.Cluster().ID != old.Cluster().ID) ||
		s.Cluster().Epoch > old.Cluster().Epoch
	newer := s.Index() > old.Index() && s.Cluster().Epoch >= old.Cluster().Epoch
	if newer || otherLog {
		a.latestState.Store(s)
		a.publishedIndex = min(a.publishedIndex, s.Index()-1) // an index of the former log must not satisfy WaitIndex
	}
	a.mu.Unlock()
	if newer || otherLog {
		signalNonBlocking(a.publishPending)
	}
}

// publish passes the latest state to f and wakes the goroutines that wait on statePublished.
func (a *appliedStateHolder) publish(f func(*state.State)) {
	s := a.latest()
	if f != nil {
		f(s)
	}
	a.mu.Lock()
	a.publishedIndex = s.Index()
	a.mu.Unlock()
	a.statePublished.notify()
}

// signalNonBlocking does a non-blocking send on a channel of capacity one.
func signalNonBlocking(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
