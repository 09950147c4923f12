package servers

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
)

func TestSearchCountsAllServersAndMatchesSome(t *testing.T) {
	t.Parallel()
	peers := []*upstream.Peer{
		{ID: 1 << 11, ServerLineID: 9 << 11, AddrText: "a"},
		{ID: 2 << 11, ServerLineID: 9 << 11, AddrText: "b"},
		{ID: 3 << 11, ServerLineID: 3 << 11, AddrText: "c"},
	}
	b := FormatServerID(peers[1].ID)
	c := FormatServerID(peers[2].ID)
	views := []PeerHealthView{
		{Down: map[string]PeerState{b: {State: "unhealthy"}, c: {State: "down"}}},
		{Down: map[string]PeerState{c: {State: "down"}}},
		{},
	}
	for want, params := range map[string]admin.Params{
		"a0 b2 c1 ": {},
		"c1 ":       {"search": "DOWN"},
		"a0 b2 ":    {"plus_id": "9"},
		"a0 ":       {"plus_id": "1"},
		"b2 ":       {"id": b},
	} {
		page, _ := params.Page()
		s := newServerSearch(params, page, views)
		summary := s.addUpstream(&config.Upstream{Name: "x"}, peers)
		got := ""
		for _, m := range s.matches {
			got += fmt.Sprint(m.peer.AddrText, m.severity, " ")
		}
		if got != want || fmt.Sprint(summary.States) != "map[down:1 up:2]" {
			t.Errorf("%v: got %q and %v, want %q", params, got, summary.States, want)
		}
	}
}
