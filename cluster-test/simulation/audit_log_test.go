package simulation

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/audit"
	"github.com/weir-lb/weir/node/feature/lifecycle"
)

// readAuditLog returns the entries of an action or a group of actions, oldest first.
func readAuditLog(c *nodetest.Cluster, n *nodetest.Node, action string) []audit.Entry {
	c.T.Helper()
	list, err := audit.ListEndpoint.Call(c.T.Context(), n.Client(), admin.Params{"action": action})
	c.Must(err)
	slices.Reverse(list.Entries)
	return list.Entries
}

// expectAuditLog compares the result of readAuditLog with lines of "TARGET OUTCOME".
func expectAuditLog(c *nodetest.Cluster, n *nodetest.Node, action string, want ...string) {
	c.T.Helper()
	var got []string
	for _, e := range readAuditLog(c, n, action) {
		got = append(got, fmt.Sprint(e.Target, " ", e.Outcome))
	}
	if !slices.Equal(got, want) {
		c.T.Fatalf("%s has the entries %q for %s, want %q", n, got, action, want)
	}
}

func TestAuditEntryIsOnOtherNodesBeforeResponse(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		lost := c.Follower()
		lost.Inject(simhost.Fault{Calls: simhost.Send, Delay: 20 * time.Millisecond}) // the response would overtake the entry
		reloadThroughSocket(c, lost)
		lost.Unplug()
		lost.Kill()
		expectAuditLog(c, c.Leader(), "process.reload", lost.Name+" succeeded")
	})
}

func TestAuditLogSurvivesKillAndTornLine(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startAddedNode(c, upstreamOfNewBackend(c, "one"))
		addAppServer(c, n, "127.0.0.1:1")
		n.Kill()
		text, err := os.ReadFile(n.Path("data/audit.journal"))
		c.Must(err)
		n.WriteFile("data/audit.journal", string(text)+`{"time":"20`)
		n.Start()
		addAppServer(c, n, "127.0.0.1:2")
		n.Kill()
		n.Start()
		expectAuditLog(c, n, "server.add", "app 127.0.0.1:1 succeeded", "app 127.0.0.1:2 succeeded")
	})
}

func TestNewerAuditJournalIsLeftUntouched(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		const newer = "weir audit 2\n"
		n := startAddedNode(c, upstreamOfNewBackend(c, "one"))
		n.Stop()
		path := n.WriteFile("data/audit.journal", newer)
		n.Start()
		addAppServer(c, n, "127.0.0.1:1")
		expectAuditLog(c, n, "server.add", "app 127.0.0.1:1 succeeded")
		awaitCondition(c, "the warning", func() bool { return findHealthProblem(c, n, audit.KindNotSaved) != nil })
		n.Stop()
		if text, err := os.ReadFile(path); string(text) != newer {
			c.T.Errorf("the file has %q: %v", text, err)
		}
	})
}

func TestAuditOfProcessControlDoesNotWaitForSilentNodes(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		n := c.Follower()
		repair := c.Partition(n)
		start := time.Now()
		_, err := lifecycle.ReopenEndpoint.Call(c.T.Context(), n.Client(), nil)
		if waited := time.Since(start); err != nil || waited > 250*time.Millisecond {
			c.T.Errorf("reopening the logs took %v: %v", waited, err)
		}
		expectAuditLog(c, n, "process.reopen", n.Name+" succeeded")
		repair()
		time.Sleep(10 * time.Second) // the others fetch the entry without being asked for it
		n.Kill()
		expectAuditLog(c, c.Leader(), "process.reopen", n.Name+" succeeded")
	})
}
