package simulation

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestLoginsOutlastLeaderAndDisk(t *testing.T) {
	testtier.Race(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.SetSRV("_http._tcp.app.test", c.AddBackend("a"), c.AddBackend("b"))
		c.Start(`resolver 127.0.0.53;
			upstream app { zone app 64k; server app.test service=http resolve; sticky cookie srv; }` + nodetest.ProxyToApp)
		c.AwaitBackends("a b")
		users := c.LogIn(10)

		leader := c.Leader()
		repair := c.Follower().Disk.Hang()
		leader.Kill()
		c.Must(c.CheckLogins(users))

		repair()
		leader.Start()
		c.Must(c.CheckLogins(users))
	})
}

func TestREADMEShowsExample(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(strings.Fields(string(text)), " ")
	}
	_, example, _ := strings.Cut(read("../README.md"), "```go nodetest.Run")
	example, _, found := strings.Cut(example, "```")
	if !found || !strings.Contains(read("example_test.go"), example) {
		t.Errorf("the example in README.md differs from TestLoginsOutlastLeaderAndDisk: %s", example)
	}
}
