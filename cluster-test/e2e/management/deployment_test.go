package management

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// newRoutedCluster configures two nodes whose upstream app has servers with the routes a and b.
func newRoutedCluster(t *testing.T, apiParams string) *harness.Cluster {
	c := harness.NewCluster(t, 2)
	c.Configure(fmt.Sprintf(`upstream app { zone app 64k; server %s route=a; server %s route=b; sticky route $arg_r; }
		upstream next { server %s; }
		server { listen LISTEN; location = / { dashboard; } location /api { api %s; } location /app { proxy_pass http://app; } }`,
		harness.StartNamedBackend(t, "a"), harness.StartNamedBackend(t, "b"), harness.StartNamedBackend(t, "next"), apiParams))
	return c
}

func TestDashboardShowsUseOfServers(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	open := openBrowser(t)
	c := newRoutedCluster(t, "write=on")
	c.Start()
	other := c.Nodes[1]
	other.CLI("upstream", "down", "app", "b")
	harness.MustGet(t, "http://"+other.Addr+"/app?r=b")

	w := open("http://"+c.Nodes[0].Addr+"/", 1440, 900)
	w.click("nav a", "Upstreams")
	w.awaitText("#upstreams", "Sticky misses")
	w.awaitText("#servers", " ago")
	w.checkPage("upstreams-sticky-misses")
	w.click("#upstreams a", "app")
	w.awaitText("#sticky-misses", "The server was set down")
	w.checkPage("upstream-sticky-misses")

	other.CLI("release", "start", "app", "--to", "next", "--until-idle", "1h")
	other.CLI("release", "promote", "app")
	w.click("nav a", "Releases")
	w.awaitText(".release", "waiting until app is idle")
	w.checkPage("release-draining")
	w.click("button", "Promote now")
	w.click("dialog button", "Promote now")
	other.AwaitOutput("promoted", "release", "status")
}

func TestRollThroughServerNeedsOperator(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newRoutedCluster(t, "tokens=on")
	c.Start()
	n := c.Nodes[0]
	for role, want := range map[string]string{"viewer": "needs the role operator", "operator": "2 of 2 servers restarted"} {
		cmd := exec.CommandContext(t.Context(), c.Binary, "upstream", "roll", "app", "--server", "http://"+n.Addr+"/api", "--until-idle", "0", "--", "true")
		cmd.Env = append(os.Environ(), "WEIR_TOKEN="+n.CreateToken(role, role))
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) || (err == nil) != (role == "operator") {
			t.Errorf("%s: want %q, got %v:\n%s", role, want, err, out)
		}
	}
}

// A node of either version must know that the other one does not use a server.
func TestReleaseWaitsUntilIdleInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, leader := range map[string]int{"current leader": 0, "leader of the last release": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newRoutedCluster(t, "")
			mixed := harness.NewMixedCluster(c)
			mixed.StartWith(c.Nodes[0], mixed.NewBinary)
			mixed.StartWith(c.Nodes[1], mixed.OldBinary)
			c.AwaitFormed()
			n := c.Nodes[leader]
			mixed.MakeLeader(n)
			n.CLI("upstream", "drain", "app", "b", "--until-idle", "100ms")
			n.CLI("release", "start", "app", "--to", "next", "--until-idle", "1s")
			n.CLI("release", "promote", "app")
			n.AwaitOutput("promoted", "release", "status")
		})
	}
}
