package simulation

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// A node learns a secret only through connections that need it, so it must not forget the new one in a crash.
func TestNodeRejoinsAfterCrashDuringSecretRotation(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start("")
		victim := c.Follower()
		leader := c.Leader()
		time.Sleep(5 * time.Second) // the nodes save the state of the new cluster
		leader.MustRun("cluster", "keys", "rotate", "secret")
		leader.AwaitLog("the cluster secret was rotated")
		victim.Kill()
		victim.Start()
		c.AwaitFormed()
		if log := victim.Log(); strings.Contains(log, "different cluster secret") {
			t.Errorf("%s has rejected another node", victim)
		}
	})
}
