package management

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// TestAPIPathParameterWithSlash checks that a name with an escaped slash stays one segment, although locations match the decoded path.
func TestAPIPathParameterWithSlash(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `upstream app { zone app 64k; server unix:/run/app.sock; }
		server {
			listen LISTEN;
			location /api/ { api write=on; }
			location /old/ { rewrite ^ /api/weir/2/upstreams/app last; }
		}`)
	server := "http://" + w.Addr + "/api/weir/2/upstreams/app/servers/unix:%2Frun%2Fapp.sock?reason=a/b"
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPatch, server, strings.NewReader(`{"weight":7}`))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := w.HTTP.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("PATCH %s: %s", server, resp.Status)
	}
	// If the path was normalized or rewritten, the result counts, because the access rules applied to it.
	for _, path := range []string{"/api/weir/2/upstreams/app", "/api/weir/2/upstreams/x%2F..%2Fapp", "/old/weir/2/upstreams/abc"} {
		if got := w.Get(path); !strings.Contains(got, `"weight":7`) {
			t.Errorf("GET %s: %s", path, got)
		}
	}
}
