package guides

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// TestAllowDenyGuide runs the examples of docs/guides/allow-deny.md. The test is the proxy that reports each client's address.
func TestAllowDenyGuide(t *testing.T) {
	t.Parallel()
	app, _ := harness.StartGuideBackend(t, "app")
	realIP := harness.CodeBlocks(t, "docs/guides/allow-deny.md", "## Behind a proxy or CDN")[0].Text
	start := func(proxies string) *harness.Weir {
		trust := strings.Replace(realIP, "10.0.0.0/24", proxies, 1)
		return harness.StartGuideExample(t, "allow-deny.md", "", "127.0.0.1:3000", app, "server {", trust+"server {")
	}
	w := start("127.0.0.0/8")
	for _, c := range []struct {
		client, path string
		want         int
	}{
		{"198.51.100.1", "/", http.StatusOK},
		{"203.0.113.7", "/", http.StatusForbidden},
		{"198.51.100.1", "/admin/", http.StatusForbidden},
		{"192.168.1.12", "/admin/", http.StatusOK},
		{"192.168.1.13", "/admin/", http.StatusForbidden},
		{"2001:db8::1", "/admin/", http.StatusOK},
	} {
		if got, _, _ := w.RoundTrip(c.path, "X-Forwarded-For", c.client); got != c.want {
			t.Errorf("GET %s from %s = %d, want %d", c.path, c.client, got, c.want)
		}
	}
	w.AwaitLog("access forbidden by rule")

	if got, _, _ := start("10.0.0.0/24").RoundTrip("/admin/", "X-Forwarded-For", "192.168.1.12"); got != http.StatusForbidden {
		t.Errorf("GET /admin/ through an untrusted proxy = %d, want 403", got)
	}
}
