package consensus

import (
	"bytes"
	"testing"
	"time"
)

// TestDelta follows a sequence of states by deltas, from the start and by joining late.
func TestDelta(t *testing.T) {
	t.Parallel()
	snapshot := func(s *State) string {
		t.Helper()
		copied := *s
		copied.results = results{}
		var b bytes.Buffer
		if err := copied.WriteSnapshot(&b); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	state, replica := &State{}, &State{}
	for i, step := range []struct {
		change Change
		size   int // of the delta's entries
	}{
		{&AddPairs{Zone: "a", Pairs: map[string]Pair{"1": {Value: "x"}, "2": {Value: "y"}}}, 2},
		{&AddPairs{Zone: "b", Pairs: map[string]Pair{"1": {}}}, 1},
		{&EditPair{Zone: "a", Key: "1", Pair: &Pair{Value: "z"}}, 1},
		{&EditPair{Zone: "a", Key: "2"}, 1},
		{&ClearPairs{Zone: "b"}, 1},
	} {
		next, result := state.Apply(Command{Change: step.change}, uint64(i+1), time.Unix(1, 0))
		if result.Code != Accepted {
			t.Fatal(result.Reason)
		}
		follow := func(base, replica *State) (*State, int) {
			d, err := next.Delta(base)
			if err == nil {
				replica, err = replica.Patch(d)
			}
			if err != nil || snapshot(replica) != snapshot(next) {
				t.Fatalf("step %d: the states differ: %v", i, err)
			}
			return replica, len(d.Pairs)
		}
		follow(&State{}, &State{})
		var size int
		if replica, size = follow(state, replica); size != step.size {
			t.Errorf("step %d: the delta has %d entries, want %d", i, size, step.size)
		}
		state = next
	}
}
