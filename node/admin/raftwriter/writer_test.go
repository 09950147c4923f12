package raftwriter

import (
	"testing"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
)

func TestUnappliedChangeIsNotedExceptOwnRemoval(t *testing.T) {
	t.Parallel()
	const index = 7
	for name, status := range map[string]consensus.Status{
		"stopped after the entry":  {Applied: index, StopReason: "it was removed"},
		"stopped before the entry": {Applied: index - 1, StopReason: "it was removed"},
		"lagging":                  {Applied: index - 1},
	} {
		if note := notAppliedNote("self", status, &state.RemoveNode{ID: "self"}, index); note != "" {
			t.Errorf("%s: the node's own removal has the note %q", name, note)
		}
		for _, change := range []state.Change{&state.RemoveNode{ID: "other"}, &state.Batch{}} {
			if notAppliedNote("self", status, change, index) == "" {
				t.Errorf("%s: %T has no note", name, change)
			}
		}
	}
}
