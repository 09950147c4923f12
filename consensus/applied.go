package consensus

import (
	"sync"
	"sync/atomic"
)

// broadcast wakes everyone who waits for news. The zero value is ready.
type broadcast struct {
	mu sync.Mutex
	ch chan struct{}
}

// wait returns a channel that is closed at the next notify. It is taken before
// what is waited for is looked at.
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

// appliedState shows the newest state. What is put there comes from instances of the
// log that follow each other; each begins with an empty state, and shows nothing
// before it is as far as the one before it was.
type appliedState struct {
	mu      sync.Mutex
	state   *State
	handed  uint64 // index of the state that was handed on
	history pasts
	fresh   chan struct{} // there is one to hand on
	changed broadcast     // notifies when one was handed on

	readFailed atomic.Bool // the last TryRead timed out
}

func newAppliedState() *appliedState {
	return &appliedState{state: &State{}, fresh: make(chan struct{}, 1)}
}

func (b *appliedState) newest() *State {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state
}

func (b *appliedState) served() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.handed
}

// put shows a state, if it is not older than what is shown. A state of another
// cluster, or of a later epoch, has another log: indexes say nothing there.
func (b *appliedState) put(s *State) {
	b.mu.Lock()
	old := b.state
	other := s.cluster.ID != "" && old.cluster.ID != "" && s.cluster.ID != old.cluster.ID || s.cluster.Epoch > old.cluster.Epoch
	newer := s.index > old.index && s.cluster.Epoch >= old.cluster.Epoch
	if newer || other {
		b.state = s
	}
	b.mu.Unlock()
	if newer || other {
		wake(b.fresh)
	}
}

// hand gives f the newest state.
func (b *appliedState) hand(f func(*State)) *State {
	s := b.newest()
	if f != nil {
		f(s)
	}
	b.mu.Lock()
	b.handed = s.index
	b.mu.Unlock()
	b.changed.notify()
	return s
}

// wake leaves word in a channel that holds one.
func wake(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
