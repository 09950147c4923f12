package packaging

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// TestPackagedDashboard checks that the configuration of the Linux packages serves a read-only dashboard on loopback.
func TestPackagedDashboard(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(harness.RepoRoot, "cmd", "package", "linux", "weir.conf"))
	if err != nil {
		t.Fatal(err)
	}
	_, server, found := strings.Cut(string(text), "listen 127.0.0.1:8099;")
	if !found {
		t.Fatal("no server listens on 127.0.0.1:8099")
	}
	w := harness.StartWeir(t, "upstream app { zone app 64k; server 127.0.0.1:9; } server { listen LISTEN; "+strings.TrimSuffix(server, "}\n"))
	for path, want := range map[string]string{"/": `data-api="/api"`, "/api/weir/2/servers": "127.0.0.1:9", "/api/weir/2/top": "403"} {
		if got := w.Get(path); !strings.Contains(got, want) {
			t.Errorf("%s: got %.200s, want %s", path, got, want)
		}
	}
	if got := w.ServersRequest("POST", "", `{"server":"127.0.0.1:10"}`, "", nil).StatusCode; got != http.StatusMethodNotAllowed {
		t.Errorf("adding a server: got status %d, want 405", got)
	}
}
