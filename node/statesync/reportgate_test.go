package statesync

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/gossip"
)

func TestWithdrawnReportsOfStartingNodeAreNeverPublished(t *testing.T) {
	t.Parallel()
	var gate reportGate
	var published []gossip.HealthReport
	publish := func(r gossip.HealthReport) { published = append(published, r) }
	for _, r := range []gossip.HealthReport{{PeerKey: 1, Status: 1}, {PeerKey: 2, Status: 1}, {PeerKey: 1, Status: 3}, {PeerKey: 2, Withdrawn: true}} {
		gate.send(r, publish)
	}
	gate.open(publish)
	gate.send(gossip.HealthReport{PeerKey: 1, Withdrawn: true}, publish)
	if want := []gossip.HealthReport{{PeerKey: 1, Status: 3}, {PeerKey: 1, Withdrawn: true}}; !slices.Equal(published, want) {
		t.Errorf("published %+v, want %+v", published, want)
	}
}
