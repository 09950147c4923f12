package state

import (
	"bytes"
	"testing"
	"time"
)

// TestDelta replicates a sequence of states with deltas, both from the start and by joining late.
func TestDelta(t *testing.T) {
	t.Parallel()
	snapshot := func(s *State) string {
		t.Helper()
		copied := *s
		copied.recentResults = resultCache{}
		var b bytes.Buffer
		if err := copied.WriteSnapshot(&b); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	state := &State{}
	replica := &State{}
	for i, step := range []struct {
		change Change
		size   int // number of entries in the delta
	}{
		{&AddKeyvals{Zone: "a", Entries: map[string]KeyvalEntry{"1": {Value: "x"}, "2": {Value: "y"}}}, 2},
		{&AddKeyvals{Zone: "b", Entries: map[string]KeyvalEntry{"1": {}}}, 1},
		{&EditKeyval{Zone: "a", Key: "1", Entry: &KeyvalEntry{Value: "z"}}, 1},
		{&EditKeyval{Zone: "a", Key: "2"}, 1},
		{&ClearKeyvals{Zone: "b"}, 1},
	} {
		next, result := state.Apply(Command{Change: step.change}, uint64(i+1), time.Unix(1, 0))
		if result.Code != Accepted {
			t.Fatal(result.Reason)
		}
		follow := func(base, replica *State) (*State, int) {
			d, err := next.DeltaFrom(base)
			if err == nil {
				replica, err = replica.ApplyDelta(d)
			}
			if err != nil || snapshot(replica) != snapshot(next) {
				t.Fatalf("step %d: the states differ: %v", i, err)
			}
			return replica, len(d.Pairs)
		}
		follow(&State{}, &State{})
		var size int
		replica, size = follow(state, replica)
		if size != step.size {
			t.Errorf("step %d: the delta has %d entries, want %d", i, size, step.size)
		}
		state = next
	}
}
