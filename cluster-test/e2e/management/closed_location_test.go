package management

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/internal/tick"
)

// TestLocationCanBeClosedInMixedCluster rolls a version out under a leader of the last release, and then under a current one.
func TestLocationCanBeClosedInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 3, "")
	mixed := harness.NewMixedCluster(c.Cluster)
	current := c.Nodes[0]
	old := c.Nodes[1]
	for _, n := range c.Nodes {
		c.Binary = mixed.NewBinary
		if n == old {
			c.Binary = mixed.OldBinary
		}
		n.Launch()
		n.MarkUp()
	}
	c.AwaitFormed()

	ctx, stop := context.WithCancel(t.Context())
	var client sync.WaitGroup
	defer client.Wait()
	defer stop()
	client.Go(func() {
		for tick.Sleep(ctx, 20*time.Millisecond) {
			for _, n := range c.Nodes {
				if r, err := http.Get("http://" + n.Addr + "/old/"); err == nil {
					r.Body.Close()
				}
			}
		}
	})
	for _, step := range []struct{ leader, via *harness.Node }{{leader: old, via: current}, {leader: current, via: old}} {
		c.mustApply(step.via, c.site("open", "location /old/ { return 200; }"), "--now")
		c.awaitServed("open")
		mixed.MakeLeader(step.leader)
		step.via.AwaitOutput("/old/", "top")
		version := strings.TrimSpace(step.via.CLI("config", "version"))
		closing := c.site("closed", "location /old/ { return 503; }")
		out := c.mustApply(step.via, closing, "--close-location", "/old/", "--watch", "2s", "--if-version", version)
		checkContains(t, "weir config apply", out, "not watched: location /old/", "!ignores")
	}
}
