package management

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/release"
)

// TestWritesBesideNodeThatCannotLoad restarts a node, and then all nodes, without a file that the shared configuration needs.
func TestWritesBesideNodeThatCannotLoad(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	var version atomic.Int32
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "v", version.Load()) }))
	t.Cleanup(backend.Close)
	c := newSharedCluster(t, 3, "write cache;")
	c.upstream += fmt.Sprintf(`upstream app_v2 { zone v2 1m; server %s; } keyval_zone zone=blocked:64k sync;
		proxy_cache_path cache keys_zone=pages:1m;`, backend.Listener.Addr())
	c.start()
	one := c.Nodes[0]
	three := c.Nodes[2]
	c.mustApply(one, c.site("cached", "location /page { proxy_pass http://app_v2; proxy_cache pages; proxy_cache_key $uri; proxy_cache_valid 1h; }"), "--now")
	await := func(path, want string) {
		t.Helper()
		for _, n := range c.Nodes {
			c.Await(path+" to be "+want, func() error { return checkResponse(n, "GET", path, want) })
		}
	}
	restartWithoutFile := func(n *harness.Node) {
		n.Quit()
		if err := os.RemoveAll(n.Path("local/listen.conf")); err != nil {
			t.Fatal(err)
		}
		n.Launch()
	}
	await("/page", "200 v0")
	version.Store(1)

	restartWithoutFile(three)
	const impaired = "n3 does not run the current version"
	one.AwaitOutput("not yet in effect on all nodes: "+impaired, "keyval", "set", "blocked", "a", "1")
	expectOutput(one, `n1 +confirmed\nn2 +confirmed\nn3 +pending: the cache zone is not loaded`, "cache", "purge", "pages", "/page")
	expectOutput(one, "running, step 1.*"+impaired, "release", "start", "app", "--to", "app_v2", "--interval", "1s")
	expectOutput(one, `promoted, clients on app_v2, except .*`+impaired, "release", "promote", "app")
	for _, command := range [][]string{
		{"cache", "purge", "pages", "/page"},
		{"keyval", "set", "blocked", "a", "2"},
		{"upstream", "add", "app", "127.0.0.1:9"},
	} {
		expectOutput(three, "cannot look up .*"+impaired+".*use another node", command...)
	}
	expectOutput(one, "no node was restarted.*n3.*--skip-impaired", "cluster", "restart")
	if out, err := one.Roll("restart", "--skip-impaired"); err != nil || harness.ContainsAll(out, "done: 2 of 3 nodes; skipped: "+impaired) != nil {
		t.Errorf("%v: %s", err, out)
	}

	for _, n := range c.Nodes {
		restartWithoutFile(n)
	}
	one.AwaitOutput("promoted, clients on app_v2, except .*n1 does not run.*n2 does not run.*n3 does not run", "release", "status")
	for _, n := range c.Nodes {
		harness.WriteTree(t, n.Path("local"), map[string]string{"listen.conf": "listen " + n.Addr + ";"})
	}
	for _, n := range c.Nodes {
		n.AwaitServing()
		if err := checkResponse(n, "GET", "/page", "200 v1"); err != nil {
			t.Error(err)
		}
	}
	await("/", "200 v1")
	one.AwaitOutput("promoted, all clients on app_v2", "release", "status")
}

// TestReleaseReportsClientsThatDoNotFollow drops the canary of a promoted release, and aborts the release beside a frozen node.
func TestReleaseReportsClientsThatDoNotFollow(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	var noErrors atomic.Int64
	stable := fmt.Sprintf("upstream app { server %s; } server { listen LISTEN; location / { proxy_pass http://app; } }",
		startFailingBackend(t, "old", &noErrors))
	both := stable + fmt.Sprintf("upstream app_v2 { server %s; }", startFailingBackend(t, "new", &noErrors))
	reload := func(http string) {
		c.Configure(http)
		c.ForEachNode(func(n *harness.Node) { n.CLI("-s", "reload") })
	}
	c.Configure(both)
	c.Start()
	leader := c.Leader()
	leader.CLI("release", "start", "app", "--to", "app_v2", "--interval", "1s")
	leader.CLI("release", "promote", "app")
	reload(stable)
	expectOutput(leader, `promoted, but upstream "app_v2" is not in the configuration of n1, n2, n3, whose clients are back on "app"`, "release", "status")
	c.AwaitProblem("release/app/dropped", `"app_v2" is not in the configuration`, c.Nodes...)
	awaitSides(c, "old")
	reload(both)
	awaitSides(c, "new")

	frozen := c.Nodes[0]
	if frozen == leader {
		frozen = c.Nodes[1]
	}
	frozen.Freeze()
	expectOutput(leader, `aborted, clients on app, except on nodes that are out of sync \(`+frozen.Name, "release", "abort", "app")
	leader.AwaitOutput("not yet in effect on all nodes: "+frozen.Name, "cluster", "keys", "rotate", "sticky")
	expectOutput(leader, "would lock such a node out", "cluster", "keys", "rotate", "secret")
	frozen.Thaw()
	c.AwaitRelease(release.Aborted, 1)
	leader.AwaitOutput("aborted, all clients on app\n", "release", "status")
	for _, n := range c.Nodes {
		c.Await("the new secret", func() error { return harness.CheckLogged("the cluster secret was rotated", n) })
	}
	c.AwaitFormed()
}

// TestKeyRotationNamesNodeThatHasJustFrozen rotates the secret before gossip has noticed the node for which the rotation waits.
func TestKeyRotationNamesNodeThatHasJustFrozen(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.Configure("server { listen LISTEN; return 204; }")
	c.Start()
	leader := c.Leader()
	leader.AwaitOutput(`(?s)("member".*"follows_log".*){3}`, "cluster", "members", "-o", "json") // admission follows the bootstrap
	frozen := c.Nodes[0]
	if frozen == leader {
		frozen = c.Nodes[1]
	}
	frozen.Freeze()
	defer frozen.Thaw()
	expectOutput(leader, "not yet in effect on all nodes: .*"+frozen.Name+".*would lock such a node out", "cluster", "keys", "rotate", "secret")
}
