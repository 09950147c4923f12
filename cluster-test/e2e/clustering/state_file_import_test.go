package clustering

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/node/feature/servers"
)

// TestEarlyChangesSurviveStateFileImport changes and removes servers of a state file as early as possible, and checks
// that importing the file does not undo that.
func TestEarlyChangesSurviveStateFileImport(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.WriteConf("upstream app { zone app 64k; state app.state; }")
	for _, n := range c.Nodes {
		if err := os.WriteFile(n.Path("app.state"), []byte("server 10.0.0.1:80;\nserver 10.0.0.2:80;\nserver 10.0.0.3:80;\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	weight := 7
	c.Await("a change", func() error {
		_, err := c.Nodes[1].Client().EditServer(t.Context(), "app", "10.0.0.1:80", servers.ServerEdit{Parameters: servers.Parameters{Weight: &weight}})
		return err
	})
	if _, err := c.Nodes[2].Client().RemoveServer(t.Context(), "app", "10.0.0.2:80"); err != nil {
		t.Fatal(err)
	}
	const want = "app: added 10.0.0.1:80 weight=7; added 10.0.0.3:80;\n"
	for _, n := range c.Nodes {
		c.Await("all that was changed on "+n.Name, func() error {
			if got := describeServers(t, n.Client()); got != want {
				return errors.New(got)
			}
			text, err := os.ReadFile(n.Path("app.state"))
			if err == nil && !strings.Contains(string(text), "10.0.0.1:80 weight=7") {
				err = fmt.Errorf("the file contains %s", text)
			}
			return err
		})
	}
}
