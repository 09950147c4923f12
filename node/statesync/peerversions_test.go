package statesync

import (
	"strings"
	"testing"
)

func TestNodeWaitsUnlessTooOldNodesAreFewer(t *testing.T) {
	t.Parallel()
	old := syncPeer{addr: "old:7947", isTooOld: true}
	for _, c := range []struct {
		peers []syncPeer
		waits bool
	}{
		{peers: nil},
		{peers: []syncPeer{{}, {}}},
		{peers: []syncPeer{old}, waits: true},
		{peers: []syncPeer{old, {}}},
		{peers: []syncPeer{old, old, {}}, waits: true},
	} {
		summary := syncRoundSummary{peers: c.peers}
		if reason := summary.reasonToLeaveClientsToOlderNodes(); strings.Contains(reason, old.addr) != c.waits {
			t.Errorf("%+v: got %q", c.peers, reason)
		}
	}
}
