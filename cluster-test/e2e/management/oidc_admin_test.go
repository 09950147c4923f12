package management

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// openEvents opens the API's event stream with the cookies of b.
func (c *oidcCluster) openEvents(b *oidctest.Browser, n *harness.Node) io.Reader {
	c.T.Helper()
	req, err := http.NewRequest(http.MethodGet, "http://"+n.Addr+"/api/weir/2/events", nil)
	if err != nil {
		c.T.Fatal(err)
	}
	req.Host = oidctest.Host
	for _, cookie := range b.Cookies() {
		req.AddCookie(cookie)
	}
	resp, err := (&http.Client{Transport: c.transport, Timeout: harness.Timeout}).Do(req)
	if err != nil || resp.StatusCode != http.StatusOK {
		c.T.Fatal(resp, err)
	}
	c.T.Cleanup(func() { resp.Body.Close() })
	return resp.Body
}

func TestLoginHasTheSafeguardsOfAToken(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startOIDCCluster(t, oidctest.Behavior{})
	const backup = "/api/weir/2/backup?force=true"
	ann := c.logIn("ann", 0)
	bob := c.logIn("bob", 0)

	events := c.openEvents(bob, c.Nodes[1])
	if out := c.Nodes[0].CLI("oidc", "logout", "bob"); !strings.Contains(out, "sessions ended: 1") {
		t.Error(out)
	}
	if _, err := io.Copy(io.Discard, events); err != nil {
		t.Errorf("the event stream has outlasted the logout: %v", err)
	}
	c.Await("the logout on all nodes", func() error { return c.checkResponses(bob, "302") })
	c.expect(ann, "200 ann")

	// A node without a quorum cannot know whether the user has logged out elsewhere.
	last := c.Nodes[0]
	if got := ann.Get(last.Addr, backup); got.Status != http.StatusOK {
		t.Fatalf("with a quorum: %.200v", got)
	}
	for _, n := range c.Nodes[1:] {
		n.Kill()
	}
	last.AwaitOutput("quorum: +no", "cluster", "status")
	if got := ann.Get(last.Addr, backup); !strings.Contains(got.Body, "only the role viewer") {
		t.Errorf("without a quorum: %.200v", got)
	}
	if got := ann.Get(last.Addr, "/api/weir/2/upstreams"); got.Status != http.StatusOK {
		t.Errorf("a viewer's route without a quorum: %.200v", got)
	}
}
