package management

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// checkResponse returns an error unless a request gets a response that starts with want, as "STATUS BODY".
func checkResponse(n *harness.Node, method, path, want string) error {
	r, _ := http.NewRequest(method, "http://"+n.Addr+path, nil)
	response, err := (&http.Client{Timeout: harness.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}).Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if got := fmt.Sprintf("%d %s", response.StatusCode, body); err == nil && !strings.HasPrefix(got, want) {
		err = fmt.Errorf("%s %s on %s: got %q, want %q", method, path, n.Name, got, want)
	}
	return err
}

// TestPurgeReachesAbsentNodes purges while a node is stopped, and then without a quorum.
func TestPurgeReachesAbsentNodes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	var version atomic.Int32
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "v", version.Load()) }))
	t.Cleanup(backend.Close)
	c := harness.NewCluster(t, 3)
	c.LocationConf = "proxy_cache pages; proxy_cache_valid 1h; proxy_cache_purge $purge;"
	c.WriteConf(fmt.Sprintf(`upstream app { server %s; } proxy_cache_path cache keys_zone=pages:1m; map $request_method $purge { PURGE 1; }`,
		backend.Listener.Addr()))
	one := c.Nodes[0]
	two := c.Nodes[1]
	three := c.Nodes[2]
	await := func(path, want string, nodes ...*harness.Node) {
		t.Helper()
		for _, n := range nodes {
			c.Await(path+" to be "+want, func() error { return checkResponse(n, "GET", path, want) })
		}
	}
	sendPurge := func(path, want string) {
		t.Helper()
		if err := checkResponse(one, "PURGE", path, want); err != nil {
			t.Fatal(err)
		}
	}
	c.Start()
	for _, path := range []string{"/missed", "/alone/1", "/unpurged"} {
		await(path, "200 v0", c.Nodes...)
	}

	version.Store(1)
	sendPurge("/absent", "404")
	three.Quit()
	c.AwaitFormed()
	sendPurge("/missed", "204")
	await("/missed", "200 v1", one, two)
	one.Upgrade()
	three.Start()
	await("/missed", "200 v1", three)

	two.Kill()
	three.Kill()
	sendPurge("/alone/*", "204")
	await("/alone/1", "200 v1", one)
	two.Start()
	three.Start()
	await("/alone/1", "200 v1", two, three)
	await("/unpurged", "200 v0", c.Nodes...)
}
