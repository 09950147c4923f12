package consensus

import (
	"encoding/binary"
	"fmt"
)

// Keys under which hashicorp/raft stores its term and vote.
const (
	keyTerm     = "CurrentTerm"
	keyVoteTerm = "LastVoteTerm"
	keyVote     = "LastVoteCand"
)

// keyHardState is the key under which all three are stored as one value.
const keyHardState = "Ballot"

// hardState is Raft's persistent state: the current term, and the candidate and term of the last vote.
type hardState struct {
	term, voteTerm uint64
	candidate      []byte // nil if the node has never voted
}

func (h *hardState) encode() []byte {
	text := binary.BigEndian.AppendUint64(nil, h.term)
	return append(binary.BigEndian.AppendUint64(text, h.voteTerm), h.candidate...)
}

func decodeHardState(text []byte) (h hardState, err error) {
	if len(text) < 16 {
		return h, fmt.Errorf("the vote on disk has %d bytes", len(text))
	}
	h.term, h.voteTerm = binary.BigEndian.Uint64(text), binary.BigEndian.Uint64(text[8:])
	if len(text) > 16 {
		h.candidate = append([]byte(nil), text[16:]...)
	}
	return h, nil
}

// hardStateStore stores the term and vote as one value instead of hashicorp/raft's three. hashicorp/raft calls it from
// one goroutine at a time.
type hardStateStore struct {
	store
	voteTerm uint64 // buffered until the vote's candidate is set
}

// load reads the hard state. It falls back to the three separate keys if the combined value was never written.
func (s *hardStateStore) load() (h hardState, err error) {
	text, err := s.store.Get([]byte(keyHardState))
	if err == nil {
		return decodeHardState(text)
	}
	if !isNotFound(err) {
		return h, err
	}
	if h.term, err = s.store.GetUint64([]byte(keyTerm)); err != nil && !isNotFound(err) {
		return h, err
	}
	if h.voteTerm, err = s.store.GetUint64([]byte(keyVoteTerm)); err != nil && !isNotFound(err) {
		return h, err
	}
	if h.candidate, err = s.store.Get([]byte(keyVote)); err != nil && !isNotFound(err) {
		return h, err
	}
	return h, nil
}

func (s *hardStateStore) update(mutate func(*hardState)) error {
	h, err := s.load()
	if err != nil {
		return err
	}
	mutate(&h)
	return s.store.Set([]byte(keyHardState), h.encode())
}

// SetUint64 implements raft.StableStore.
func (s *hardStateStore) SetUint64(key []byte, val uint64) error {
	switch string(key) {
	case keyTerm:
		return s.update(func(h *hardState) { h.term = val })
	case keyVoteTerm:
		s.voteTerm = val
		return nil
	}
	return s.store.SetUint64(key, val)
}

// Set implements raft.StableStore. hashicorp/raft sets the candidate last, so this completes a vote.
func (s *hardStateStore) Set(key, val []byte) error {
	if string(key) != keyVote {
		return s.store.Set(key, val)
	}
	return s.update(func(h *hardState) { h.voteTerm, h.candidate = s.voteTerm, val })
}

// GetUint64 implements raft.StableStore.
func (s *hardStateStore) GetUint64(key []byte) (uint64, error) {
	h, err := s.load()
	switch {
	case err != nil:
		return 0, err
	case string(key) == keyTerm:
		return h.term, nil
	case string(key) == keyVoteTerm:
		return h.voteTerm, nil
	}
	return s.store.GetUint64(key)
}

// Get implements raft.StableStore. If the node has never voted the candidate is nil, which hashicorp/raft treats like a
// missing key.
func (s *hardStateStore) Get(key []byte) ([]byte, error) {
	if string(key) != keyVote {
		return s.store.Get(key)
	}
	h, err := s.load()
	return h.candidate, err
}
