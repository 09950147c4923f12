package clustering

import (
	"errors"
	"fmt"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// A node that stops before it has joined cannot be removed, so it must not remain a problem.
func TestNodeThatNeverJoinedIsForgotten(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 1)
	c.Configure("server { listen LISTEN; return 200; }")
	c.Start()
	c.JoinGossipOnly("visitor")()
	c.Await("a healthy summary", func() error {
		h, err := c.Nodes[0].Client().Health(t.Context())
		if err == nil && !h.Healthy {
			err = fmt.Errorf("%+v", h.Problems)
		}
		return errors.Join(harness.CheckLogged(`node "visitor" is unreachable`, c.Nodes[0]), err)
	})
}
