package clustering

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// cacheStatusOf sends a request, and returns $upstream_cache_status.
func cacheStatusOf(n *harness.Node, method, path string) string {
	t := n.Cluster.T
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addr+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Close = true
	response, err := (&http.Client{Timeout: harness.Timeout, Transport: n.Cluster.Transport()}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return response.Header.Get("X-Cache")
}

// A purge on a node of either version removes the page from all nodes.
func TestPurgeInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	v := harness.NewMixedCluster(c)
	for _, n := range c.Nodes {
		n.HTTP = `proxy_cache_path cache keys_zone=c:1m use_temp_path=off; upstream app { server ` + harness.StartNamedBackend(t, "a") + `; }
			map $request_method $purge { PURGE 1; }
			server {
				listen ` + n.Addr + `;
				proxy_cache c; proxy_cache_valid 1h; proxy_cache_purge $purge; add_header X-Cache $upstream_cache_status;
				location /api/ { proxy_pass http://app/; }
			}`
		n.WriteConf()
	}
	v.StartWith(c.Nodes[0], v.NewBinary)
	v.StartWith(c.Nodes[1], v.OldBinary)
	v.StartWith(c.Nodes[2], v.OldBinary)
	c.AwaitFormed()
	awaitStatus := func(path, want string) {
		for _, n := range c.Nodes {
			c.Await(fmt.Sprintf("%s of %s on %s", want, path, n.Name), func() error {
				return harness.ContainsAll(cacheStatusOf(n, http.MethodGet, path), want)
			})
		}
	}
	awaitStatus("/api/other", "HIT")
	for _, n := range c.Nodes[:2] {
		for i, purge := range []func(path string){
			func(path string) { n.CLI("cache", "purge", "http://"+n.Addr+path) },
			func(path string) { n.CLI("cache", "purge", "http://"+n.Addr+path[:len(path)-1]+"*") },
			func(path string) { n.CLI("cache", "purge", "c", "httpapp"+path[len("/api"):]) },
			func(path string) { cacheStatusOf(n, "PURGE", path) },
			func(path string) { cacheStatusOf(n, "PURGE", path[:len(path)-1]+"*") },
		} {
			path := fmt.Sprintf("/api/%s/%d/a", n.Name, i)
			awaitStatus(path, "HIT")
			purge(path)
			awaitStatus(path, "MISS")
		}
	}
	for _, n := range c.Nodes {
		if got := cacheStatusOf(n, http.MethodGet, "/api/other"); got != "HIT" {
			t.Errorf("a page that was not purged is a %s on %s", got, n.Name)
		}
	}
	for _, n := range c.Nodes[:2] {
		checkDrainKnowsOtherNodes(n)
	}
}

// checkDrainKnowsOtherNodes checks that the other nodes tell n whether they can take over. n must have served clients.
func checkDrainKnowsOtherNodes(n *harness.Node) {
	n.Cluster.Await("a drain of "+n.Name+" without a warning", func() error { // a node is also unknown if it responds late
		output := n.CLI("cluster", "failover") + n.CLI("node", "drain", "--timeout", "0")
		n.CLI("node", "up")
		if regexp.MustCompile(`unknown|warning`).MatchString(output) {
			return errors.New(output)
		}
		return nil
	})
}
