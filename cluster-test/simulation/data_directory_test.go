package simulation

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

func TestStandaloneNodeReportsLossOfItsRaftLog(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		const loss = "may have lost recent changes"
		n := startAddedNode(c, "upstream app { server 127.0.0.1:1; }"+nodetest.ProxyToApp)
		n.MustRun("upstream", "add", "app", "127.0.0.1:2")
		if _, status := n.Run("status"); strings.Contains(status, loss) {
			c.T.Errorf("before the loss: %s", status)
		}
		n.Kill()
		c.Must(os.Truncate(n.Path("data/raft/raft.db"), 0))
		n.Start()
		if _, status := n.Run("status"); !strings.Contains(status, loss) {
			c.T.Errorf("after the loss: %s", status)
		}
		n.AwaitLog("the file is empty")
	})
}

func TestTooLongPathOfControlSocketIsNamed(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 100)
	for directive, wantOfTest := range map[string]int{"data " + long + "; pid weir.pid;": 1, "pid " + long + ".pid;": 0} {
		nodetest.Run(t, 0, func(c *nodetest.Cluster) {
			n := c.AddNode()
			n.WriteFile("weir.conf", directive+" error_log stderr; events {} http { access_log off; }")
			for command, want := range map[string]int{"-t": wantOfTest, "status": 3} {
				if code, output := n.Run(command); code != want || !strings.Contains(output, "the limit is 107") {
					c.T.Errorf("%s: weir %s exits with %d, want %d and the limit:\n%s", directive, command, code, want, output)
				}
			}
		})
	}
}
