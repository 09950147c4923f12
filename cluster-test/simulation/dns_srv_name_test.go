package simulation

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

func TestSRVNameAsWrittenCanBeAddedAtRunTime(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		n := c.Nodes[0]
		c.SetSRV("web.internal", c.AddBackend("a"), c.AddBackend("b"))
		c.Start("resolver " + nodetest.NameServer + "; upstream app { zone app 64k; state app.state; }" + nodetest.ProxyToApp)
		n.MustRun("upstream", "add", "app", "web.internal", "service=.", "resolve")
		c.AwaitBackends("a b")
		if text, err := os.ReadFile(n.Path("app.state")); !strings.Contains(string(text), "server web.internal service=. resolve;") {
			t.Errorf("the state file has %q, %v", text, err)
		}
		n.Stop()
		n.Start()
		c.AwaitBackends("a b")
	})
}
