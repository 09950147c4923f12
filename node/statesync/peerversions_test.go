package statesync

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/consensus/state"
)

func TestNodeWaitsUntilServingNodeThatIsTooOldIsUpgraded(t *testing.T) {
	t.Parallel()
	peers := syncPeers{}
	for _, round := range []struct {
		name      string
		responses []syncPeer
		waits     bool
	}{
		{"it does not serve", []syncPeer{{id: "a", addr: "old:1", isTooOld: true}, {id: "b", addr: "new:1", hasServed: true}}, false},
		{"it serves", []syncPeer{{id: "a", addr: "old:1", isTooOld: true, hasServed: true}}, true},
		{"it is silent", nil, true},
		{"it restarts", []syncPeer{{id: "a", addr: "old:1", isTooOld: true}}, true},
		{"it is upgraded, at a new address", []syncPeer{{id: "a", addr: "new:2"}}, false},
		{"one without an ID serves", []syncPeer{{addr: "old:2", isTooOld: true, hasServed: true}}, true},
		{"that one is upgraded", []syncPeer{{id: "c", addr: "old:2"}}, false},
	} {
		peers.update(round.responses, &state.State{})
		if reason := peers.tooOldReason(); strings.Contains(reason, "the node at old:") != round.waits {
			t.Errorf("%s: got %q", round.name, reason)
		}
	}
}
