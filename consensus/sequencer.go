package consensus

import (
	"context"
	"sync"
	"time"
)

// sequencer is the engine of a standalone node without a data directory. It runs the state machine without a log.
type sequencer struct {
	id      NodeID
	applied *appliedState
	mu      sync.Mutex
	state   *State
}

func newSequencer(id NodeID, b *appliedState) *sequencer {
	return &sequencer{id: id, applied: b, state: b.latest()}
}

func (s *sequencer) propose(_ context.Context, entry, note []byte) (Result, error) {
	c, err := Decode(entry)
	if err != nil {
		return Result{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	next, result := s.state.Apply(c, s.state.Index()+1, time.Now())
	s.applied.history.record(&c, note, s.state, next, result)
	s.state = next
	s.applied.update(next)
	return result, nil
}

func (s *sequencer) readIndex(context.Context) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Index(), nil
}

func (s *sequencer) leader() (NodeID, string)  { return s.id, "" }
func (s *sequencer) servers() []server         { return []server{{id: s.id, voter: true}} }
func (s *sequencer) transferLeadership() error { return nil }
func (s *sequencer) close()                    {}
