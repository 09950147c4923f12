package api

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/upstream"
)

func TestServerRequestsInFlight(t *testing.T) {
	t.Parallel()
	servers := serverSamples("app", []upstream.PeerStatus{{Addr: "10.0.0.1:80", ActiveRequests: 4}})
	text := metricsText(func(w *metricsWriter) { writeServerTraffic(w, servers) })
	if want := `weir_upstream_server_requests_in_flight{server="10.0.0.1:80",upstream="app"} 4`; !strings.Contains(text, want) {
		t.Errorf("%s is not in\n%s", want, text)
	}
}
