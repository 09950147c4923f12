package proxy

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestCachingGuide checks that the first example in the caching docs caches public responses and never serves one user's
// page to another.
func TestCachingGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/caching.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "```nginx\n")
	example, _, _ = strings.Cut(example, "```")
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "hello "+c.Header("Cookie")) })
	b := lbtest.Start(t, "events {} http {"+strings.NewReplacer(
		"/var/cache/weir", "cache", "listen 80;", "listen 127.0.0.1:8080;",
		"192.168.33.11:8080", be.Addr(), "192.168.33.12:8080", be.Addr()).Replace(example)+"}")
	for _, c := range []struct{ path, user, want string }{
		{"/", "a", "hello user=a"},
		{"/", "b", "hello user=b"},
		{"/assets/x.css", "a", "hello user=a"},
		{"/assets/x.css", "b", "hello user=a"},
	} {
		if r := b.Dial(fixture.Addr).Do("GET " + c.path + " HTTP/1.1\nHost: h\nCookie: user=" + c.user); r.Body != c.want {
			t.Errorf("%s for %s: %v", c.path, c.user, r)
		}
	}
}
