package scenarios

import (
	"fmt"
	"strings"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/node/feature/release"
)

// partitionDuringRelease checks that the majority promotes a canary release while the former leader keeps its split, and that
// the promotion and the cache purges of both sides reach all nodes afterwards.
func partitionDuringRelease(d *scenarioEnv) {
	blue := d.workload.startServer("blue")
	green := d.workload.startServer("green")
	for _, n := range d.Nodes {
		// The cache key omits the upstream, so a response from "blue" hides "green" until it is purged.
		n.HTTP += fmt.Sprintf(`upstream blue { zone blue 64k; release_key $arg_client; server %s max_fails=0; } upstream green { zone green 64k; server %s max_fails=0; }
			proxy_cache_path cache keys_zone=pages:1m; server { listen %s; server_name release.test; location = / { proxy_pass http://blue; }
			location / { proxy_pass http://$arg_from; proxy_cache pages; proxy_cache_key $uri; proxy_cache_valid 1h; proxy_cache_purge $arg_purge; } }`, blue, green, n.Addr)
		n.WriteConf()
		n.CLI("-s", "reload")
	}
	for _, page := range []string{"/majority", "/minority", "/unpurged"} {
		d.awaitBodies(page+"?from=blue", "blue", d.Nodes...)
	}
	// The latency ratio tolerates a busy machine, and the first step cannot end before it has had requests.
	d.Nodes[0].AwaitOutput("running, step 1", "release", "start", "blue", "--to", "green", "--steps", "50", "--interval", "1s",
		"--latency-ratio", "1000", "--min-requests", "20", "--request", strings.Repeat("1", 32))
	d.AwaitRelease(release.Running, 1)

	isolated := d.Leader()
	majority := d.others(isolated)
	d.isolate(isolated)
	for n, page := range map[*harness.Node]string{isolated: "/minority", majority[0]: "/majority"} {
		if body, err := n.Fetch("release.test", page+"?from=blue&purge=1"); err != nil || body != "" {
			d.T.Fatalf("purge of %s: %q, %v", page, body, err)
		}
	}
	d.awaitBodies("/minority?from=green", "green", isolated)
	d.awaitBodies("/majority?from=green", "green", majority...)
	d.awaitBodies("/?", "green", majority...)
	d.awaitBodies("/?", "blue green", isolated)
	d.awaitBodies("/minority?from=green", "blue", majority...)
	d.awaitBodies("/majority?from=green", "blue", isolated)

	d.net.Heal()
	d.AwaitRelease(release.Promoted, 1)
	d.awaitBodies("/?", "green", d.Nodes...)
	d.awaitBodies("/minority?from=green", "green", d.Nodes...)
	d.awaitBodies("/majority?from=green", "green", d.Nodes...)
	d.awaitBodies("/unpurged?from=green", "blue", d.Nodes...)
}

// awaitBodies waits until each node gives exactly the given distinct responses for release.test. It requests a cached page once,
// and "/", which the release splits, as 40 clients.
func (d *scenarioEnv) awaitBodies(path, want string, nodes ...*harness.Node) {
	d.T.Helper()
	clients := 1
	if path == "/?" {
		clients = 40
	}
	for _, n := range nodes {
		d.Await(fmt.Sprintf("%s to respond to %s with %s", n.Name, path, want), func() error {
			seen := map[string]bool{}
			for client := range clients {
				body, err := n.Fetch("release.test", fmt.Sprint(path, "&client=", client))
				if err != nil {
					return err
				}
				seen[body] = true
			}
			if got := strings.Join(harness.SortedKeys(seen), " "); got != want {
				return fmt.Errorf("got %q", got)
			}
			return nil
		})
	}
}
