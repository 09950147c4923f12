package clustering

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/feature/servers"
)

// maxFailoverWriteTime is how long a write may take just after the leader is killed.
const maxFailoverWriteTime = 3200 * time.Millisecond

// TestMeasureLeaderKills repeatedly kills the leader of three nodes and immediately writes on another. The write must
// wait instead of failing, and no session may be lost on the remaining nodes.
func TestMeasureLeaderKills(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const kills = 30
	c := harness.NewCluster(t, 3)
	c.StartWithApps("upstream many { zone many 1m; server 127.0.0.1:1; }")
	var took []time.Duration
	var want []string
	vs := c.LoginClients(30)
	vs.RunDuring(c, func() {
		for i := range kills {
			leader := c.Leader()
			leader.Kill()
			server := fmt.Sprintf("10.0.0.%d:80", i)
			startedAt := time.Now()
			if _, err := c.Running()[i%2].Client().AddServer(t.Context(), "many", servers.AddServerRequest{Server: server}); err != nil {
				t.Errorf("after kill %d: %v", i, err)
			}
			took = append(took, time.Since(startedAt))
			want = append(want, server)
			leader.Start()
			c.AwaitFormed()
		}
	})
	slices.Sort(want)
	for _, n := range c.Nodes {
		c.Await("all that was acknowledged on "+n.Name, func() error { return n.CheckAddedServers(t.Context(), "many", want) })
	}
	slices.Sort(took)
	p99 := took[len(took)*99/100]
	if p99 > maxFailoverWriteTime {
		t.Errorf("p99 %v, bound %v: %v", p99, maxFailoverWriteTime, took)
	}
	measured.Record(t, "write latency on a follower after the leader of three is killed, under client load", kills,
		fmt.Sprintf("p50 %.1f s, p99 %.1f s, 0 errors, 0 of %d writes lost; %d requests of 30 signed-in clients, %d moves, %d lost",
			took[len(took)/2].Seconds(), p99.Seconds(), kills, vs.Requests.Load(), vs.Failovers.Load(), len(vs.Failures)))
}
