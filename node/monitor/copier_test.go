package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/history"
)

func numberedMembers(count int) (nodes []admin.Node) {
	for i := range count {
		nodes = append(nodes, member(fmt.Sprintf("n%02d", i)))
	}
	return nodes
}

func TestCopiesAreSpreadEvenly(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		impaired func(i int) capability.Set // the capabilities that node i lacks
		wantMost int
	}{
		{"healthy", func(int) capability.Set { return 0 }, historyCopies},
		{"every other node is dead", func(i int) capability.Set { return capability.All * capability.Set(i%2) }, historyCopies},
		{"only one node can store", func(i int) capability.Set { return capability.CanStore * capability.Set(min(i, 1)) }, maxCopyCandidates},
	} {
		nodes := numberedMembers(100)
		for i := range nodes {
			nodes[i].Capabilities &^= tt.impaired(i)
		}
		copies := map[string]int{}
		most := 0
		for i, self := range nodes {
			if self.Capabilities == 0 {
				continue
			}
			nodes[i].Self = true
			for _, holder := range (&copier{selfID: self.ID}).selectHolders(nodes) {
				copies[holder.ID]++
				most = max(most, copies[holder.ID])
				if holder.Self || holder.Capabilities == 0 {
					t.Errorf("%s: %s sends its copy to %s", tt.name, self.ID, holder.ID)
				}
			}
			nodes[i].Self = false
		}
		if most != tt.wantMost {
			t.Errorf("%s: a node holds %d copies, want %d", tt.name, most, tt.wantMost)
		}
	}
}

func TestCopierSkipsFailingNodesAndRefillsRestartedOnes(t *testing.T) {
	t.Parallel()
	nodes := numberedMembers(20)
	nodes[0].Self = true
	holder := &history.Archive{}
	process := "first"
	var lastSent history.Excerpt
	c := copier{archive: &history.Archive{}, selfID: "n00"}
	c.send = func(_ context.Context, to admin.Node, x history.Excerpt) (copyReceipt, error) {
		if to.ID != "n15" {
			return copyReceipt{}, errors.New("refused")
		}
		holder.Merge(x)
		lastSent = x
		return copyReceipt{Process: process}, nil
	}
	requests := ""
	advance := func(seconds int) {
		t.Helper()
		for range seconds {
			requests += "1"
			run := newTestRun("n00", requests)
			c.archive.Merge(run.Excerpt(run.origin, 0))
			c.update(t.Context(), nodes)
		}
		want := c.archive.All()[0]
		if got := holder.All(); len(got) != 1 || !slices.Equal(got[0].Recorded, want.Recorded) || len(got[0].Totals) != len(want.Totals) {
			t.Fatalf("after %d seconds the holder has %+v, want %+v", len(requests), got, want)
		}
	}
	advance(10)
	if len(lastSent.Totals) != 1 {
		t.Errorf("sent %d totals for one new second", len(lastSent.Totals))
	}
	holder = &history.Archive{}
	process = "second"
	advance(1)
}
