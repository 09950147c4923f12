package monitor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

func TestScrapesShareOneOverview(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache overviewCache
		queries := 0
		var last Overview
		for range 100 { // each node of 100 within 15 seconds
			last = cache.get(func() Overview {
				queries++
				return Overview{OutOfSync: queries}
			})
			<-time.After(150 * time.Millisecond)
		}
		if queries != 3 || last.OutOfSync != 3 {
			t.Errorf("%d queries of all nodes, and the last scrape got number %d; want 3", queries, last.OutOfSync)
		}
	})
}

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
