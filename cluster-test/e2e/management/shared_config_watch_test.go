package management

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// TestWatchTellsOutagesFromGarbage applies versions that cause no 5xx response under traffic, and a good one under garbage.
func TestWatchTellsOutagesFromGarbage(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 2, "")
	c.start()
	busy := c.Nodes[0]
	defer c.sendTraffic("/page", busy)()
	c.mustApply(busy, "--watch", "5s", c.site("second", ""))

	c.expect(busy, 1, "rolled back", "apply", "--watch", "1m", c.site("closing", "location = /page { return 444; }"))
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	c.expect(busy, 1, "clients are still waiting", "apply", "--watch", "1m",
		c.site("hanging", "location = /page { proxy_pass http://"+silent.Addr().String()+"; }"))
	_ = silent.Close() // ends the request that waits

	r := c.startRollout(busy, c.site("good", ""), 4*time.Second)
	c.awaitPhase(busy, r, rollout.WatchingCanary)
	c.awaitVersionOn(busy, "good")
	// The watch rightly ends a rollout if 40 % of the clients are rejected while fewer are served. A busy machine slows the other
	// client down, so two valid requests precede each malformed one.
	for range 50 {
		c.get(busy, "/page")
		c.get(busy, "/page")
		sendRaw(t, busy, "GET / HTTP/9.9\r\n\r\n")
	}
	c.awaitPhase(busy, r, rollout.Done)
	if r.Phase != rollout.Done {
		t.Errorf("malformed requests ended the rollout: %s", r.Failure)
	}
}

func sendRaw(t *testing.T, n *harness.Node, text string) {
	t.Helper()
	conn, err := net.DialTimeout("tcp", n.Addr, harness.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(harness.Timeout))
	_, _ = io.WriteString(conn, text)
	if response, _ := io.ReadAll(conn); !strings.Contains(string(response), " 505 ") {
		t.Fatalf("response to %q: %q", text, response)
	}
}

func TestWatchMovesOnFromDrainedCanary(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 2, "")
	c.start()
	r := c.startRollout(c.Nodes[0], c.site("second", ""), time.Hour)
	c.awaitPhase(c.Nodes[0], r, rollout.WatchingCanary)
	canary := c.Nodes[0]
	other := c.Nodes[1]
	if r.Canary != canary.Name {
		canary, other = other, canary
	}
	c.awaitVersionOn(canary, "second")
	canary.CLI("node", "drain", "--timeout", "0")
	c.awaitVersionOn(other, "second")
	c.awaitVersionOn(canary, "first")
}

func (c *sharedCluster) awaitVersionOn(n *harness.Node, name string) {
	c.T.Helper()
	c.Await("version "+name+" on "+n.Name, func() error {
		if got := c.get(n, "/version"); got != "200 "+name {
			return errors.New(got)
		}
		return nil
	})
}
