package monitor

import (
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

func TestOverviewIsCollectedByLeader(t *testing.T) {
	t.Parallel()
	nodes := numberedMembers(20)
	if got := overviewCollector(nodes); got.ID != nodes[0].ID {
		t.Errorf("without a leader, the collector is %s", got.ID)
	}
	nodes[7].Role = admin.RoleLeader
	if got := overviewCollector(nodes); got.ID != nodes[7].ID {
		t.Errorf("the collector is %s, want the leader", got.ID)
	}
}
