package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const tooOldText = "is older than weir 0.3.0, so it cannot run beside this version; stop it, install"

func restartAs(n *nodetest.Node, version string) {
	n.Quit()
	n.Version = version
	n.Start()
}

// awaitOpenPorts waits until exactly the given nodes accept clients.
func awaitOpenPorts(c *nodetest.Cluster, open ...*nodetest.Node) {
	c.T.Helper()
	c.AwaitOnAll("the state of the client ports", func(n *nodetest.Node) error {
		status, err := n.Client().Status(c.T.Context())
		if err == nil && (status.PortsClosed == "") != slices.Contains(open, n) {
			err = fmt.Errorf("the reason for closed ports is %q", status.PortsClosed)
		}
		return err
	})
}

func TestClusterRefusesNodeThatIsTooOld(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(workingSite)
		first := c.Nodes[0]
		second := c.Nodes[1]
		old := c.Nodes[2]
		restartAs(old, "0.2.0")
		old.AwaitLog(tooOldText)
		first.AwaitLog(`node "n3" ` + tooOldText)
		awaitOpenPorts(c, first, second)
		c.Await("the health problem", func() error {
			if _, status := second.Run("status"); !strings.Contains(status, "node n3 runs a version before 0.3.0") {
				return errors.New(status)
			}
			return nil
		})

		restartAs(first, "") // a refused node keeps no other from starting
		awaitOpenPorts(c, first, second)

		restartAs(old, "0.3.0")
		awaitOpenPorts(c, c.Nodes...)
	})
}
