package management

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// TestTrafficStatusDisplay runs the status server that GitLab configures for nginx-module-vts.
func TestTrafficStatusDisplay(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `
		vhost_traffic_status_zone;
		server {
			listen LISTEN;
			location /metrics { vhost_traffic_status_display; vhost_traffic_status_display_format prometheus; }
			location / { vhost_traffic_status_filter_by_set_key $status status::*; vhost_traffic_status off; return 204; }
		}`)
	if got := w.Get("/metrics"); !strings.Contains(got, "\n# TYPE weir_") {
		t.Errorf("/metrics has no metrics of weir:\n%s", got)
	}
	if want := `"vhost_traffic_status_zone" has no effect: weir has its own Prometheus metrics`; !strings.Contains(w.LogText(), want) {
		t.Errorf("the log lacks %q", want)
	}
}
