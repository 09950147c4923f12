package consensus

import (
	"sync"
	"sync/atomic"
)

// broadcast wakes all goroutines that wait for an event. The zero value is ready to use.
type broadcast struct {
	mu sync.Mutex
	ch chan struct{}
}

// wait returns a channel that the next notify closes. Call it before checking the condition, so that no notification is
// missed.
func (b *broadcast) wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

func (b *broadcast) notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

// appliedState holds the latest state across restarts of the Raft instance. Each instance starts from an empty state,
// and its states are ignored until it has caught up with the previous one.
type appliedState struct {
	mu             sync.Mutex
	state          *State
	publishedIndex uint64 // index of the last state passed to OnState
	history        changeHistory
	pending        chan struct{} // signals that a state awaits publication
	changed        broadcast     // notified after each publication

	readFailed atomic.Bool // the last TryRead timed out
}

func newAppliedState() *appliedState {
	return &appliedState{state: &State{}, pending: make(chan struct{}, 1)}
}

func (b *appliedState) latest() *State {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state
}

func (b *appliedState) published() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.publishedIndex
}

// update makes s the latest state if it is newer. A state of another cluster or of a later epoch is always accepted: it
// comes from a different log, so indexes are not comparable.
func (b *appliedState) update(s *State) {
	b.mu.Lock()
	old := b.state
	otherLog := s.cluster.ID != "" && old.cluster.ID != "" && s.cluster.ID != old.cluster.ID || s.cluster.Epoch > old.cluster.Epoch
	newer := s.index > old.index && s.cluster.Epoch >= old.cluster.Epoch
	if newer || otherLog {
		b.state = s
	}
	b.mu.Unlock()
	if newer || otherLog {
		wake(b.pending)
	}
}

// publish passes the latest state to f and wakes the waiters.
func (b *appliedState) publish(f func(*State)) *State {
	s := b.latest()
	if f != nil {
		f(s)
	}
	b.mu.Lock()
	b.publishedIndex = s.index
	b.mu.Unlock()
	b.changed.notify()
	return s
}

// wake does a non-blocking send on a channel of capacity one.
func wake(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
