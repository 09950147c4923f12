package consensus

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// Each change is recorded with the previous overrides, and can be undone until the server changes again. An undo is an
// ordinary change.
func TestUndo(t *testing.T) {
	t.Parallel()
	weight, route := 5, "b"
	written := Target{Upstream: "app", ID: 7, Written: true}
	added := Target{Upstream: "app", ID: 8}
	server := config.ServerLine{Address: "10.0.0.8:80", ServerParams: config.DefaultServerParams()}
	changes := []Change{
		&AddServer{Target: added, Server: server},
		&EditServer{Target: added, Edit: config.ServerEdit{Weight: &weight}},
		&GiveOrder{Target: added, Kind: AdminStateDrain, Why: "new disk"},
		&EditServer{Target: added, Edit: config.ServerEdit{Route: &route}, NewID: 9},
		&RemoveServer{Target: Target{Upstream: "app", ID: 9}},
		&EditServer{Target: written, Edit: config.ServerEdit{Weight: &weight}},
		&GiveOrder{Target: written, Kind: AdminStateDown},
		&RemoveServer{Target: written},
		&RestoreServer{Target: written},
		&Batch{&RemoveServer{Target: written}, &AddServer{Target: added, Server: server}},
	}
	s, h := &State{}, changeHistory{}
	index := uint64(0)
	make := func(c Change) []ServerChange {
		t.Helper()
		index++
		command := Command{Actor: "alice", Change: c}
		next, r := s.Apply(command, index, time.UnixMilli(int64(index)))
		if r.Code != Accepted {
			t.Fatalf("%+v: %+v", c, r)
		}
		h.record(&command, []byte(`{"why":"a test"}`), s, next, r)
		s = next
		last := h.all()[len(h.list)-1]
		if last.Index != index || last.Why != "a test" {
			t.Fatalf("%+v: noted as %+v", c, last)
		}
		return last.Servers
	}
	for i, c := range changes {
		did := make(c)
		undo := s.Undo(&h.list[len(h.list)-1])
		if undo == nil {
			t.Fatalf("change %d cannot be taken back", i)
		}
		undone := make(undo)
		for j := range did {
			if len(undone) != len(did) || !reflect.DeepEqual(undone[j].Is, did[j].Was) {
				t.Errorf("change %d made %s, and taking it back %s", i, toJSON(t, did), toJSON(t, undone))
			}
		}
		if earlier := h.list[len(h.list)-2]; s.Undo(&earlier) != nil {
			t.Errorf("change %d can be taken back twice", i)
		}
		make(c)
	}
}

// Changes that a node missed are merged from other nodes, in order and without duplicates.
func TestMergeHistory(t *testing.T) {
	t.Parallel()
	past := func(indexes ...uint64) (list []HistoryEntry) {
		for _, i := range indexes {
			list = append(list, HistoryEntry{Index: i, Servers: make([]ServerChange, 1)})
		}
		return list
	}
	h := changeHistory{list: past(5, 7)}
	h.merge(past(2, 5, 6, 7))
	h.merge(append(past(1, 2), HistoryEntry{Index: 3}))
	if want := past(1, 2, 5, 6, 7); !reflect.DeepEqual(h.list, want) || !h.dirty {
		t.Errorf("%+v", h.list)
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

// Changes and their reasons survive a restart. No-op changes are not recorded.
func TestHistorySurvivesRestart(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		o := Options{Dir: t.TempDir(), ID: "00000000000000000000000000000001"}
		for start := range 3 {
			c, err := Open(o)
			if err != nil {
				t.Fatal(err)
			}
			for range 2 {
				command := addServer(ServerID(start + 1))
				command.Note = Note{Why: "a test", Server: "ten"}
				if _, err := c.Propose(timeoutCtx(t, 10*time.Second), command); err != nil {
					t.Fatal(err)
				}
			}
			list := c.History()
			if len(list) != start+1 || list[0].Why != "a test" || list[0].Server != "ten" || list[start].Servers[0].ID != ServerID(start+1) {
				t.Errorf("start %d: %+v", start, list)
			}
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Retrying a conditional change whose response was lost returns its result. A different change with the same condition
// is rejected.
func TestConditionalChangeRetry(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c, err := Open(Options{ID: "00000000000000000000000000000001"})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		command := addServer(1)
		command.Request, command.IfRevision = NewRequestID(), &Revision{Upstream: command.Change.(*AddServer).Upstream}
		for range 2 {
			if r, err := c.Propose(t.Context(), command); err != nil || r.Code != Accepted || r.Index != 1 {
				t.Errorf("%+v, %v", r, err)
			}
		}
		command.Request = NewRequestID()
		if r, err := c.Propose(t.Context(), command); err != nil || r.Code != Outdated {
			t.Errorf("another one: %+v, %v", r, err)
		}
	})
}

// Changes that could not be saved are saved once space is available.
func TestHistoryOnAFullDisk(t *testing.T) {
	t.Parallel()
	dir, h, again := t.TempDir(), changeHistory{}, changeHistory{}
	h.merge([]HistoryEntry{{Index: 1, Servers: make([]ServerChange, 1)}})
	if h.save(dir) == nil {
		t.Fatal("it was saved into no folder")
	}
	if err := os.Mkdir(filepath.Join(dir, "state"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(h.save(dir), again.load(dir)); err != nil || len(again.all()) != 1 {
		t.Errorf("%v, %v", again.all(), err)
	}
}
