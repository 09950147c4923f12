package consensus

import (
	"encoding/binary"
	"fmt"
)

// Keys under which hashicorp/raft stores its term and vote.
const (
	keyTerm     = "CurrentTerm"
	keyVoteTerm = "LastVoteTerm"
	keyVotedFor = "LastVoteCand"
)

// keyHardState is the key under which the current term, vote term and candidate are stored as one value.
const keyHardState = "Ballot"

// hardState is Raft's persistent state: the current term, and the candidate and term of the last vote.
type hardState struct {
	term, voteTerm uint64
	votedFor       []byte // nil if the node has never voted
}

func (h *hardState) encode() []byte {
	text := binary.BigEndian.AppendUint64(nil, h.term)
	return append(binary.BigEndian.AppendUint64(text, h.voteTerm), h.votedFor...)
}

func decodeHardState(text []byte) (h hardState, err error) {
	if len(text) < 16 {
		return h, fmt.Errorf("stored Raft term and vote are truncated: got %d bytes, want at least 16", len(text))
	}
	h.term = binary.BigEndian.Uint64(text)
	h.voteTerm = binary.BigEndian.Uint64(text[8:])
	if len(text) > 16 {
		h.votedFor = append([]byte(nil), text[16:]...)
	}
	return h, nil
}

// hardStateStore stores the current term, the vote's term and its candidate under one key instead of hashicorp/raft's
// three. hashicorp/raft calls it from one goroutine at a time.
type hardStateStore struct {
	raftStore
	voteTerm uint64 // term of the vote being cast; buffered until Set supplies the candidate, so that both are written atomically
}

// load reads the hard state.
func (s *hardStateStore) load() (h hardState, err error) {
	text, err := s.raftStore.Get([]byte(keyHardState))
	if err == nil {
		return decodeHardState(text)
	}
	if !isNotFound(err) {
		return h, err
	}
	return readSeparateHardState(s.raftStore)
}

func (s *hardStateStore) update(mutate func(*hardState)) error {
	h, err := s.load()
	if err != nil {
		return err
	}
	mutate(&h)
	return s.raftStore.Set([]byte(keyHardState), h.encode())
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
	return s.raftStore.SetUint64(key, val)
}

// Set implements raft.StableStore. hashicorp/raft sets the candidate last, so this completes a vote.
func (s *hardStateStore) Set(key, val []byte) error {
	if string(key) != keyVotedFor {
		return s.raftStore.Set(key, val)
	}
	return s.update(func(h *hardState) {
		h.voteTerm = s.voteTerm
		h.votedFor = val
	})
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
	return s.raftStore.GetUint64(key)
}

// Get implements raft.StableStore. If the node has never voted the candidate is nil, which hashicorp/raft treats like a
// missing key.
func (s *hardStateStore) Get(key []byte) ([]byte, error) {
	if string(key) != keyVotedFor {
		return s.raftStore.Get(key)
	}
	h, err := s.load()
	return h.votedFor, err
}
