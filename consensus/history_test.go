package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/host"
)

// Changes that a node missed are merged from other nodes, in order and without duplicates.
func TestMergeHistory(t *testing.T) {
	t.Parallel()
	past := func(indexes ...uint64) (list []state.HistoryEntry) {
		for _, i := range indexes {
			list = append(list, state.HistoryEntry{Index: i, Servers: make([]state.ServerChange, 1)})
		}
		return list
	}
	h := changeHistory{entries: past(5, 7)}
	h.merge(past(2, 5, 6, 7))
	h.merge(append(past(1, 2), state.HistoryEntry{Index: 3}))
	if want := past(1, 2, 5, 6, 7); !reflect.DeepEqual(h.entries, want) || !h.dirty {
		t.Errorf("%+v", h.entries)
	}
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
				command := addServer(state.ServerID(start + 1))
				command.Note = state.Note{Reason: "a test", Server: "ten"}
				if _, err := c.Propose(timeoutCtx(t, 10*time.Second), command); err != nil {
					t.Fatal(err)
				}
			}
			list := c.History()
			if len(list) != start+1 || list[0].Reason != "a test" || list[0].Server != "ten" || list[start].Servers[0].ID != state.ServerID(start+1) {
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
		command.RequestID = NewRequestID()
		command.IfRevision = &state.UpstreamRevision{Upstream: command.Change.(*state.AddServer).Upstream}
		for range 2 {
			if r, err := c.Propose(t.Context(), command); err != nil || r.Code != state.Accepted || r.Index != 1 {
				t.Errorf("%+v, %v", r, err)
			}
		}
		command.RequestID = NewRequestID()
		if r, err := c.Propose(t.Context(), command); err != nil || r.Code != state.PreconditionFailed {
			t.Errorf("second change with the same condition: %+v, %v", r, err)
		}
	})
}

// Changes that could not be saved are saved once space is available.
func TestHistoryOnAFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	h := changeHistory{}
	again := changeHistory{}
	h.merge([]state.HistoryEntry{{Index: 1, Servers: make([]state.ServerChange, 1)}})
	if h.save(host.Host{}, dir) == nil {
		t.Fatal("save succeeded without the state directory")
	}
	if err := os.Mkdir(filepath.Join(dir, "state"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(h.save(host.Host{}, dir), again.load(host.Host{}, dir)); err != nil || len(again.all()) != 1 {
		t.Errorf("%v, %v", again.all(), err)
	}
}
