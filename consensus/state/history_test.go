package state

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// Each change is recorded with the previous overrides, and can be undone until the server changes again. An undo is an
// ordinary change.
func TestUndo(t *testing.T) {
	t.Parallel()
	weight := 5
	route := "b"
	written := Target{Upstream: "app", ID: 7, InConfig: true}
	added := Target{Upstream: "app", ID: 8}
	server := config.ServerLine{Address: "10.0.0.8:80", ServerParams: config.DefaultServerParams()}
	changes := []Change{
		&AddServer{Target: added, Server: server},
		&EditServer{Target: added, Edit: config.ServerEdit{Weight: &weight}},
		&SetAdminState{Target: added, State: AdminStateDrain, Reason: "new disk"},
		&EditServer{Target: added, Edit: config.ServerEdit{Route: &route}, NewID: 9},
		&RemoveServer{Target: Target{Upstream: "app", ID: 9}},
		&EditServer{Target: written, Edit: config.ServerEdit{Weight: &weight}},
		&SetAdminState{Target: written, State: AdminStateDown},
		&RemoveServer{Target: written},
		&RestoreServer{Target: written},
		&Batch{&RemoveServer{Target: written}, &AddServer{Target: added, Server: server}},
	}
	s := &State{}
	history := []*HistoryEntry{}
	index := uint64(0)
	do := func(c Change) []ServerChange {
		t.Helper()
		index++
		command := Command{Actor: "alice", Change: c}
		next, r := s.Apply(command, index, time.UnixMilli(int64(index)))
		if r.Code != Accepted {
			t.Fatalf("%+v: %+v", c, r)
		}
		last := NewHistoryEntry(&command, []byte(`{"why":"a test"}`), s, next, r)
		s = next
		history = append(history, last)
		if last == nil || last.Index != index || last.Reason != "a test" {
			t.Fatalf("%+v: recorded as %+v", c, last)
		}
		return last.Servers
	}
	for i, c := range changes {
		did := do(c)
		undo := s.UndoChange(history[len(history)-1])
		if undo == nil {
			t.Fatalf("change %d cannot be undone", i)
		}
		undone := do(undo)
		for j := range did {
			if len(undone) != len(did) || !reflect.DeepEqual(undone[j].After, did[j].Before) {
				t.Errorf("change %d: did %s, undo did %s", i, toJSON(t, did), toJSON(t, undone))
			}
		}
		if earlier := history[len(history)-2]; s.UndoChange(earlier) != nil {
			t.Errorf("change %d can be undone twice", i)
		}
		do(c)
	}
}

func toJSON(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
