package cli

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/node/history"
)

func TestFollowPrintsMergedEventOnce(t *testing.T) {
	var all []history.Event
	for i, e := range [][2]string{{"n1", "added"}, {"n2", "added"}, {"n1", "removed"}, {"n2", "removed"}, {"n1", "added"}} {
		all = append(all, history.Event{Time: time.Unix(int64(i), 0), Nodes: []string{e[0]}, State: e[1]})
	}
	cursor := newEventCursor()
	got := ""
	for _, poll := range [][]history.Event{all[1:2], all[:2], all[:4], all[3:4], all[3:], all} {
		for _, e := range cursor.advance(time.Unix(10, 0), history.MergeEvents(poll)) {
			got += e.State + " "
		}
	}
	if got != "added removed added " {
		t.Errorf("got %q", got)
	}
}
